package vfs

import (
	"io/fs"
	"syscall"
)

// MayBeCopy reports whether the inode of a file has changed since the last write. That is so after
// `cp -a`, `rsync -a` and `tar`, which set the old modification time, and also after `chown`.
func MayBeCopy(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Ctim != st.Mtim
}
