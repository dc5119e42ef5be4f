package tcpport

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// errFree ends the attempt of CheckFree before the socket listens.
var errFree = errors.New("the port is free")

// CheckFree returns the error of Listen if the port of an address is in use, and else nil.
//
// It binds a socket and does not listen. A client that met a short-lived listener would have its
// connection reset, or would repeat its first packet only after a second.
func CheckFree(address string) error {
	// Package net resolves the address and sets the options of a listener, and then calls Control.
	_, err := ListenWith(net.ListenConfig{Control: func(network, resolved string, raw syscall.RawConn) error {
		var bindErr error
		_ = raw.Control(func(fd uintptr) { bindErr = unix.Bind(int(fd), socketAddress(network, resolved)) }) // The socket is open.
		if bindErr != nil {
			return os.NewSyscallError("bind", bindErr)
		}
		return errFree
	}}, address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	return nil
}

// socketAddress converts the arguments of net.ListenConfig.Control. A host that is empty or
// unspecified means all addresses.
func socketAddress(network, resolved string) unix.Sockaddr {
	host, digits, _ := net.SplitHostPort(resolved) // Package net has made the text.
	port, _ := strconv.Atoi(digits)
	ip, err := netip.ParseAddr(host)
	all := err != nil || ip.IsUnspecified()
	switch {
	case network == "tcp4" && all:
		return &unix.SockaddrInet4{Port: port}
	case network == "tcp4":
		return &unix.SockaddrInet4{Port: port, Addr: ip.As4()}
	case all:
		return &unix.SockaddrInet6{Port: port}
	}
	return &unix.SockaddrInet6{Port: port, Addr: ip.As16()}
}
