package quorum

import (
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/vfs"
)

// fileIdentity returns a number that differs between a file and its copies, or 0 if there is none.
// The time of birth is preferred, because file systems reuse the numbers of inodes, and some change
// them at each mount. Renames and changes of the owner keep both.
func fileIdentity(f vfs.File) uint64 {
	var st unix.Statx_t
	if f.Fd() < 0 || unix.Statx(f.Fd(), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME|unix.STATX_INO, &st) != nil {
		return 0
	}
	if st.Mask&unix.STATX_BTIME != 0 && st.Btime.Sec != 0 {
		return uint64(st.Btime.Sec)*1e9 + uint64(st.Btime.Nsec)
	}
	return st.Ino
}
