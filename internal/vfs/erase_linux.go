package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// EraseStep is the unit in which Erase frees bytes. It is a multiple of the largest folio of the
// page cache. The kernel zeroes the end of a folio that is cut, although a socket may still have to
// send it.
var EraseStep = max(4<<20, int64(os.Getpagesize())*int64(os.Getpagesize())/8)

// A Pace determines the steps of Erase.
type Pace interface {
	// Step returns the number of bytes that the next step should free. A step ends at a multiple of
	// EraseStep, and frees at least one byte.
	Step() int64
	// Freed is called after each step. It reports whether Erase may continue.
	Freed(bytes int64) bool
}

// Erase frees the space of a file in steps, and then removes it. No reader may know its name. A
// file system that discards freed blocks makes every flush wait for them, so steps keep these waits
// short.
//
// If Freed returns false, so does Erase, and the rest of the file stays. A file that has other
// names, or that anybody has open, is only removed. So is a file that cannot be cut.
func Erase(fsys FS, name string, pace Pace) (finished bool) {
	if f, err := fsys.OpenFile(name, os.O_RDWR, 0); err == nil {
		defer f.Close()
		for size := unusedSize(f.Fd()); size > 0; {
			rest := max(0, size-max(1, pace.Step())) / EraseStep * EraseStep
			if f.Truncate(rest) != nil {
				break
			}
			if !pace.Freed(size-rest) && rest > 0 {
				return false
			}
			size = rest
		}
	}
	_ = fsys.Remove(name) // the next start finds a file that remains
	return true
}

// unusedSize returns the size of a file that has one name and is only open as fd, otherwise 0.
func unusedSize(fd int) int64 {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Nlink > 1 {
		return 0
	}
	// The kernel grants a write lease only if there is no other descriptor or mapping (fcntl(2)).
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return 0
	}
	_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_UNLCK) // Close ends it, too
	return st.Size
}
