package engine

import (
	"testing"

	"github.com/millrace/millrace/index"
)

func TestBatchesContradictAnIndexEntry(t *testing.T) {
	for name, c := range map[string]struct {
		entry index.Aborted
		want  bool
	}{
		"right":                           {index.Aborted{ProducerID: 7, FirstOffset: 12, LastStable: 11}, false},
		"its first batch was compacted":   {index.Aborted{ProducerID: 7, FirstOffset: 9, LastStable: 3}, false},
		"another producer":                {index.Aborted{ProducerID: 8, FirstOffset: 12, LastStable: 11}, true},
		"begins behind its first batch":   {index.Aborted{ProducerID: 7, FirstOffset: 13, LastStable: 11}, true},
		"includes an earlier transaction": {index.Aborted{ProducerID: 7, FirstOffset: 4, LastStable: 11}, true},
		"overlooks an open transaction":   {index.Aborted{ProducerID: 7, FirstOffset: 12, LastStable: 15}, true},
	} {
		seen := seenTxns{first: map[int64]int64{}, ended: map[int64]int64{7: 8}}
		for i, producer := range []int64{8, 7, 7} {
			b := transactional(producer, 0, 0, 1, 0)
			b.Stamp(11+int64(i), 0)
			seen.add(b)
		}
		if got := seen.contradicts(c.entry, 7); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
