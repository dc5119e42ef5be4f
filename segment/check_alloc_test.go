//go:build !race

// The race detector makes sync.Pool drop some of its values.

package segment

import (
	"testing"

	"github.com/millrace/millrace/internal/storage/batchcheck"
)

func TestTheCheckOfALargeBatchAllocatesNothing(t *testing.T) {
	everywhere(t, func(t *testing.T, w world) {
		o := w.options()
		o.MaxBytes = 1 << 20
		s, err := Create(w.dir, 0, o)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close(false)
		b := batch(0, 0, 2*window, 1)
		mustAppend(t, s, b)
		s.Tick(1)
		s.Tick(2) // the batch no longer counts as just written
		if got := testing.AllocsPerRun(100, func() {
			sl, err := s.SliceChecked(0, 1, len(b), true, false, batchcheck.NoEpochs{})
			if err != nil || sl.Length != len(b) {
				t.Fatal(sl.Length, err)
			}
			sl.Release()
		}); got != 0 {
			t.Errorf("SliceChecked allocates %v times", got)
		}
	})
}
