//go:build !unix

package tcpport

// shutDown has nothing to do on a system without fork.
func shutDown(uintptr) {}
