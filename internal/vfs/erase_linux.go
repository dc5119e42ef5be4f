package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// EraseStep is the number of bytes that Erase frees at once. It is a multiple of the largest folio
// of the page cache. The kernel zeroes the end of a folio that is cut, although a socket may still
// have to send it.
var EraseStep = max(4<<20, int64(os.Getpagesize())*int64(os.Getpagesize())/8)

// Erase removes a file and frees its space in steps. After each step it calls freed with the number
// of bytes. A file system that discards freed blocks makes every flush wait for them, so steps keep
// these waits short.
//
// A file that has other names, or that anybody has open, is only removed.
func Erase(fsys FS, name string, freed func(bytes int64)) error {
	f, err := fsys.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return fsys.Remove(name)
	}
	defer f.Close()
	if err := fsys.Remove(name); err != nil {
		return err
	}
	for size := unusedSize(f.Fd()); size > 0; {
		rest := (size - 1) / EraseStep * EraseStep
		if f.Truncate(rest) != nil {
			break // Close frees the rest
		}
		freed(size - rest)
		size = rest
	}
	return nil
}

// unusedSize returns the size of a file that has no name and is only open as fd, otherwise 0.
func unusedSize(fd int) int64 {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Nlink > 0 {
		return 0
	}
	// The kernel grants a write lease only if there is no other descriptor or mapping (fcntl(2)).
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return 0
	}
	_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_UNLCK) // Close ends it, too
	return st.Size
}
