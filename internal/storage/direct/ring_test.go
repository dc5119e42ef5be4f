package direct

import (
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

// BenchmarkRingLock takes the lock of the ring as a batch does that is appended, copied to the journal
// and sent to one consumer. The batch is tiny, so the result is an upper limit of the time under the lock.
func BenchmarkRingLock(b *testing.B) {
	f := NewFile(nil, NewRing(16*vfs.Block, 1), func() {})
	var batch [64]byte
	for at := int64(0); b.Loop(); at += int64(len(batch)) {
		if err := f.Append(batch[:], at); err != nil {
			b.Fatal(err)
		}
		end := at + int64(len(batch))
		for range 4 { // the journal, two headers, and the send
			f.Run(at, end)
			loan := f.Borrow(at, end)
			loan.Return()
		}
		f.written.Store(end)
	}
}
