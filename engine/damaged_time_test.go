package engine

import (
	"testing"

	"github.com/millrace/millrace/segment"
)

// Damage lowers a timestamp in the header of the batch that a search by time should find. The search
// fails, and does not return a later batch.
func TestASearchByTimeSkipsNoDamagedBatch(t *testing.T) {
	for name, position := range map[string]int64{"first timestamp": 27, "largest timestamp": 35} {
		t.Run(name, func(t *testing.T) {
			w := memWorld(t).open()
			l := w.d.Log("t", testID, 0, Config{})
			for i := range int64(6) {
				w.mustAppend(l, batch(1, 20, w.now+i), 0)
			}
			if err := l.Roll(); err != nil {
				t.Fatal(err)
			}
			size := l.view.Load().segments[0].Size() / 6
			w.spoil(segment.Path("", 0, ".log"), 3*size+position, make([]byte, 8)...)
			var offset int64
			err := w.eventually(func() (err error) {
				offset, _, _, err = l.OffsetForTime(w.now+3, true)
				return err
			})
			if !isCorrupt(err) || !l.Damaged() {
				t.Errorf("the search has found offset %d: %v", offset, err)
			}
		})
	}
}
