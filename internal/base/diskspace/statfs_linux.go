package diskspace

import (
	"cmp"
	"math"

	"golang.org/x/sys/unix"
)

// Total returns the size of a volume in bytes, as df shows it.
func Total(st *unix.Statfs_t) int64 { return bytesOf(st, st.Blocks) }

// Free returns the bytes that a process without privileges can still use, as df shows them.
func Free(st *unix.Statfs_t) int64 { return bytesOf(st, st.Bavail) }

// bytesOf converts a count of blocks, whose unit is f_frsize. f_bsize is only the best size for a
// transfer, and is 256 times as large on Docker Desktop. Some file systems without a fixed size report
// the largest count, so the result is capped at a value that callers can add up.
func bytesOf(st *unix.Statfs_t, blocks uint64) int64 {
	const most = math.MaxInt64 >> 7
	unit := uint64(cmp.Or(st.Frsize, st.Bsize, 1))
	return int64(min(blocks, most/unit) * unit)
}
