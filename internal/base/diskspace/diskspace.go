// Package diskspace says when a volume counts as full. The broker, `millrace cluster health` and
// `millrace doctor` share this one threshold.
package diskspace

const (
	keptShare = 20      // 1/20 of a volume is kept free
	keptMost  = 5 << 30 // upper limit of the space that is kept free: 5 GiB
)

// KeptFree returns the number of bytes that a broker keeps free on a volume of total bytes. With
// fewer free bytes it refuses producers.
func KeptFree(total int64) int64 { return min(total/keptShare, keptMost) }
