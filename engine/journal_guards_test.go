package engine

import (
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/vfs"
)

// After a failed write to the journal nothing is acknowledged any more, although the next write
// would succeed: the write may be lost.
func TestFailedFlushOfTheJournalIsFinal(t *testing.T) {
	w := journalWorld(t)
	l := w.d.Log("t", testID, 0, Config{Durable: true})
	w.mustAppend(l, batch(1, 10, w.now), 1)
	w.journalled(l)
	w.mustAppend(l, batch(1, 10, w.now), 1)
	w.mem().SetHook(func(op, name string) error {
		if op == "write" && name == w.d.path(journal.Name(1)) {
			return syscall.EIO
		}
		return nil
	})
	var done [1]bool
	if err := w.d.Commit([]*Log{l}, done[:]); err == nil || done[0] {
		t.Fatalf("commit: %v, %v", err, done)
	}
	w.mem().SetHook(nil)
	if err := w.d.Commit([]*Log{l}, done[:]); err == nil || done[0] || l.FlushedTo() != 1 {
		t.Errorf("the next commit: %v, %v, flushed to %d", err, done, l.FlushedTo())
	}
	if _, err := w.append(l, batch(1, 10, w.now), 1); !errors.Is(err, ErrOffline) {
		t.Errorf("append: %v", err)
	}
}

// After a crash one log is not used for long, while the journal is used again and again. Its
// records are there after the next crash, too.
func TestJournalKeepsWhatAnUnusedLogNeeds(t *testing.T) {
	w := journalWorld(t)
	quiet := w.d.Log("quiet", testID, 0, Config{Durable: true})
	w.mustAppend(quiet, batch(3, 10, w.now), 1)
	w.journalled(quiet)
	for range 2 {
		w = w.cut()
		l := w.d.Log("t", testID, 0, Config{Durable: true})
		for range 100 {
			w.mustAppend(l, batch(1, 10, w.now), 1)
			w.commit(l)
			w.now += journal.LeastAge
			must(t, w.d.Tick(w.now))
			w.pump()
		}
	}
	w = w.cut()
	quiet = w.d.Log("quiet", testID, 0, Config{Durable: true})
	if err := w.ready(quiet); err != nil || quiet.LogEnd() != 3 {
		t.Errorf("the log ends at %d, not 3: %v", quiet.LogEnd(), err)
	}
}

// At a clean stop one log cannot be read, for example because its disk is not mounted. The journal
// and its version stay until a later start has written the records of that log.
func TestJournalStaysForALogThatCannotBeRead(t *testing.T) {
	w := journalWorld(t)
	l := w.d.Log("t", testID, 0, Config{Durable: true})
	w.mustAppend(l, batch(1, 10, w.now), 1)
	w.flush(l)
	w.mustAppend(l, batch(2, 10, w.now), 1)
	w.journalled(l)
	w = w.cut()
	folder := w.d.path("t-0")
	w.mem().SetHook(func(op, name string) error {
		if op != "stat" && len(name) >= len(folder) && name[:len(folder)] == folder {
			return syscall.EACCES
		}
		return nil
	})
	_ = w.d.Close(true) // the log cannot be closed cleanly
	w.pump()
	w.mem().SetHook(nil)
	if !HasJournal(w.fs, w.path) {
		t.Fatal("the journal is gone")
	}
	w.open()
	l = w.d.Log("t", testID, 0, Config{Durable: true})
	if err := w.ready(l); err != nil || l.LogEnd() != 3 {
		t.Errorf("the log ends at %d, not 3: %v", l.LogEnd(), err)
	}
	w.close()
	if HasJournal(w.fs, w.path) {
		t.Error("there is a journal after a clean stop")
	}
}

// writebacks notes how far the writeback of the segments was requested.
type writebacks struct {
	vfs.FS
	to int64
}

type writtenBack struct {
	vfs.File
	w *writebacks
}

func (w *writebacks) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := w.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return &writtenBack{f, w}, nil
}

func (f *writtenBack) StartWriteback(off, n int64) { f.w.to = max(f.w.to, off+n) }

// The segments are written to the disk in small steps while the journal makes their records
// durable. A single large write would delay the next flushes of the journal.
func TestTheJournalLeavesNoLargeWrites(t *testing.T) {
	disk := &writebacks{FS: vfs.NewMem()}
	w := newWorld(t, disk, "/data")
	o := w.options()
	o.JournalBytes = 4 << 20 // the checkpoints of a small journal would write the segment, too
	var err error
	w.d, err = OpenDir(o)
	must(t, err)
	l := w.d.Log("t", testID, 0, Config{Durable: true})
	size := int64(0)
	for range 60 {
		b := batch(1, 10_000, w.now)
		w.mustAppend(l, b, 1)
		size += int64(len(b))
		w.commit(l)
		must(t, w.d.Tick(w.now))
		w.pump()
		if size-disk.to > iosched.Request+2*int64(len(b)) {
			t.Fatalf("%d bytes wait for their writeback", size-disk.to)
		}
	}
	if l.offsets.syncedTo.Load() == l.FlushedTo() {
		t.Error("the files were synced, so this was no test")
	}
	w.close()
}

