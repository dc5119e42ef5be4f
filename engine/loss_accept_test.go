package engine

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

func (w *world) wantAccepted(l *Log, want ...AcceptedLoss) {
	w.t.Helper()
	var got []AcceptedLoss
	err := w.eventually(func() (err error) { got, err = AcceptedLosses(l); return err })
	if err != nil || !slices.Equal(got, want) {
		w.t.Fatalf("the accepted losses are %v, not %v: %v", got, want, err)
	}
}

// wantReadable reads a log of single records from offset 0, in which fillers have the lost offsets.
func (w *world) wantReadable(l *Log, lost Loss) {
	w.t.Helper()
	all, err := w.read(l, 0, l.LogEnd())
	w.succeed(err)
	next := int64(0)
	for _, b := range all {
		if isLost := lost.From <= next && next < lost.To; b.BaseOffset() != next || b.MarksLoss() != isLost || (isLost && b.NextOffset() > lost.To) {
			w.t.Fatalf("at offset %d follow the offsets %d to %d, with the mark of a loss: %v", next, b.BaseOffset(), b.LastOffset(), b.MarksLoss())
		}
		next = b.NextOffset()
	}
	if next != l.LogEnd() {
		w.t.Fatalf("the batches end at offset %d, and the log at %d", next, l.LogEnd())
	}
}

// wantFilled checks a log whose only loss is accepted.
func (w *world) wantFilled(l *Log, lost Loss) {
	w.t.Helper()
	w.wantAccepted(l, AcceptedLoss{From: lost.From, To: lost.To})
	w.wantReadable(l, lost)
	if l.Damaged() || len(Losses(l)) > 0 {
		w.t.Fatalf("damaged %v, losses %v", l.Damaged(), Losses(l))
	}
}

var oneReplica = Config{SegmentBytes: 4 << 10, Alone: true, Durable: true}

func TestReadersPassALostBeginningOrEndUntilTheFilesReturn(t *testing.T) {
	effort.Costly(t)
	for _, c := range []struct {
		removed []string
		lost    Loss
		returns bool
	}{
		{[]string{segmentPath(0), segmentPath(4)}, Loss{0, 8}, true},
		{[]string{segmentPath(8), segmentPath(12)}, Loss{8, 13}, true},
		{[]string{"/data/t-0"}, Loss{0, 13}, false},
	} {
		w := memWorld(t).open()
		w.fillSegments(w.d.Log("t", testID, 0, oneReplica), 3, 100)
		w.close()
		contents := map[string][]byte{}
		for _, path := range c.removed {
			contents[path], _ = readFile(w.fs, path)
			must(t, errors.Join(w.fs.RemoveAll(path), w.fs.SyncDir(filepath.Dir(path))))
		}
		for _, stop := range []string{"killed", "power cut", "clean", "power cut"} {
			l := w.openLog(oneReplica)
			w.wantReadable(l, c.lost)
			wantLosses(t, l, c.lost)
			w.wantAccepted(l)
			if stop == "clean" {
				w.mustAppend(l, batch(1, 10, w.now), 0)
			}
			stops[stop](w)
		}
		if !c.returns {
			continue
		}
		for path, content := range contents {
			must(t, writeFile(w.fs, path, content))
		}
		l := w.openLog(oneReplica)
		w.wantReadable(l, Loss{})
		if l.Damaged() || len(Losses(l)) > 0 {
			t.Errorf("the log lacks %v, although its files are back", Losses(l))
		}
	}
}

func TestFilesThatReturnToAnOpenLogAreServedAndNotFilled(t *testing.T) {
	for _, lost := range []Loss{{0, 4}, {4, 8}, {12, 13}} {
		for _, notice := range []func(*Log){CheckFiles, func(l *Log) { must(t, FillLosses(l)) }} {
			w := memWorld(t).open()
			w.fillSegments(w.d.Log("t", testID, 0, oneReplica), 3, 100)
			w.close()
			content, err := readFile(w.fs, segmentPath(lost.From))
			must(t, errors.Join(err, w.fs.Remove(segmentPath(lost.From))))
			l := w.openLog(oneReplica)
			wantLosses(t, l, lost)
			must(t, writeFile(w.fs, segmentPath(lost.From), content))
			notice(l)
			wantLosses(t, l)
			w.wantAccepted(l)
			w.wantReadable(l, Loss{})
			wantLosses(t, w.powerOff().openLog(oneReplica))
		}
	}
}

