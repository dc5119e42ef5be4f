package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

var errCrashed = errors.New("the power is off")

// history is the record of all operations on a log. A start after a crash must find a matching
// state.
type history struct {
	batches  []record.Batch // batches with offsets and epochs, in order
	start    int64          // LogStart that was durably moved
	maybe    int64          // the same, if the result of the call is unknown
	promised int64          // everything below was flushed
	cut      bool           // a truncation was running, so records from cutTo on may be missing
	cutTo    int64
	cuts     int             // truncations that have begun
	next     map[int64]int32 // next sequence by producer
	epoch    int32           // the newest leader epoch, which never decreases
	// oneBatch means that only the last batch of each producer is recognised, because Kafka's
	// snapshot has no more.
	oneBatch bool
	// direct makes most appends await their flush, so that they may bypass the page cache. The
	// records from inFile on may then be lost by a killed process.
	direct bool
	inFile int64
}

func (h *history) end() int64 {
	if len(h.batches) == 0 {
		return 0
	}
	return h.batches[len(h.batches)-1].NextOffset()
}

// live applies pseudo-random operations to the log until the file system stops, and keeps the
// history.
func (h *history) live(w *world, l *Log, r *rand.Rand, steps int) {
	h.epoch = max(h.epoch, 1)
	for range steps {
		w.timing.step()
		w.submitter.step([]*Log{l}, []*history{h})
		switch k := r.IntN(20); {
		case k < 11:
			if r.IntN(8) == 0 {
				h.epoch++
			}
			b := h.someBatch(r, w.now)
			var a Appended
			checks := Checks{AwaitsFlush: h.direct && r.IntN(12) > 0}
			err := w.eventually(func() (err error) {
				a, err = l.AppendChecked(b, h.epoch, w.now, checks)
				return err
			})
			if err != nil || a.Duplicate {
				if a.Duplicate {
					continue
				}
				return
			}
			if pid := b.ProducerID(); pid >= 0 && !b.Control() {
				h.next[pid] = record.AddSequence(b.LastSequence(), 1)
			}
			h.batches = append(h.batches, b)
			h.inFile = max(h.inFile, l.WrittenTo())
			if !checks.AwaitsFlush {
				h.inFile = h.end()
			}
			if h.direct && r.IntN(2) == 0 {
				w.pump()
			}
			if h.direct && r.IntN(2) == 0 { // the journal takes the batch from its buffer
				to, err := w.flushAsBroker(l)
				if err != nil {
					return
				}
				h.promised = max(h.promised, to)
			}
		case k < 14:
			// Topics with the durability fsync use the journal most of the time.
			sync := l.Flush
			if r.IntN(4) > 0 {
				sync = func() (int64, error) { return w.flushAsBroker(l) }
			}
			to, err := sync()
			if err != nil {
				return
			}
			h.promised = max(h.promised, to)
			if r.IntN(2) == 0 {
				w.pump()
			}
		case k == 14:
			if l.Roll() != nil {
				return
			}
		case k == 15:
			w.now += 1000
			l.NoteHighWatermark(h.promised)
			if w.d.Tick(w.now) != nil {
				return
			}
			w.pump()
		case k == 16:
			l.Idle(w.now, 0)
			w.pump()
			if w.d.Err() != nil {
				return
			}
			h.promised = max(h.promised, l.FlushedTo())
		case k == 17:
			if h.promised > 0 {
				to := r.Int64N(h.promised + 1)
				h.maybe = max(h.maybe, to)
				if l.DeleteBefore(to) != nil {
					return
				}
				h.start = max(h.start, to)
			}
		case k == 18:
			visible := h.promised
			if r.IntN(2) == 0 {
				// Without fsync, records are visible before they are flushed, and retention may
				// delete them before.
				visible = h.end()
			}
			h.maybe = max(h.maybe, visible)
			if _, err := l.Retain(w.now, visible); err != nil {
				return
			}
			w.pump()
			// After a power failure, records that retention had deleted may return, and be deleted
			// again.
			h.maybe = max(h.maybe, l.LogStart())
		default:
			if h.end() > l.LogStart() {
				h.cut, h.cutTo = true, l.LogStart()+r.Int64N(h.end()-l.LogStart()+1)
				for len(h.batches) > 0 && h.batches[len(h.batches)-1].NextOffset() > h.cutTo && h.batches[len(h.batches)-1].BaseOffset() < h.cutTo {
					h.cutTo = h.batches[len(h.batches)-1].BaseOffset()
				}
				i := len(h.batches)
				for i > 0 && h.batches[i-1].NextOffset() > h.cutTo {
					i--
				}
				if i > 0 {
					h.cutTo = min(h.cutTo, h.batches[i-1].NextOffset())
				} else {
					h.cutTo = min(h.cutTo, h.batches[0].BaseOffset())
				}
				h.cuts++
				h.promised = min(h.promised, h.cutTo)
				h.start = min(h.start, h.cutTo)
				h.inFile = min(h.inFile, h.cutTo)
				if l.TruncateTo(h.cutTo) != nil {
					return
				}
				h.batches = h.batches[:i]
				h.cut = false
				h.recount()
			}
		}
	}
}

