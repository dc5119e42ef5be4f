package journal

import (
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testLog has one new record for each commit.
type testLog struct {
	topic     string
	end       int64
	lastWrite atomic.Uint64
}

// newTestJournal returns a journal whose background jobs never run.
func newTestJournal(dir Dir) *Journal[*testLog, int64] {
	succeed := func() error { return nil }
	one := func() int64 { return 1 }
	return New(Options[*testLog, int64]{
		Dir: dir, FileBytes: 64 << 10, Clock: one, Now: one, SyncMarks: succeed, Mark: succeed, Err: succeed,
		Background: func(func()) {},
		Reserve:    func(int64, bool) bool { return true },
		Release:    func(int64) {},
		Take: func(l *testLog, part *Part) (int64, bool) {
			if part.Reserve(l.topic, 1, 100) {
				part.Add(&Entry{Kind: Records, Topic: l.topic, From: l.end, To: l.end + 1}, 100)
			}
			return l.end + 1, false
		},
		Committed: func(l *testLog, end int64) bool {
			l.end = end
			return true
		},
		Identity:  func(l *testLog) (string, wire.UUID, int32) { return l.topic, wire.UUID{}, 0 },
		LastWrite: func(l *testLog) *atomic.Uint64 { return &l.lastWrite },
		SyncLogs:  func([]*testLog) error { return nil },
		Closed:    func() bool { return false },
	})
}

// A clean stop removes the file with a void entry only after the files with the entries that it
// cancels. The numbers in the names do not tell that order.
func TestCrashWhileTheJournalIsRemoved(t *testing.T) {
	mem := vfs.NewMem()
	dir := Dir{FS: mem, Path: "/", ID: testID}
	j := newTestJournal(dir)
	for range 2 {
		j.lock()
		f, err := j.make()
		j.unlock()
		must(t, err)
		j.free = append(j.free, f)
	}
	first, second := j.free[0], j.free[1]
	commitUntil := func(l *testLog, f *file[*testLog]) {
		for j.current != f {
			committed := []bool{false}
			if err := j.Commit([]*testLog{l}, committed); err != nil || !committed[0] {
				t.Fatalf("committed: %v, %v", committed, err)
			}
		}
	}
	truncated, other := &testLog{topic: "truncated"}, &testLog{topic: "other"}
	commitUntil(truncated, second)
	j.checkpoint()
	commitUntil(other, first)
	must(t, j.Void(truncated))

	removals := 0
	mem.SetHook(func(op, name string) error {
		if op == "remove" && strings.Contains(name, Prefix) {
			removals++
		}
		if removals > 1 {
			return errors.New("the process was killed")
		}
		return nil
	})
	if removed, err := j.Remove(); removed || err == nil {
		t.Fatalf("removed: %v, %v", removed, err)
	}
	mem.SetHook(nil)
	entries, err := mem.ReadDir("/")
	must(t, err)
	ls, err := dir.List(entries)
	must(t, err)
	left, err := dir.Read(ls.Files)
	if err != nil || len(ls.Files) != 1 || left.Logs["truncated-0"] != nil {
		t.Errorf("%v have %+v: %v", ls.Files, left, err)
	}
}

// tmpfs accepts O_DIRECT, but writes to the page cache.
func TestOnlyKnownFileSystemsGetASecondWrite(t *testing.T) {
	tmpfs, err := os.MkdirTemp("/dev/shm", "journal")
	if err != nil {
		t.Skip(err)
	}
	defer os.RemoveAll(tmpfs)
	for want, dir := range map[bool]Dir{true: {FS: vfs.NewMem(), Path: "/"}, false: {FS: vfs.OS, Path: tmpfs}} {
		j := newTestJournal(dir)
		j.lock()
		f, err := j.make()
		j.unlock()
		must(t, err)
		must(t, f.file.Close())
		if f.direct != want {
			t.Errorf("a file in %s takes two writes: %v", dir.Path, f.direct)
		}
	}
}

func TestADiskThatIsCongestedGetsNoZeros(t *testing.T) {
	const size = 2 << 20
	for lastCommit, want := range map[int64]int64{1e6: size, 1e9: 0} {
		j := newTestJournal(Dir{FS: vfs.NewMem(), Path: "/"})
		j.o.Disk = iosched.New(j.o.Clock)
		j.o.Disk.Committed(vfs.Block, 1e6, true)
		j.o.Disk.Committed(vfs.Block, lastCommit, true)
		f, err := j.create(size, 1, false)
		must(t, err)
		stats, _ := j.o.Disk.Stats()
		if got, _ := f.file.Size(); got != size || stats[iosched.Growth].Bytes != want {
			t.Errorf("after a commit of %d ns the file has %d bytes: %+v", lastCommit, got, stats[iosched.Growth])
		}
	}
}

// Such writes also write metadata. With their duration as its latency, a disk would show no queue.
func TestFirstWritesToAllocatedSpaceAreNotTheLatency(t *testing.T) {
	for lastCommit, wantLatency := range map[int64]bool{1e6: true, 1e9: false} {
		j := newTestJournal(Dir{FS: vfs.NewMem(), Path: "/"})
		var now atomic.Int64
		j.o.Clock = func() int64 { return now.Add(1e6) }
		j.o.Disk = iosched.New(j.o.Clock)
		j.o.Disk.Committed(vfs.Block, 1e6, true)
		j.o.Disk.Committed(vfs.Block, lastCommit, true)
		f, err := j.create(2<<20, 1, false)
		must(t, err)
		j.free, j.files = append(j.free, f), 1
		for range 20 {
			must(t, j.Commit([]*testLog{{topic: "t"}}, []bool{false}))
		}
		if got := iosched.TypicalLatencyOf(j.o.Disk); f.end == 0 || (got > 0) != wantLatency {
			t.Errorf("after a commit of %d ns and %d bytes of writes, the latency is %v", lastCommit, f.end, got)
		}
	}
}

func TestALargeJournalGrowsInSmallStepsOnAFastDisk(t *testing.T) {
	const size = 2 << 20
	for name, c := range map[string]struct{ latency, before, step int64 }{
		"a fast disk":     {100e3, leastJournal, slowStep},
		"its first files": {100e3, leastJournal / 2, iosched.Request},
		"a cloud volume":  {1e6, leastJournal, iosched.Request},
	} {
		j := newTestJournal(Dir{FS: vfs.NewMem(), Path: "/"})
		j.o.Disk = (&iosched.Disks{Clock: j.o.Clock, Serial: true}).Of(0)
		j.o.Disk.Committed(vfs.Block, c.latency, true)
		j.size.Store(c.before)
		_, err := j.create(size, 1, false)
		must(t, err)
		if stats, _ := j.o.Disk.Stats(); stats[iosched.Growth].Requests != size/c.step || stats[iosched.Growth].Bytes != size {
			t.Errorf("%s: %+v", name, stats[iosched.Growth])
		}
	}
}