// A topic becomes durable after its log was closed and opened. Its older records were never
// flushed. The journal must not make the new ones durable without them.
func TestJournalLeavesNoGapBeforeItsFirstRecord(t *testing.T) {
	w := journalWorld(t)
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, batch(1, 10, w.now), 1)
	must(t, l.shut(closeAway)) // a restart would sync the volume
	must(t, w.ready(l))
	if l.LogEnd() != 1 || l.FlushedTo() != 0 {
		t.Fatalf("the log ends at %d and is flushed to %d, so this is no test", l.LogEnd(), l.FlushedTo())
	}
	l.SetConfig(Config{Durable: true})
	w.mustAppend(l, batch(1, 10, w.now), 1)
	w.commit(l)
	if l.FlushedTo() != 2 {
		t.Fatalf("flushed to %d", l.FlushedTo())
	}
	w = w.cut()
	l = w.d.Log("t", testID, 0, Config{Durable: true})
	if err := w.ready(l); err != nil || l.LogEnd() != 2 {
		t.Errorf("after a power cut the log ends at %d, not 2: %v", l.LogEnd(), err)
	}
}

// The batches of each segment return to the segment that had them.
func TestJournalFillsEachSegmentToItsEnd(t *testing.T) {
	w := journalWorld(t)
	l := w.d.Log("t", testID, 0, Config{Durable: true})
	for range 3 {
		w.mustAppend(l, batch(2, 10, w.now), 1)
		w.journalled(l)
		must(t, l.Roll())
	}
	w.mustAppend(l, batch(2, 10, w.now), 1)
	w.journalled(l)
	w = w.cut()
	l = w.d.Log("t", testID, 0, Config{Durable: true})
	must(t, w.ready(l))
	segments := l.mu.o.list.segments
	if len(segments) != 4 || l.LogEnd() != 8 {
		t.Fatalf("%d segments, the log ends at %d", len(segments), l.LogEnd())
	}
	for i, s := range segments[1:] {
		if segments[i].NextOffset() != s.Base() {
			t.Errorf("segment %d ends at %d, and the next one begins at %d", i, segments[i].NextOffset(), s.Base())
		}
	}
}

// A start after a crash does not wait for logs whose files are synced: it removes the journal at
// once.
func TestJournalOfSyncedLogsIsRemovedAtTheStart(t *testing.T) {
	w := journalWorld(t)
	l := w.d.Log("t", testID, 0, Config{Durable: true})
	w.mustAppend(l, batch(1, 10, w.now), 1)
	w.journalled(l)
	for _, x := range []*Log{l, w.d.Log("first", testID, 0, Config{Durable: true})} {
		if _, err := x.Sync(); err != nil {
			t.Fatal(err)
		}
		must(t, x.NoteSync())
	}
	must(t, w.d.table.Sync())
	if !HasJournal(w.fs, w.path) {
		t.Fatal("there was no journal")
	}
	w = w.cut()
	if len(w.d.mu.redo) != 0 || exists(w, journal.Name(1)) {
		t.Errorf("%d logs are left, and the journal is still there", len(w.d.mu.redo))
	}
}

// betweenSteps calls do before a file is created.
type betweenSteps struct {
	vfs.FS
	do func()
}

func (b *betweenSteps) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	if do := b.do; do != nil && flag&os.O_CREATE != 0 {
		b.do = nil
		do()
	}
	return b.FS.OpenFile(name, flag, perm)
}

// While a log is cut, a flush of the journal must not take the records that are about to go.
func TestJournalTakesNothingFromALogThatIsCut(t *testing.T) {
	mem := vfs.NewMem()
	disk := &betweenSteps{FS: mem}
	w := newWorld(t, disk, "/data").open()
	config := Config{Durable: true}
	first := w.d.Log("first", testID, 0, config)
	w.mustAppend(first, batch(1, 10, w.now), 1)
	w.commit(first)
	must(t, w.d.Tick(w.now))
	w.pump()
	l := w.d.Log("t", testID, 0, config)
	w.mustAppend(l, batch(1, 10, w.now), 1)
	w.flush(l)
	w.mustAppend(l, batch(1, 10, w.now), 1) // the journal knows nothing of this log
	called := false
	disk.do = func() {
		called = true
		var done [1]bool
		must(t, w.d.Commit([]*Log{l}, done[:]))
	}
	must(t, l.TruncateTo(1))
	if !called {
		t.Fatal("the cut created no file, so this was no test")
	}
	w.mustAppend(l, batch(1, 20, w.now), 7)
	w.commit(l)
	w = newWorld(t, mem.CrashClone(rand.New(rand.NewPCG(1, 2)), 0), w.path)
	w.boot = "boot-2"
	w.open()
	l = w.d.Log("t", testID, 0, config)
	must(t, w.ready(l))
	if got := w.dump(l); got != "0-0/1 1-1/7" {
		t.Errorf("after a power cut: %q", got)
	}
}
