package engine

import (
	"testing"

	"github.com/millrace/millrace/internal/storage/logtable"
)

// followAt appends a batch of one record at each offset, as a follower.
func (w *world) followAt(l *Log, offsets ...int64) {
	w.t.Helper()
	for _, offset := range offsets {
		b := batch(1, 10, w.now)
		b.Stamp(offset, 0)
		must(w.t, w.eventually(func() error { return l.AppendFollower(b, w.now) }))
	}
}

// raiseBaseOffset adds 65,536 to the base offset of the nth batch.
func (w *world) raiseBaseOffset(n int) {
	w.spoil(offsetName(0, logSuffix), int64(n*len(batch(1, 10, w.now))+5), 1)
}

// A log that seems longer than its intact replicas would win the leader election.
func TestARaisedBaseOffsetDoesNotExtendALogWithGaps(t *testing.T) {
	for name, c := range map[string]struct {
		config Config
		write  func(w *world, l *Log) // leaves two batches
	}{
		"compacted":  {Config{Compacted: true}, func(w *world, l *Log) { w.followAt(l, 0, 1) }},
		"copied gap": {Config{}, func(w *world, l *Log) { w.followAt(l, 0, 5) }},
		"truncated": {Config{}, func(w *world, l *Log) {
			w.followAt(l, 0, 5, 9)
			w.flush(l)
			must(w.t, l.TruncateTo(1))
			w.followAt(l, 1)
		}},
		"lost slot": {Config{}, func(w *world, l *Log) {
			w.followAt(l, 0, 1)
			w.close()
			w.spoil("../"+tableName, logtable.SlotsAt, make([]byte, logtable.SlotSize)...)
			w.open()
		}},
	} {
		for intact := range 2 {
			w := memWorld(t).open()
			c.write(w, w.d.Log("t", testID, 0, c.config))
			l := w.d.Log("t", testID, 0, c.config)
			must(t, w.ready(l))
			end := w.flush(l)
			w.followAt(l, end, end+1)
			w.kill()
			w.raiseBaseOffset(2 + intact)
			l = w.open().d.Log("t", testID, 0, c.config)
			if err := w.ready(l); err != nil || l.LogEnd() != end+int64(intact) {
				t.Errorf("%s: the log ends at %d, want %d: %v", name, l.LogEnd(), end+int64(intact), err)
			}
		}
	}
}

func TestTheNextBatchShowsARaisedBaseOffsetAmongCopiedGaps(t *testing.T) {
	w := memWorld(t).open()
	w.followAt(w.d.Log("t", testID, 0, Config{}), 0, 5, 6, 7)
	w.kill()
	w.raiseBaseOffset(2)
	if err := w.ready(w.open().d.Log("t", testID, 0, Config{})); !isCorrupt(err) {
		t.Errorf("the recovery returns %v", err)
	}
}

func TestALogThatIsTruncatedAfterARaisedEpochKnowsOfItsLoss(t *testing.T) {
	w := memWorld(t).open()
	w.followAt(w.d.Log("t", testID, 0, Config{}), 0, 1, 2, 3)
	w.kill()
	w.spoil(offsetName(0, logSuffix), int64(len(batch(1, 10, w.now))+15), 1)
	for range 2 {
		l := w.open().d.Log("t", testID, 0, Config{})
		must(t, w.ready(l))
		if _, lost := l.LostEnd(); !lost || l.LogEnd() != 2 {
			t.Errorf("the log ends at %d, and knows of a loss: %v", l.LogEnd(), lost)
		}
		w.kill()
	}
}

func TestAGapAfterAContiguousTailSurvivesAPowerCut(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.followAt(l, 0, 5)
	w.flush(l)
	must(t, w.d.syncTable())
	w.followAt(l, 9)
	w.flush(l)
	w = w.cut()
	l = w.d.Log("t", testID, 0, Config{})
	if err := w.ready(l); err != nil || l.LogEnd() != 10 {
		t.Errorf("the log ends at %d, want 10: %v", l.LogEnd(), err)
	}
}

// The mark is at the end of a batch that follows a gap. A power cut zeroes the base offset of the next
// batch if it loses a sector that holds only those bytes, and the checksum stays right.
func TestATornBaseOffsetAfterAGapEndsTheLog(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{Compacted: true})
	w.followAt(l, 0, 5)
	w.flush(l)
	must(t, w.d.syncTable())
	w.followAt(l, 9)
	w.kill()
	w.spoil(offsetName(0, logSuffix), int64(2*len(batch(1, 10, w.now))), make([]byte, 8)...)
	l = w.open().d.Log("t", testID, 0, Config{Compacted: true})
	if err := w.ready(l); err != nil || l.LogEnd() != 6 {
		t.Errorf("the log ends at %d, want 6: %v", l.LogEnd(), err)
	}
}

// The batch at 1 seems to be at 5, and to end at the mark. The next one may begin anywhere in between.
func TestTheNextBatchShowsABaseOffsetThatWasRaisedToTheMark(t *testing.T) {
	for _, next := range []int64{2, 5} {
		w := memWorld(t).open()
		l := w.d.Log("t", testID, 0, Config{Compacted: true})
		w.followAt(l, 0, 1, next)
		if next < 5 {
			w.followAt(l, 5)
		}
		w.flush(l)
		must(t, w.d.syncTable())
		w.kill()
		w.spoil(offsetName(0, logSuffix), int64(len(batch(1, 10, w.now))+7), 5)
		if err := w.ready(w.open().d.Log("t", testID, 0, Config{Compacted: true})); !isCorrupt(err) {
			t.Errorf("the next batch is at %d, and the recovery returns %v", next, err)
		}
	}
}
