package vfs

import (
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// zeros is what WriteAhead writes behind the data. It is never written to, so it takes no memory.
var zeros [32 << 10]byte

// WriteAhead writes zeros only if the file system makes large folios. Otherwise they cost more than
// they save.
func (f *osFile) WriteAhead(p []byte, off, end int64) error {
	after := min(end-off-int64(len(p)), int64(len(zeros)))
	if len(p) == 0 || after <= 0 || !f.largeFolios() {
		_, err := f.WriteAt(p, off)
		return err
	}
	n, err := retry(func() (int, error) { return unix.Pwritev(f.fd, [][]byte{p, zeros[:after]}, off) })
	if err != nil {
		return f.wrap("pwritev", err)
	}
	if n < len(p) {
		_, err = f.WriteAt(p[n:], off+int64(n))
	}
	return err
}

// largeFolios reports whether the file system of the file makes large folios. It finds out once.
func (f *osFile) largeFolios() bool {
	if f.folios == 0 {
		f.folios = -1
		var st unix.Statfs_t
		if err := unix.Fstatfs(f.fd, &st); err == nil && hasLargeFolios(int64(st.Type), kernel()) {
			f.folios = 1
		}
	}
	return f.folios > 0
}

// hasLargeFolios reports whether a file system chooses the size of its folios by the length of a
// write. The kernel has no interface that tells.
func hasLargeFolios(fsType int64, version [2]int) bool {
	var since [2]int
	switch fsType {
	case unix.EXT4_SUPER_MAGIC:
		since = [2]int{6, 16}
	case unix.XFS_SUPER_MAGIC:
		since = [2]int{6, 6}
	default:
		return false
	}
	return version[0] > since[0] || (version[0] == since[0] && version[1] >= since[1])
}

// kernel returns the version of the running kernel.
var kernel = sync.OnceValue(func() [2]int {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return [2]int{}
	}
	return kernelVersion(unix.ByteSliceToString(u.Release[:]))
})

// kernelVersion reads the first two numbers of a release such as 6.18.44-generic.
func kernelVersion(release string) (v [2]int) {
	parts := strings.SplitN(release, ".", 3)
	for i := range min(len(parts), len(v)) {
		digits := parts[i]
		if end := strings.IndexFunc(digits, func(r rune) bool { return r < '0' || r > '9' }); end >= 0 {
			digits = digits[:end]
		}
		v[i], _ = strconv.Atoi(digits) // 0 if the number is missing, as in an old kernel
	}
	return v
}

// DataEnd returns a position between from and end. The file has only zeros from there to end. The
// file system knows that of holes, and of allocated space that was neither written nor read. If it
// cannot tell, the result is end.
func DataEnd(f File, from, end int64) int64 {
	for from < end {
		data, err := unix.Seek(f.Fd(), from, unix.SEEK_DATA)
		if err == unix.ENXIO || (err == nil && data >= end) {
			return from
		}
		if err == nil {
			from, err = unix.Seek(f.Fd(), data, unix.SEEK_HOLE)
		}
		if err != nil || from <= data {
			break
		}
	}
	return end
}