// A sync of the whole volume would fail after a write error of any program.
func TestAReturnedFileIsSyncedWithoutItsVolume(t *testing.T) {
	for _, canSync := range []bool{true, false} {
		w := memWorld(t).open()
		w.fillSegments(w.d.Log("t", testID, 0, oneReplica), 3, 100)
		w.close()
		content, err := readFile(w.fs, segmentPath(4))
		must(t, errors.Join(err, w.fs.Remove(segmentPath(4)), w.fs.SyncFS("/data")))
		l := w.openLog(oneReplica)
		f, err := w.fs.OpenFile(segmentPath(4), os.O_CREATE|os.O_WRONLY, 0o644)
		must(t, err)
		_, err = f.WriteAt(content, 0)
		must(t, errors.Join(err, f.Close()))
		w.mem().SetHook(func(op, name string) error {
			if op == "syncfs" || (!canSync && op == "sync" && name == segmentPath(4)) {
				return syscall.EINVAL
			}
			return nil
		})
		CheckFiles(l)
		must(t, w.d.Err())
		w.mem().SetHook(nil)
		if canSync {
			l = w.powerOff().openLog(oneReplica)
		}
		wantLosses(t, l)
		w.wantReadable(l, Loss{})
	}
}

func TestAnAcceptanceDoesNotHideKnownCorruption(t *testing.T) {
	w := memWorld(t).open()
	w.fillSegments(w.d.Log("t", testID, 0, oneReplica), 3, 100)
	w.close()
	content, err := readFile(w.fs, segmentPath(0))
	must(t, err)
	content[record.HeaderSize+10] ^= 1
	must(t, errors.Join(writeFile(w.fs, segmentPath(0), content), w.fs.Remove(segmentPath(8))))
	l := w.openLog(oneReplica)
	w.scrub(l)
	must(t, FillLosses(l))
	if left := DamageOf(l).Ranges(); len(left) != 1 || left[0].From != 0 || left[0].To != 1 {
		t.Errorf("the damage is %v, not the first batch", left)
	}
}

func TestATrimEndsTheAlarmOfALostBeginning(t *testing.T) {
	for _, removed := range []string{segmentPath(0), "/data/t-0"} {
		w := memWorld(t).open()
		w.fillSegments(w.d.Log("t", testID, 0, oneReplica), 1, 100)
		w.close()
		must(t, w.fs.RemoveAll(removed))
		l := w.openLog(oneReplica)
		must(t, l.DeleteBefore(5))
		wantLosses(t, l)
		w.kill()
		if l = w.openLog(oneReplica); l.LogStart() != 5 || l.Damaged() {
			t.Errorf("without %s: start %d, losses %v", removed, l.LogStart(), Losses(l))
		}
	}
}

func TestAnAlarmEndsOnlyWhenAnotherPlaceHasAllItsRecords(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, oneReplica)
	w.fillSegments(l, 3, 100)
	must(t, l.files.recordLoss(Loss{4, 8}))
	must(t, ForgetLossesBelow(l, 7))
	wantLosses(t, l, Loss{4, 8})
	must(t, l.files.recordLoss(Loss{6, -1}))
	must(t, ForgetLossesBelow(l, 8))
	wantLosses(t, l, Loss{6, -1})
}

// The lost range has two leader epochs and the marker of a transaction, so it needs three segments.
func TestAnAcceptanceSurvivesAPowerCutAtEachStep(t *testing.T) {
	effort.Costly(t)
	for _, isEnd := range []bool{false, true} {
		w := memWorld(t).open()
		l := w.writeLetters(oneReplica, "aTa|aa")
		for _, b := range []record.Batch{batch(1, 10, w.now), marker(1, 0, true, w.now)} {
			w.mustAppend(l, b, 2)
		}
		want := "0 2"
		if !isEnd {
			must(t, l.Roll())
			w.mustAppend(l, batch(1, 10, w.now), 2)
			want = "0 2 7"
		}
		w.close()
		must(t, w.fs.Remove(segmentPath(3)))
		must(t, w.fs.SyncDir("/data/t-0"))
		var cuts []*vfs.Mem
		disk, random := w.mem(), rand.New(rand.NewPCG(3, 4))
		stopped := false
		w.fs = &afterEachChange{disk, func() {
			if !stopped {
				cuts = append(cuts, disk.CrashClone(random, 0), disk.CrashClone(random, 50))
			}
		}}
		must(t, FillLosses(w.openLog(oneReplica)))
		stopped = true
		for _, cut := range cuts {
			w.fs, w.boot = cut, "boot-2"
			w.jobs = nil
			l := w.open().d.Log("t", testID, 0, oneReplica)
			if w.ready(l) == nil && len(Losses(l)) == 0 {
				w.wantCommitted(l, want)
			}
			must(t, FillLosses(l))
			w.wantCommitted(l, want)
			w.wantAccepted(l, AcceptedLoss{3, 7, true})
			if _, err := w.read(l, 0, l.LogEnd()); err != nil || l.Damaged() {
				t.Fatalf("losses %v: %v", Losses(l), err)
			}
			if epoch, end, err := l.EpochEnd(0); !isEnd && (epoch != 0 || end != 5) {
				t.Fatalf("the leader epoch %d ends at offset %d: %v", epoch, end, err)
			}
		}
	}
}

