// Package tcpport has a TCP listener whose port is free when Close returns.
//
// A socket listens until its last descriptor is closed. A child process has a copy of each
// descriptor of its parent between fork and exec. So a listener of package net may go on listening
// after Close if another goroutine starts a program. A new listener on its port then fails with
// "address already in use". shutdown(2) ends the listening for all descriptors.
package tcpport

import (
	"context"
	"net"
	"sync/atomic"
)

// Listener is a net.TCPListener with another Close.
type Listener struct {
	*net.TCPListener
	closing atomic.Bool
}

// Listen listens on a TCP address such as "127.0.0.1:0".
func Listen(address string) (*Listener, error) { return ListenWith(net.ListenConfig{}, address) }

// ListenWith is Listen with options.
func ListenWith(config net.ListenConfig, address string) (*Listener, error) {
	config.SetMultipathTCP(false) // asking the kernel for it costs time at the start
	l, err := config.Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, err
	}
	return &Listener{TCPListener: l.(*net.TCPListener)}, nil
}

// AcceptTCP waits for the next connection. It returns net.ErrClosed as soon as Close has begun.
func (l *Listener) AcceptTCP() (*net.TCPConn, error) {
	c, err := l.TCPListener.AcceptTCP()
	if err != nil && l.closing.Load() {
		return nil, net.ErrClosed // the kernel reports EINVAL between shutdown and close
	}
	return c, err
}

// Accept is AcceptTCP for net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	c, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Close stops listening and frees the port.
func (l *Listener) Close() error {
	l.closing.Store(true)
	if raw, err := l.SyscallConn(); err == nil {
		// Both calls fail only for a listener that was closed before, which Close reports.
		_ = raw.Control(shutDown)
	}
	return l.TCPListener.Close()
}
