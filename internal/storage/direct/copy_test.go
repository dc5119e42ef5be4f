package direct

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

func TestCopyBatchIsCopy(t *testing.T) {
	src := make([]byte, 300<<10)
	random := rand.NewChaCha8([32]byte{})
	_, _ = random.Read(src)
	for _, size := range []int{0, 1, 128<<10 - 1, 128 << 10, 128<<10 + 1, 200<<10 + 63, 256 << 10} {
		for at := range 66 {
			got, want := vfs.AlignedBuffer(len(src)), vfs.AlignedBuffer(len(src))
			from := src[at/2:][:size]
			if n := copyBatch(got[at:], from); n != copy(want[at:], from) || !bytes.Equal(got, want) {
				t.Fatalf("%d bytes at %d: %d were copied, or other bytes", size, at, n)
			}
		}
	}
}

// BenchmarkCopyIntoTheRing copies a batch that has just arrived into memory that the caches do not hold.
func BenchmarkCopyIntoTheRing(b *testing.B) {
	ring, batch := vfs.TakeMemory(256<<20), bytes.Repeat([]byte{1}, 900<<10)
	defer vfs.FreeMemory(ring)
	clear(ring)
	for name, f := range map[string]func(dst, src []byte) int{"copyBatch": copyBatch, "copy": func(dst, src []byte) int { return copy(dst, src) }} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(batch)))
			for at := 0; b.Loop(); at = (at + len(batch) + 61) % (len(ring) - len(batch)) {
				f(ring[at:], batch)
			}
		})
	}
}