// recount removes the sequences of truncated batches.
func (h *history) recount() {
	h.next = map[int64]int32{}
	for _, b := range h.batches {
		if b.ProducerID() >= 0 && !b.Control() {
			h.next[b.ProducerID()] = record.AddSequence(b.LastSequence(), 1)
		}
	}
}

func (h *history) someBatch(r *rand.Rand, now int64) record.Batch {
	n, size := 1+r.IntN(3), r.IntN(80)
	switch r.IntN(4) {
	case 0:
		if h.direct {
			size *= 25 // so that batches cross blocks
		}
		return batch(n, size, now)
	case 1: // a transaction of producer 3 or 4, or its end
		pid := int64(3 + r.IntN(2))
		if r.IntN(3) == 0 {
			return marker(pid, 0, r.IntN(2) == 0, now)
		}
		return transactional(pid, 0, h.next[pid], n, now)
	}
	pid := int64(1 + r.IntN(2))
	return produced(pid, 0, h.next[pid], n, now)
}

// check checks a log after a start. With kept the page cache has survived, so all appended records
// must be there.
func (h *history) check(w *world, l *Log, kept bool) error {
	if err := w.ready(l); err != nil {
		return fmt.Errorf("recovery: %w", err)
	}
	start, end := l.LogStart(), l.LogEnd()
	if start < h.start || start > max(h.start, h.maybe) {
		return fmt.Errorf("log start %d, promised %d, asked for %d", start, h.start, h.maybe)
	}
	least := h.promised
	if kept && !h.cut {
		least = h.end()
		if h.direct {
			least = max(h.promised, h.inFile)
		}
	}
	if end < least || (end > h.end() && len(h.batches) > 0) {
		// An append whose result was lost may be there.
		if end < least || end > h.end()+3 {
			return fmt.Errorf("log end %d, want %d to %d", end, least, h.end())
		}
	}
	got, err := w.read(l, start, end)
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	i := 0
	for i < len(h.batches) && h.batches[i].NextOffset() <= start {
		i++
	}
	at := start
	for j, b := range got {
		if i+j >= len(h.batches) {
			break // the append whose result was lost
		}
		if want := h.batches[i+j]; !bytes.Equal(b, want) {
			return fmt.Errorf("batch %d-%d differs from what was appended at %d-%d", b.BaseOffset(), b.LastOffset(), want.BaseOffset(), want.LastOffset())
		}
		at = b.NextOffset()
	}
	if at < min(end, h.end()) {
		return fmt.Errorf("read ends at %d of %d", at, end)
	}
	return h.checkDerived(w, l, got)
}

