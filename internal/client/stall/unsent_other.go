//go:build !linux

package stall

import "net"

// unsentBytes returns 0, so only reads and writes count as progress on this system.
func unsentBytes(net.Conn) int { return 0 }
