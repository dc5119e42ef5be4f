package engine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/tools/simdisk"
	"github.com/millrace/millrace/internal/vfs"
)

// outcome is what a write leaves on the disk, and how it ends.
type outcome string

const (
	writeWhole   outcome = "whole"
	writeTorn    outcome = "torn"    // only its first sector is stored
	writeAbsent  outcome = "absent"  // nothing is stored
	writeRefused outcome = "refused" // it finds no space, but is on the disk nevertheless
)

// twoWrites is a queue whose writes end in a given order, with given outcomes.
type twoWrites struct {
	w        *world
	outcomes [2]outcome
	order    []int // the writes that have not ended
	writes   []*vfs.Write
}

func (q *twoWrites) Takes(*vfs.Write) bool { return true }

func (q *twoWrites) Submit(write *vfs.Write) bool {
	o, stored := q.outcomes[len(q.writes)], vfs.AlignedBuffer(len(write.Bytes))
	copy(stored, write.Bytes)
	if o == writeTorn {
		clear(stored[512:])
	}
	if o != writeAbsent {
		_, err := write.File.WriteAt(stored, write.Offset)
		must(q.w.t, err)
	}
	q.writes = append(q.writes, write)
	return true
}

func (q *twoWrites) Hurry() {
	for len(q.order) > 0 {
		q.endOne()
	}
}

// endOne ends the next write. Its func Then is a job of the world.
func (q *twoWrites) endOne() {
	i := q.order[0]
	q.order = q.order[1:]
	q.w.run(q.writes[i].Then)
	q.writes[i].Ended(map[outcome]error{
		writeTorn: vfs.ErrUnfinished, writeAbsent: vfs.ErrUnfinished, writeRefused: &vfs.SyncError{Err: vfs.ErrNoSpace},
	}[q.outcomes[i]])
}

// start submits a commit of one log, and returns where its result goes.
func (q *twoWrites) start(l *Log) *bool {
	q.w.t.Helper()
	committed := []bool{false}
	if !q.w.d.StartCommit(q, []*Log{l}, committed, new(error), func() {}) {
		q.w.t.Fatalf("write %d has not started", len(q.writes)+1)
	}
	return &committed[0]
}

// overlapWorld returns a world with a journal, whose disk takes two writes.
func overlapWorld(t *testing.T, fs vfs.FS) *world {
	w := newWorld(t, fs, "/data")
	w.timing = &timing{disk: simdisk.New(simdisk.Local, func() int64 { return w.now })}
	w.open()
	iosched.ForceOverlap(w.d.disk, true)
	w.commit(w.durableLog("first", 10))
	must(t, w.d.Tick(w.now))
	w.pump()
	return w
}

// restartAfterCut cuts the power, and returns the log t of the next start. The boot ID stays, so that
// only damage counts as a lost tail.
func (w *world) restartAfterCut() (*world, *Log) {
	w.t.Helper()
	next := newWorld(w.t, w.mem().CrashClone(rand.New(rand.NewPCG(1, 2)), 0), w.path)
	next.now = w.now + 1000
	next.open()
	l := next.d.Log("t", testID, 0, Config{Durable: true})
	must(w.t, next.ready(l))
	if next.d.TailLost() {
		w.t.Error("a power cut has raised an alarm")
	}
	return next, l
}

// The log has one durable record, and each of two writes has one more. The writes end in both orders
// and with all outcomes, and the power fails or another operation begins when none, one or both have ended.
func TestTwoWritesInFlight(t *testing.T) {
	effort.Costly(t)
	outcomes := []outcome{writeWhole, writeTorn, writeAbsent, writeRefused}
	for _, beside := range []string{"nothing", "truncation", "checkpoint", "reused file", "next commit"} {
		for n := range len(outcomes) * len(outcomes) * 2 * 3 {
			q := &twoWrites{outcomes: [2]outcome{outcomes[n%4], outcomes[n/4%4]}, order: [][]int{{0, 1}, {1, 0}}[n/16%2]}
			ended := n / 32
			name := fmt.Sprintf("%s/%v in the order %v with %d ended", beside, q.outcomes, q.order, ended)
			t.Run(name, func(t *testing.T) { playTwoWrites(t, q, ended, beside) })
		}
	}
}