// checkDerived compares the epochs, producers and transactions of the log with its batches.
func (h *history) checkDerived(w *world, l *Log, got []record.Batch) error {
	for i, b := range got {
		var epoch int32
		err := w.eventually(func() (err error) { epoch, err = l.EpochAt(b.LastOffset()); return err })
		if err != nil || epoch != b.LeaderEpoch() {
			return fmt.Errorf("epoch at %d is %d (%v), the batch says %d", b.LastOffset(), epoch, err, b.LeaderEpoch())
		}
		if i > 0 && got[i-1].NextOffset() != b.BaseOffset() {
			return fmt.Errorf("%d after %d", b.BaseOffset(), got[i-1].NextOffset())
		}
	}
	// Each of the last five batches of a producer is recognised when it is sent again.
	seen, window := map[int64]int{}, logstate.WindowSize
	if h.oneBatch {
		window = 1
	}
	for i := len(got) - 1; i >= 0; i-- {
		b := got[i]
		if b.ProducerID() < 0 || b.Control() {
			continue
		}
		if seen[b.ProducerID()]++; seen[b.ProducerID()] > window {
			continue
		}
		again := bytes.Clone(b)
		a, err := w.append(l, again, b.LeaderEpoch())
		if err != nil || !a.Duplicate || a.BaseOffset != b.BaseOffset() {
			return fmt.Errorf("batch %d-%d of producer %d sent again: %+v, %v", b.BaseOffset(), b.LastOffset(), b.ProducerID(), a, err)
		}
	}
	return h.checkTxns(w, l, got)
}

// checkTxns computes the transactions from the batches. If a transaction began below the start of
// the log, its first offset is unknown.
func (h *history) checkTxns(w *world, l *Log, got []record.Batch) error {
	open := map[int64]int64{}
	want := map[AbortedTxn]bool{}
	for _, b := range got {
		switch pid := b.ProducerID(); {
		case pid < 0:
		case b.Control():
			m, _ := record.ParseControl(b)
			if first, ok := open[pid]; ok && !m.Commit {
				want[AbortedTxn{pid, first}] = true
			}
			delete(open, pid)
		case b.Transactional():
			if _, ok := open[pid]; !ok {
				open[pid] = b.BaseOffset()
			}
		}
	}
	var list []AbortedTxn
	err := w.eventually(func() (err error) {
		list, err = l.Aborted(nil, l.LogStart(), l.LogEnd())
		return err
	})
	if err != nil {
		return err
	}
	have := map[AbortedTxn]bool{}
	for _, a := range list {
		if have[a] {
			return fmt.Errorf("%+v is listed twice", a)
		}
		have[a] = true
	}
	if l.LogStart() > 0 {
		return nil
	}
	for a := range want {
		if !have[a] {
			return fmt.Errorf("aborted %+v is not listed: %v", a, list)
		}
	}
	if len(have) != len(want) {
		return fmt.Errorf("aborted %v, want %v", list, want)
	}
	stable := l.LogEnd()
	for _, first := range open {
		stable = min(stable, first)
	}
	if got := l.LastStable(l.LogEnd()); got != stable {
		return fmt.Errorf("last stable %d, want %d", got, stable)
	}
	return nil
}

// The power fails at each operation on the file system. Any part of the unsynced data and names may
// reach the disk. All flushed records are there, no other records appear, and the derived state
// matches the batches.
func TestCrashAtEveryOperation(t *testing.T) { crashAtEveryOperation(t, variant{}) }

// The same holds while appends change between direct writes and the page cache. A killed process
// loses only batches that await their flush, even if the topic has left the mode fsync meanwhile.
func TestCrashAtEveryDirectOperation(t *testing.T) { crashAtEveryOperation(t, variant{direct: true}) }

// The same holds while submitted writes to the journal run beside all other operations.
func TestCrashAtEveryOperationWithSubmits(t *testing.T) {
	effort.Costly(t)
	crashAtEveryOperation(t, variant{direct: true, submits: new(submitCounts)})
}

