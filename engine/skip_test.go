package engine

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/damagelist"
)

var wideGaps = [][]int64{
	{0, 2_999_999_999, 3_000_000_000},
	{math.MaxInt32 + 1, 1 << 62}, // the first segment stays empty
	{0, math.MaxInt32 + 1, 2 * (math.MaxInt32 + 1), 1 << 40},
}

// copyAt appends one record as the copy of a compacted log does, and makes it durable.
func (w *world) copyAt(l *Log, offset int64) error {
	b := produced(7, 0, 0, 1, w.now)
	b.Stamp(offset, 0)
	if NeedsSkip(l.LogEnd(), b) {
		if err := SkipTo(l, offset); err != nil {
			return err
		}
	}
	err := w.eventually(func() error { return l.AppendFollower(b, w.now) })
	if err == nil {
		_, err = l.Flush()
	}
	return err
}

// expectOffsets checks that an undamaged log has exactly these records.
func (w *world) expectOffsets(l *Log, when string, offsets []int64) {
	w.t.Helper()
	var want []string
	for _, offset := range offsets {
		want = append(want, fmt.Sprintf("%d-%[1]d/0", offset))
	}
	for at := l.LogStart(); at < l.LogEnd(); {
		next, _, err := DamageOf(l).Check(at, 1<<20)
		must(w.t, err)
		at = next
	}
	if got := w.dump(l); got != strings.Join(want, " ") || l.Damaged() {
		w.t.Fatalf("%s: the log has %q, want %q; damage: %v", when, got, want, l.damagedRanges())
	}
}

func TestACopyWithWideGapsSurvivesACrashAtEveryOperation(t *testing.T) {
	for _, offsets := range wideGaps {
		for _, config := range []Config{{}, {Durable: true, Compacted: true}} {
			for op, n := 0, 1; op < n; op++ {
				w := memWorld(t).open()
				l, durable := w.d.Log("t", testID, 0, config), 0
				n = 0
				w.mem().SetHook(func(kind, _ string) error {
					if kind != "read" && kind != "stat" && kind != "readdir" {
						n++
					}
					if n > op {
						return errCrashed
					}
					return nil
				})
				for durable < len(offsets) && w.copyAt(l, offsets[durable]) == nil {
					durable++
				}
				w.mem().SetHook(nil)
				for _, keep := range []int{0, 50, 100} {
					after := newWorld(t, w.crashClone(rand.New(rand.NewPCG(1, uint64(op))), keep), "/data")
					after.boot = "boot-2"
					after.continueCopy(config, fmt.Sprintf("%v, operation %d, %d %% kept", offsets, op, keep), offsets, durable)
				}
			}
		}
	}
}

// continueCopy starts after a crash, which must have left the durable records, and copies the others.
func (w *world) continueCopy(config Config, when string, offsets []int64, durable int) {
	l := w.open().d.Log("t", testID, 0, config)
	if err := w.ready(l); err != nil || (durable > 0 && l.LogEnd() <= offsets[durable-1]) {
		w.t.Fatalf("%s: the log ends at %d after %d durable records: %v", when, l.LogEnd(), durable, err)
	}
	for _, offset := range offsets {
		if offset >= l.LogEnd() {
			must(w.t, w.copyAt(l, offset))
		}
	}
	w.expectOffsets(l, when, offsets)
	w.close()
	l = w.open().d.Log("t", testID, 0, config)
	w.expectOffsets(l, when+", after a clean stop", offsets)
	w.close()
}

func TestARepairBringsBackASegmentBehindAWideGap(t *testing.T) {
	offsets := []int64{0, 1 << 32, 1 << 40, 1 << 50}
	config := Config{Compacted: true}
	var worlds [2]*world
	for i := range worlds {
		w := memWorld(t).open()
		l := w.d.Log("t", testID, 0, config)
		for _, offset := range offsets {
			must(t, w.copyAt(l, offset))
		}
		w.close()
		worlds[i] = w
	}
	w := worlds[0]
	for _, base := range offsets[1:3] {
		must(t, w.fs.Remove("/data/t-0/"+offsetName(base, logSuffix)))
	}
	l, source := w.open().d.Log("t", testID, 0, config), worlds[1].open().d.Log("t", testID, 0, config)
	_, _, err := SegmentsOf(l).find(0)
	must(t, err)
	missing := l.missingRanges()
	if len(missing) != 1 || missing[0] != (batchcheck.Range{From: 1 << 32, To: 1 << 50}) {
		t.Fatalf("missing: %v", missing)
	}
	repair := DamageOf(l).NewRepair(missing[0])
	for done := false; !done; {
		piece, err := DamageOf(source).Piece(repair.Need(), 1<<20, false)
		must(t, err)
		done, err = repair.Add(&piece)
		must(t, err)
	}
	repair.Close()
	w.expectOffsets(l, "after the repair", offsets)
	w.kill()
	w.expectOffsets(w.open().d.Log("t", testID, 0, config), "after a restart", offsets)
}

// A leader takes an empty slice for a gap up to the end of its log.
func TestAReadCrossesAGapWhileTheDamageBehindItIsRepaired(t *testing.T) {
	const behind = 3_000_000_000
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{Compacted: true})
	for _, offset := range []int64{0, behind, 2 * behind} {
		must(t, w.copyAt(l, offset))
	}
	l.files.noteDamage(damagelist.Range{Range: batchcheck.Range{From: behind, To: behind + 1}, Kind: damagelist.Missing}, errGone)
	if _, err := l.Read(1, l.LogEnd(), 1<<20, true, true); !isCorrupt(err) {
		t.Fatalf("a read before the repair: %v", err)
	}

	l.view.Load().segments[0].CloseFiles()
	var repaired atomic.Bool
	w.mem().SetHook(func(_, _ string) error { // the read opens the segment again
		if !repaired.Swap(true) {
			l.files.forgetAllDamage()
		}
		return nil
	})
	slice, err := l.Read(1, l.LogEnd(), 1<<20, true, true)
	must(t, err)
	defer slice.Release()
	if slice.Length == 0 {
		t.Error("the read has found no record")
	}
}
