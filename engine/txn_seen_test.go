package engine

import (
	"testing"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/segment"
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

// Damage moves the start of an aborted transaction into the segment before it, over a committed one.
// The log is without millrace-aborts, so only the batches show the damage.
func TestADamagedIndexEntryHidesNoCommittedRecord(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, transactional(1, 0, 0, 1, w.now), 0)
	w.mustAppend(l, marker(1, 0, true, w.now), 0)
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	w.mustAppend(l, transactional(1, 0, 1, 1, w.now), 0)
	w.mustAppend(l, marker(1, 0, false, w.now), 0)
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	w.close()
	if err := w.fs.Remove("/data/t-0/" + AbortSumsName); err != nil {
		t.Fatal(err)
	}
	w.spoil(segment.Path("", 2, txnIndexSuffix), 17, 0) // the last byte of the first offset

	l = w.open().d.Log("t", testID, 0, Config{})
	var aborted []AbortedTxn
	err := w.eventually(func() (err error) {
		aborted, err = l.Aborted(nil, 0, 4)
		return err
	})
	if err != nil || len(aborted) != 1 || aborted[0].FirstOffset != 2 {
		t.Errorf("aborted transactions %v: %v", aborted, err)
	}
}