func crashAtEveryOperation(t *testing.T, v variant) {
	if *crashOne != "" {
		var seed uint64
		var op, keep int
		var kept bool
		if _, err := fmt.Sscanf(*crashOne, "%d,%d,%d,%t", &seed, &op, &keep, &kept); err != nil {
			t.Fatal(err)
		}
		t.Fatal("this one crash:", crashOnce(t, seed, op, v).restart(keep, kept))
	}
	every := v.stride(29, 2, 2)
	var states, onlyInJournal atomic.Int64
	seeds := sized(1, v.quickSeeds(), 4)
	if v.direct { // odd seeds simulate a network volume, on which a history may have no direct write
		seeds = max(seeds, 2)
	}
	forSeeds(t, cmp.Or(*crashSeeds, seeds), func(seed uint64) error {
		for op := 0; ; op += every {
			c := crashOnce(t, seed, op, v)
			if c.onlyInJournal {
				onlyInJournal.Add(1)
			}
			for mode, keep := range []int{0, 30, 70, 100, 100} {
				kept := mode == 4 // the process was killed, and the operating system still runs
				if err := c.restart(keep, kept); err != nil {
					return fmt.Errorf("-crash.one=%d,%d,%d,%v: %w", seed, op, keep, kept, err)
				}
				states.Add(1)
			}
			if c.ended {
				return nil
			}
		}
	})
	t.Logf("%d crashes; in %d runs only the journal had durable batches", states.Load(), onlyInJournal.Load())
	v.submits.check(t)
	if v.direct && directRuns.Load() == 0 {
		t.Error("no run has written directly")
	}
	// Most flushes of an overloaded disk bypass the journal. The histories of the short level may
	// lack the case with another seed.
	expected := v.direct && v.overload == nil && (!testing.Short() || firstSeed(t, 1) == 0)
	if expected && onlyInJournal.Load() == 0 {
		t.Error("no crash came while only the journal had durable batches")
	}
}

// newSmallCache returns a cache with which the first batch that awaits its flush starts the use of the
// write buffers.
func newSmallCache(bufferBytes int64) *Cache {
	return segment.NewCache(segment.CacheOptions{Bytes: 1 << 20, BufferBytes: bufferBytes, BatchBytes: 1, StreamBytes: 1, CrowdLogs: 1})
}

// directRuns counts the complete runs of crashOnce with a direct write.
var directRuns atomic.Int64

// crashed is a run that has stopped at an operation of the file system.
type crashed struct {
	ended         bool // the run was complete before that operation
	onlyInJournal bool // a segment file lacks durable batches
	// restart starts and checks a copy of the files, with keep percent of the unsynced data. With kept
	// the operating system still runs.
	restart func(keep int, kept bool) error
}

// crashOnce runs until operation op fails, and all later ones with it.
func crashOnce(t *testing.T, seed uint64, op int, v variant) crashed {
	w, direct := memWorld(t), v.direct
	w.submitter = v.newSubmitter(w, seed)
	w.timing = v.newTiming(w, seed)
	fs := w.mem()
	n := 0
	fs.SetHook(func(kind, name string) error {
		if kind == "read" || kind == "stat" || kind == "readdir" {
			return nil
		}
		if n++; *crashOne != "" && n > op-40 && n < op+3 {
			t.Log(n, kind, name)
		}
		if n > op {
			return errCrashed
		}
		return nil
	})
	config := Config{SegmentBytes: 700, IndexInterval: 100, RetentionBytes: 1500, Durable: seed%2 == 0, Alone: true}
	h, options := &history{next: map[int64]int32{}, direct: direct}, w.options()
	if direct {
		config.SegmentBytes = 10_000
		config.RetentionBytes = 20_000
		config.Durable = true
		options.Cache = newSmallCache(64 << 10)
		defer options.Cache.Close()
	}
	onlyInJournal := false
	if d, err := OpenDir(options); err == nil {
		w.d = d
		l := d.Log("t", testID, 0, config)
		if direct { // most histories are too short to make a journal file
			d.journal.Grow()
			w.pump()
		}
		h.live(w, l, rand.New(rand.NewPCG(seed, 77)), 40)
		if n > op {
			fs.SetHook(nil)
			onlyInJournal = w.onlyInJournal(l)
		}
		if direct && n <= op && options.Cache.Stats().Direct > 0 {
			directRuns.Add(1)
		}
		if n <= op && seed >= 2 {
			if d.Close(true) == nil {
				h.promised = h.end()
			}
			w.pump()
		}
	}
	w.jobs = nil
	fs.SetHook(nil)
	if direct {
		config.Durable = op%3 > 0
	}
	return crashed{n <= op, onlyInJournal, func(keep int, kept bool) error {
		return startAgain(t, w.crashClone(rand.New(rand.NewPCG(seed, uint64(op))), keep), config, h, kept)
	}}
}

