package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// threeSegments returns a log with the segments [0,4), [4,8) and [8,12). Each has two batches of
// the producer with its number, and their timestamps are the offsets in seconds.
func threeSegments(w *world) (l *Log, batchBytes int64) {
	l = w.d.Log("a", testID, 0, Config{Durable: true, SegmentBytes: 64 << 10})
	for i := range int64(6) {
		if i == 2 || i == 4 {
			if err := l.Roll(); err != nil {
				w.t.Fatal(err)
			}
		}
		b := produced(i/2, 0, int32(i%2*2), 2, 2000*i)
		w.mustAppend(l, b, 1)
		batchBytes = int64(len(b))
	}
	w.flush(l)
	w.pump()
	return l, batchBytes
}

func TestSegmentsDescribeAndScan(t *testing.T) {
	w := memWorld(t).open()
	l, size := threeSegments(w)
	ss := SegmentsOf(l)
	for from, want := range map[int64]int64{0: 4 * size, 3: 4 * size, 4: 2 * size, 8: 0} {
		if end, bytes := ss.Sealed(from); end != 8 || bytes != want {
			t.Errorf("sealed from %d: %d bytes up to %d, want %d up to 8", from, bytes, end, want)
		}
	}
	for _, c := range []struct {
		from    int64
		info    SegmentInfo
		after   int64
		batches string
	}{
		{0, SegmentInfo{4, 2 * size, 2000, true}, 4 * size, "[0 2]"},
		{5, SegmentInfo{8, 2 * size, 6000, true}, 2 * size, "[4 6]"},
		{7, SegmentInfo{8, size, 6000, true}, 2 * size, "[6]"},
		{10, SegmentInfo{12, size, 10_000, false}, 0, "[10]"},
	} {
		if info, after, err := ss.From(c.from); info != c.info || after != c.after || err != nil {
			t.Errorf("from %d: %+v and %d bytes after it, %v; want %+v and %d", c.from, info, after, err, c.info, c.after)
		}
		var bases []int64
		err := ss.Scan(new(segment.Scanner), c.from, func(h record.Batch, raw []byte) bool {
			bases = append(bases, h.BaseOffset())
			return int64(len(raw)) == size
		})
		if fmt.Sprint(bases) != c.batches || err != nil {
			t.Errorf("scan from %d: %v, %v; want %s", c.from, bases, err, c.batches)
		}
	}
	if _, _, err := ss.From(12); !errors.Is(err, wire.OffsetOutOfRange) {
		t.Errorf("from the end: %v", err)
	}
	w.close()
	w.open()
	ss = SegmentsOf(w.d.Log("a", testID, 0, Config{Durable: true}))
	if end, bytes := ss.Sealed(0); end != 8 || bytes != 4*size {
		t.Errorf("the closed log has %d sealed bytes up to %d", bytes, end)
	}
	if info, _, err := ss.From(4); info.End != 8 || err != nil {
		t.Errorf("from 4 in the closed log: %+v, %v", info, err)
	}
}

func TestSegmentsRetainHasItsOwnLimits(t *testing.T) {
	for _, c := range []struct{ below, ms, batches, start int64 }{
		{12, -1, -1, 0}, {3, 0, 0, 0}, {7, 0, 0, 4}, {12, -1, 4, 4}, {12, -1, 0, 12}, {12, 993_000, -1, 8},
	} {
		w := memWorld(t).open()
		l, size := threeSegments(w)
		if _, err := SegmentsOf(l).Retain(w.now, c.below, c.ms, c.batches*size); err != nil || l.LogStart() != c.start || l.LogEnd() != 12 {
			t.Errorf("%+v: [%d,%d), %v", c, l.LogStart(), l.LogEnd(), err)
		}
	}
}

