//go:build race

package vfs

// Mem reads files while an appender may write them through a mapping, as a disk controller would.
// The built-in copy and bytes.Equal report such races in a norace function, too.

//go:norace
func sameUnseen(a, b []byte) bool {
	i := 0
	for ; i+8 <= len(a); i += 8 {
		if *(*[8]byte)(a[i:]) != *(*[8]byte)(b[i:]) {
			return false
		}
	}
	for ; i < len(a); i++ {
		if a[i] != b[i] {
			return false
		}
	}
	return true
}

//go:norace
func copyUnseen(dst, src []byte) {
	n := min(len(dst), len(src))
	i := 0
	for ; i+8 <= n; i += 8 {
		*(*[8]byte)(dst[i:]) = *(*[8]byte)(src[i:])
	}
	for ; i < n; i++ {
		dst[i] = src[i]
	}
}