// startAgain opens the remaining files after a crash and checks them against the history. Then it
// appends, stops cleanly, and checks again.
func startAgain(t *testing.T, left *vfs.Mem, config Config, h *history, kept bool) error {
	w := newWorld(t, left, "/data")
	if *crashOne != "" {
		w.log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	w.now = 2_000_000
	if !kept {
		w.boot = "boot-2"
	}
	for again := range 2 { // the second time after a clean stop
		d, err := OpenDir(w.options())
		if err != nil {
			return fmt.Errorf("open %d: %w", again, err)
		}
		w.d = d
		l := d.Log("t", testID, 0, config)
		if err := h.check(w, l, kept); err != nil {
			return fmt.Errorf("start %d (%v): %w", again, d.how, err)
		}
		if again == 0 {
			b := batch(1, 10, w.now)
			if _, err := w.append(l, b, 1000); err != nil {
				return fmt.Errorf("append after recovery: %w", err)
			}
			if _, err := l.Flush(); err != nil {
				return fmt.Errorf("flush after recovery: %w", err)
			}
			list, err := w.read(l, 0+l.LogStart(), l.LogEnd())
			if err != nil {
				return err
			}
			for i := range list {
				list[i] = bytes.Clone(list[i])
			}
			h = &history{batches: list, start: l.LogStart(), promised: l.LogEnd()}
		}
		if err := d.Close(true); err != nil {
			return fmt.Errorf("close: %w", err)
		}
		w.pump()
		if again == 0 && !exists(w, cleanName) {
			return errors.New("no marker after a clean stop")
		}
	}
	return nil
}

func exists(w *world, name string) bool {
	_, err := w.fs.Stat(join(w.path, name))
	return err == nil
}

// The last segment is cut at each byte above the mark in the table. Exactly the whole batches stay,
// the rest is kept in a file, and the log continues.
func TestLastSegmentCutAtEveryByte(t *testing.T) {
	skipIfShort(t)
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{IndexInterval: 1, SegmentBytes: 4096})
	w.mustAppend(l, batch(1, 20, w.now), 1)
	w.flush(l)
	var ends []int64
	for i := range 4 {
		w.mustAppend(l, produced(1, 0, int32(2*i), 2, w.now), int32(2+i))
		ends = append(ends, l.Size())
	}
	durable := ends[0] - (ends[1] - ends[0])
	w.jobs = nil
	whole := w.mem().CrashClone(rand.New(rand.NewPCG(1, 1)), 100)
	for size := durable; size <= ends[3]; size++ {
		w := newWorld(t, whole.CrashClone(rand.New(rand.NewPCG(1, 1)), 100), "/data")
		w.boot = "boot-2"
		name := join(w.path, "t-0", offsetName(0, logSuffix))
		b, err := readFile(w.fs, name)
		if err != nil {
			t.Fatal(err)
		}
		if err := writeFile(w.fs, name, b[:size]); err != nil {
			t.Fatal(err)
		}
		w.open()
		l := w.d.Log("t", testID, 0, Config{IndexInterval: 1, SegmentBytes: 4096})
		if err := w.ready(l); err != nil {
			t.Fatalf("cut at %d: %v", size, err)
		}
		left := 0
		for left < len(ends) && ends[left] <= size {
			left++
		}
		if want := int64(1 + 2*left); l.LogEnd() != want {
			t.Fatalf("cut at %d: log end %d, want %d", size, l.LogEnd(), want)
		}
		position := durable
		if left > 0 {
			position = ends[left-1]
		}
		kept := join(w.path, "t-0", fmt.Sprintf("%020d.%d.torn", 0, position))
		if want := b[position:size]; len(bytes.TrimRight(want, "\x00")) > 0 {
			if aside, err := readFile(w.fs, kept); err != nil || !bytes.Equal(want, aside) {
				t.Fatalf("cut at %d: %d bytes kept aside of %d, %v", size, len(aside), size-position, err)
			}
		}
		a := w.mustAppend(l, produced(1, 0, int32(2*left), 2, w.now), 9)
		if epoch, err := l.EpochAt(a.BaseOffset); epoch != 9 || err != nil || a.Duplicate {
			t.Fatalf("cut at %d: %+v, epoch %d, %v", size, a, epoch, err)
		}
		w.close()
	}
}
