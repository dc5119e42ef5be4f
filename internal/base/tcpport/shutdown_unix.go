//go:build unix

package tcpport

import "syscall"

func shutDown(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) }