func playTwoWrites(t *testing.T, q *twoWrites, ended int, beside string) {
	w := overlapWorld(t, vfs.NewMem())
	q.w = w
	l := w.durableLog("t", 10)
	w.flush(l)
	if beside == "reused file" {
		// The two writes begin a file of which the disk already says that its old writes are settled.
		w.journalled(w.durableLog("old", 3*vfs.Block))
		w.d.journal.Grow()
		w.pump()
		w.settleJournal()
		w.journalled(w.durableLog("newer", 10))
		w.settleJournal()
	}
	w.mustAppend(l, batch(1, 1000, w.now), 1)
	first := q.start(l)
	w.mustAppend(l, batch(1, 1000, w.now), 1)
	second := q.start(l)
	if beside == "reused file" && (q.writes[0].Offset != 0 || !strings.HasSuffix(q.writes[0].File.Name(), journal.Name(1))) {
		t.Fatalf("the first write is at %d in %s", q.writes[0].Offset, q.writes[0].File.Name())
	}
	for range ended {
		q.endOne()
	}
	want := []string{"0-0/1", "1-1/1", "2-2/1"}
	least, runningBefore := 1, q.order
	switch beside {
	case "truncation":
		// The void entry has the length of the first write, and the second write continues this log.
		must(t, l.TruncateTo(2))
		want = want[:2]
		least = 2
	case "checkpoint":
		w.settleJournal()
		w.journalled(w.durableLog("other", 10))
	case "next commit":
		w.commit(l)
		least = 3
	}
	w.pump()
	// A truncation leaves the writes that it has to wait for without an acknowledgement.
	running := q.order
	if beside == "truncation" {
		running = runningBefore
	}
	wantFirst := q.outcomes[0] == writeWhole && !slices.Contains(running, 0)
	if *first != wantFirst || *second != (wantFirst && q.outcomes[1] == writeWhole && len(running) == 0) {
		t.Fatalf("acknowledged: %v and %v", *first, *second)
	}
	if *first {
		least = max(least, 2)
	}
	if *second {
		least = len(want)
	}
	least = max(least, int(l.FlushedTo()))

	w, l = w.restartAfterCut()
	got := strings.Fields(w.dump(l))
	if len(got) < least || len(got) > len(want) || !slices.Equal(got, want[:len(got)]) {
		t.Fatalf("after the power cut the log has %v, want at least %d of %v", got, least, want)
	}
	// A second crash finds the same records, and a new one that only the journal may have.
	w.mustAppend(l, batch(1, 1000, w.now), 2)
	w.commit(l)
	got = append(got, fmt.Sprintf("%d-%[1]d/2", len(got)))
	w, l = w.restartAfterCut()
	if again := strings.Fields(w.dump(l)); !slices.Equal(again, got) {
		t.Fatalf("after the second power cut the log has %v, want %v", again, got)
	}
}

// A commit whose batches are all in the running write needs no write, but must not end before that one.
func TestACommitWaitsForTheWriteThatHasItsBatches(t *testing.T) {
	for _, o := range []outcome{writeWhole, writeAbsent} {
		w := overlapWorld(t, vfs.NewMem())
		l := w.durableLog("t", 10)
		q := &twoWrites{w: w, outcomes: [2]outcome{o}, order: []int{0}}
		q.start(l)
		second := q.start(l)
		if len(q.writes) != 1 || *second {
			t.Fatalf("%d writes, acknowledged: %v", len(q.writes), *second)
		}
		q.endOne()
		if *second != (o == writeWhole) {
			t.Errorf("after a write that is %s, acknowledged: %v", o, *second)
		}
	}
}

// The second write has only the batches that the first one lacks.
func TestASecondWriteContinuesTheFirst(t *testing.T) {
	w := overlapWorld(t, vfs.NewMem())
	l := w.durableLog("t", 3*vfs.Block)
	q := &twoWrites{w: w, outcomes: [2]outcome{writeWhole, writeWhole}, order: []int{0, 1}}
	q.start(l)
	w.mustAppend(l, batch(1, 10, w.now), 1)
	q.start(l)
	if size := len(q.writes[1].Bytes); size != vfs.Block {
		t.Errorf("the second write has %d bytes", size)
	}
	w.mustAppend(l, batch(1, 10, w.now), 1)
	if new(started).start(w, l) {
		t.Error("a third write has started")
	}
}

// Without O_DIRECT one write could take the error of the other.
func TestAFileInThePageCacheGetsOneWrite(t *testing.T) {
	mem := vfs.NewMem()
	mem.SetHook(func(op, _ string) error {
		if op == "direct" {
			return vfs.ErrNotSupported
		}
		return nil
	})
	w := overlapWorld(t, mem)
	a, b := w.durableLog("a", 10), w.durableLog("b", 10)
	new(started).mustStart(w, a)
	if new(started).start(w, b) {
		t.Error("a second write has started")
	}
}

// A flush that fails may have dropped the data of the write before it, too.
func TestAFailedSecondWriteRefusesTheFirst(t *testing.T) {
	w := overlapWorld(t, vfs.NewMem())
	a, b := w.durableLog("a", 10), w.durableLog("b", 10)
	q := &twoWrites{w: w, outcomes: [2]outcome{writeWhole, writeWhole}, order: []int{0}}
	first, second := q.start(a), q.start(b)
	q.writes[1].Ended(syscall.EIO)
	q.endOne()
	if *first || *second || w.d.Err() == nil {
		t.Errorf("acknowledged %v and %v: %v", *first, *second, w.d.Err())
	}
}

// With two writes in flight, damage is reported up to the third write from the end.
func TestDamageBeforeTwoWritesIsReported(t *testing.T) {
	w := overlapWorld(t, vfs.NewMem())
	l := w.durableLog("t", 10)
	w.flush(l)
	const writes = 4
	var commits [writes]started
	for i := range commits {
		w.mustAppend(l, batch(1, 30, w.now), 1)
		commits[i].mustStart(w, l)
		if i > 0 {
			commits[i-1].queue.Hurry()
		}
	}
	w.pump()
	end := w.d.journal.Usage().Used
	for damaged := range writes {
		next := newWorld(t, w.mem().CrashClone(rand.New(rand.NewPCG(1, 2)), 0), w.path)
		file, err := next.fs.OpenFile(join(w.path, journal.Name(1)), 2, 0)
		must(t, err)
		_, err = file.WriteAt([]byte{1, 2, 3}, end-int64(writes-damaged)*vfs.Block+100)
		must(t, err)
		next.open()
		must(t, next.ready(next.d.Log("t", testID, 0, Config{Durable: true})))
		if next.d.TailLost() != (damaged < writes-2) {
			t.Errorf("write %d of %d is damaged: tail lost: %v", damaged, writes, next.d.TailLost())
		}
	}
}