// afterEachChange calls a func after each operation that makes something durable or visible.
type afterEachChange struct {
	*vfs.Mem
	call func()
}

func (a *afterEachChange) SyncDir(name string) error { defer a.call(); return a.Mem.SyncDir(name) }
func (a *afterEachChange) Rename(from, to string) error {
	defer a.call()
	return a.Mem.Rename(from, to)
}

func TestAFillerStaysAloneInItsSegmentAndAgesWithTheNextOne(t *testing.T) {
	effort.Costly(t)
	w, c := memWorld(t).open(), Config{SegmentBytes: smallSegment, Compacted: true, RetentionMs: 1000, DeleteRetentionMs: -1}
	l := w.d.Log("t", testID, 0, c)
	w.fillSegments(l, 1, 1)
	const end = 5 + 2*record.MaxFillerOffsets
	for _, from := range []int64{5, 5 + record.MaxFillerOffsets} {
		w.succeed(w.eventually(func() error {
			return l.AppendFollower(record.AppendFiller(nil, from, from+record.MaxFillerOffsets, 0), w.now)
		}))
		w.flush(l)
		w.kill() // the next append must know the filler from the file
		l = w.openLog(c)
	}
	w.now += 500
	w.fillSegments(l, 2, 1)
	want := AcceptedLoss{From: 5, To: end}
	for range 2 {
		_, err := NewCleaner(CleanerOptions{KeyBytes: 1 << 12, IOBytes: 1 << 12}).Clean(l, w.now, l.LogEnd())
		must(t, err)
		w.wantAccepted(l, want)
		w.close()
		l = w.open().d.Log("t", testID, 0, c)
		w.wantAccepted(l, want)
		w.fillSegments(l, 1, 1)
	}
	_, err := l.Retain(w.now+600, l.LogEnd())
	must(t, err)
	if l.LogStart() != 5 {
		t.Fatalf("retention has moved the start to %d, and not to the filler", l.LogStart())
	}
	_, err = l.Retain(w.now+1100, l.LogEnd())
	must(t, err)
	w.wantAccepted(l)
}

func TestAClosedLogWithoutFillersStaysClosedForTheirList(t *testing.T) {
	w := memWorld(t).open()
	w.writeLetters(oneReplica, "aa|a") // the last segment has the size of a loss marker
	w.close()
	l := w.open().d.Log("t", testID, 0, oneReplica)
	w.wantAccepted(l)
	if l.view.Load() != nil {
		t.Error("the log is open")
	}
}

func TestLookingForReturnedFilesRemovesNoFileInUse(t *testing.T) {
	w := memWorld(t).open()
	w.fillSegments(w.d.Log("t", testID, 0, oneReplica), 2, 100)
	w.close()
	must(t, w.fs.Remove(segmentPath(0)))
	l := w.openLog(oneReplica)
	l.spareJob()
	CheckFiles(l)
	must(t, l.Roll())
}

// The loss has two fillers, because a leader epoch begins inside it.
func TestAScrubFindsAReturnedFileThatOverlapsAFiller(t *testing.T) {
	effort.Costly(t)
	w, c := memWorld(t).open(), Config{Alone: true}
	l := w.writeLetters(c, "a|a")
	w.mustAppend(l, batch(1, 10, w.now), 1)
	w.succeed(l.Roll())
	w.mustAppend(l, batch(1, 10, w.now), 1)
	w.close()
	content := w.contentOf("t-0/" + offsetName(1, logSuffix))
	w.succeed(w.fs.Remove(segmentPath(1)))
	w.succeed(FillLosses(w.openLog(c)))
	w.close()
	w.succeed(writeFile(w.fs, segmentPath(1), content))
	l = w.openLog(c)
	w.scrub(l)
	if err := DamageOf(l).Examine(); err != nil || !l.Damaged() {
		t.Errorf("the overlap is not reported: %v", err)
	}
	w.close()
	w.succeed(w.fs.Remove(segmentPath(2)))
	l = w.openLog(c)
	w.scrub(l)
	w.wantLetters(l, "rrrr")
}