func (w *world) producerIDs(l *Log) (ids []int64) {
	w.t.Helper()
	err := w.eventually(func() error {
		list, err := l.Producers()
		for _, p := range list {
			ids = append(ids, p.ID)
		}
		return err
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return ids
}

// A full disk or a power cut has left a segment without the producers at its base. A truncation
// needs them, when the earlier segments are gone.
func TestSegmentsRetainKeepsTheProducers(t *testing.T) {
	w := memWorld(t).open()
	threeSegments(w)
	w.close()
	for _, suffix := range []string{producersSuffix, snapshotSuffix} {
		if err := w.fs.Remove(join(w.path, "a-0", offsetName(8, suffix))); err != nil {
			t.Fatal(err)
		}
	}
	w.open()
	l := w.d.Log("a", testID, 0, Config{Durable: true})
	if _, err := SegmentsOf(l).Retain(w.now, 8, -1, 0); err != nil || l.LogStart() != 8 {
		t.Fatalf("the log begins at %d: %v", l.LogStart(), err)
	}
	if err := l.TruncateTo(8); err != nil {
		t.Fatal(err)
	}
	if ids := w.producerIDs(l); !slices.Equal(ids, []int64{0, 1}) {
		t.Errorf("producers %v", ids)
	}
}

// Without room for the producers at offset 8, the log keeps the segment from which it derives them.
func TestSegmentsRetainKeepsTheProducersOnAFullDisk(t *testing.T) {
	w := memWorld(t).open()
	threeSegments(w)
	w.close()
	for _, suffix := range []string{producersSuffix, snapshotSuffix} {
		if err := w.fs.Remove(join(w.path, "a-0", offsetName(8, suffix))); err != nil {
			t.Fatal(err)
		}
	}
	w.open()
	l := w.d.Log("a", testID, 0, Config{Durable: true})
	w.mem().SetHook(func(op, name string) error {
		if op == "write" && strings.Contains(name, producersSuffix) {
			return syscall.ENOSPC
		}
		return nil
	})
	if n, err := SegmentsOf(l).Retain(w.now, 8, -1, 0); n != 1 || err != nil || l.LogStart() != 4 {
		t.Fatalf("%d segments are deleted, and the log begins at %d: %v", n, l.LogStart(), err)
	}
	if err := l.TruncateTo(8); err != nil {
		t.Fatal(err)
	}
	if ids := w.producerIDs(l); !slices.Equal(ids, []int64{0, 1}) {
		t.Errorf("producers %v", ids)
	}
}

// The power fails after each operation of the reset of an old and of a new log, and after its end.
func TestResetWithProducersSurvivesPowerCuts(t *testing.T) {
	skipIfShort(t)
	p := logstate.NewProducer(9, 0)
	p.Push(logstate.PastBatch{LastSequence: 1, OffsetDelta: 1, LastOffset: 91})
	p.TxnFirst = 90
	producers := logstate.AppendProducers(nil, 100, []logstate.Producer{*p})
	for _, isNew := range []bool{false, true} {
		for step, done := 1, false; !done; step++ {
			w := memWorld(t).open()
			var l *Log
			if isNew {
				l = w.d.Log("a", testID, 0, Config{Durable: true, SegmentBytes: 64 << 10})
			} else {
				l, _ = threeSegments(w)
			}
			left := step
			w.mem().SetHook(func(op, name string) error {
				if left--; left <= 0 {
					return errors.New("the power is gone")
				}
				return nil
			})
			err := ResetWithProducers(l, producers)
			if done = err == nil; !done && left > 0 {
				t.Fatal(err)
			}
			w.mem().SetHook(nil)
			for _, percent := range []int{0, 50, 100} {
				back := newWorld(t, w.mem().CrashClone(rand.New(rand.NewPCG(uint64(step), 1)), percent), "/data")
				back.boot = "boot-2"
				when := fmt.Sprintf("new %v, step %d, %d %% kept", isNew, step, percent)
				checkAfterReset(back.open(), when, done)
				back.kill()
			}
		}
	}
}

// checkAfterReset accepts a first part of threeSegments with its producers, or the new start with
// producer 9 and its open transaction.
func checkAfterReset(w *world, when string, done bool) {
	w.t.Helper()
	l := w.d.Log("a", testID, 0, Config{Durable: true, SegmentBytes: 64 << 10})
	if err := w.ready(l); err != nil {
		w.t.Fatalf("%s: %v", when, err)
	}
	start := l.LogStart()
	end := l.LogEnd()
	ids := w.producerIDs(l)
	if start != 100 {
		if done || start != 0 || end > 12 || !slices.Equal(ids, []int64{0, 1, 2}[:end/4]) {
			w.t.Errorf("%s: [%d,%d) with the producers %v; the reset has returned: %v", when, start, end, ids, done)
		}
		return
	}
	a, err := w.append(l, transactional(9, 0, 0, 2, 1), 1)
	w.mustAppend(l, batch(1, 10, 1), 1)
	if got := w.dump(l); end != 100 || len(ids) != 1 || err != nil || !a.Duplicate || a.BaseOffset != 90 ||
		l.LastStable(101) != 100 || !strings.HasPrefix(got, "100-100") {
		w.t.Errorf("%s: the log %q with the producers %v is stable to %d; a repeated batch gives %+v, %v", when, got, ids, l.LastStable(101), a, err)
	}
}
