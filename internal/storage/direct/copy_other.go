//go:build !amd64

package direct

// copyBatch is copy for a batch and its place in the ring.
func copyBatch(dst, src []byte) int { return copy(dst, src) }
