package vfs

import (
	"io"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Warm reads the range into the page cache. It uses system calls, because a page fault in the
// mapping would block the scheduler slot. It waits for the disk, so an event loop must not call it.
func (s Slice) Warm() error {
	// After any failure of sendfile, pread gets the rest. It succeeds, or its error names the file.
	return s.warmByCopy(s.sendTo(nullPath))
}

// Prefetch starts to read exactly the parts of this range that are not in buffers, in requests of a size.
func (s Slice) Prefetch(request int64) {
	fd, limit := s.Pin.file.Fd(), s.Position+int64(s.Length)
	for at := s.Position; fd >= 0 && at < limit; {
		end, buffered := min(at+request, limit), false
		if s.Pin.buffers != nil {
			end, buffered = s.Pin.buffers.Run(at, end)
		}
		if !buffered {
			_ = unix.Fadvise(fd, at, end-at, unix.FADV_WILLNEED) // Warm reads what is missing
		}
		at = end
	}
}

// sendTo sends the range to the null device, and returns the number of bytes that were sent. The
// kernel waits for each page and copies none. Unlike readahead(2), sendfile reports failed reads,
// and the kernel reads into large folios, which cost far less CPU.
func (s Slice) sendTo(null []byte) (sent int) {
	in := s.Fd()
	if in < 0 {
		return 0
	}
	out := openNull(null)
	if out < 0 {
		return 0
	}
	defer unix.Close(out)
	for sent < s.Length {
		position := s.Position + int64(sent)
		n, err := retry(func() (int, error) { return unix.Sendfile(out, in, &position, s.Length-sent) })
		if err != nil || n == 0 {
			break
		}
		sent += n
	}
	return sent
}

// nullPath ends with a zero byte, so that openNull allocates nothing.
var nullPath = []byte("/dev/null\x00")

// openNull opens the null device at a path, or returns -1. A damaged container may have a regular
// file there, which must not get any records.
func openNull(path []byte) int {
	dir := unix.AT_FDCWD
	fd, _, errno := unix.Syscall(unix.SYS_OPENAT, uintptr(dir), uintptr(unsafe.Pointer(&path[0])), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC)
	if errno != 0 {
		return -1
	}
	var st unix.Stat_t
	if unix.Fstat(int(fd), &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFCHR || uint64(st.Rdev) != unix.Mkdev(1, 3) {
		_ = unix.Close(int(fd)) // nothing was written
		return -1
	}
	return int(fd)
}

const warmStep = 128 << 10

var warmBuffers = sync.Pool{New: func() any { return new([warmStep]byte) }}

// warmByCopy reads the range from position off on into a scratch buffer.
func (s Slice) warmByCopy(off int) error {
	if off >= s.Length {
		return nil
	}
	buf := warmBuffers.Get().(*[warmStep]byte)
	defer warmBuffers.Put(buf)
	for ; off < s.Length; off += warmStep {
		if _, err := s.ReadAt(buf[:], off); err != nil && err != io.EOF {
			return err
		}
	}
	return nil
}
