package direct

import "unsafe"

const (
	cacheLine = 64
	// leastUncached is the size from which a batch bypasses the processor's caches. Smaller ones are
	// soon read again, by the journal and by consumers.
	leastUncached = 128 << 10
)

// copyBatch is copy for a batch and its place in the ring. A plain store first loads the old content of
// the ring from memory, and pushes the buffers of the sockets out of the caches.
func copyBatch(dst, src []byte) int {
	n := min(len(dst), len(src))
	if n < leastUncached {
		return copy(dst, src)
	}
	from := int(-uintptr(unsafe.Pointer(&dst[0])) % cacheLine)
	to := from + (n-from)/cacheLine*cacheLine
	copy(dst[:from], src)
	copyUncached(&dst[from], &src[from], to-from)
	copy(dst[to:n], src[to:])
	return n
}

// copyUncached copies n bytes with non-temporal stores. dst and n are multiples of cacheLine, and n is
// not 0.
//
//go:noescape
func copyUncached(dst, src *byte, n int)
