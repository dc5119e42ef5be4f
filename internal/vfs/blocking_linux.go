package vfs

import (
	"syscall"
	"unsafe"
)

// blockingCall is a system call that waits for the disk for long. It gives Go's processor up at once.
// Otherwise the monitor of the runtime takes it after 10 ms, and then wakes 50 times in short intervals.
//
//go:nosplit
//go:norace
func blockingCall(number, fd uintptr, p unsafe.Pointer, a, b, c uintptr) (uintptr, syscall.Errno) {
	entersyscallblock()
	n, _, errno := syscall.RawSyscall6(number, fd, uintptr(p), a, b, c, 0)
	exitsyscall()
	return n, errno
}

// The runtime promises to keep these names and signatures (go.dev/issue/67401).

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
