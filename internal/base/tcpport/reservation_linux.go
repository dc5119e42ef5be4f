package tcpport

import (
	"errors"
	"net/netip"

	"golang.org/x/sys/unix"
)

// A Reservation keeps a port for a server that is down. It is a socket that is bound and does not
// listen, so the kernel gives the port to no program that asks for a free one. Admit and Release
// accept nil.
type Reservation struct {
	Addr netip.AddrPort
	fd   int
}

// Reserve reserves a port of an IPv4 address, or a free one for port 0. It admits listeners.
func Reserve(at netip.AddrPort) (*Reservation, error) {
	if !at.Addr().Is4() {
		return nil, errors.New("only a port of an IPv4 address can be reserved")
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	r := &Reservation{fd: fd}
	r.Admit(true)
	var bound unix.Sockaddr
	err = unix.Bind(fd, &unix.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())})
	if err == nil {
		bound, err = unix.Getsockname(fd)
	}
	if err != nil {
		r.Release()
		return nil, err
	}
	r.Addr = netip.AddrPortFrom(at.Addr(), uint16(bound.(*unix.SockaddrInet4).Port))
	return r, nil
}

// Admit says whether a new listener can share the port. Its owner admits none while it is down,
// because another program may still know the port from an earlier run.
func (r *Reservation) Admit(listeners bool) {
	if r == nil {
		return
	}
	reuse := 0
	if listeners {
		reuse = 1
	}
	_ = unix.SetsockoptInt(r.fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, reuse) // fails only after Release
}

// Release frees the port.
func (r *Reservation) Release() {
	if r != nil {
		_ = unix.Close(r.fd)
	}
}
