package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/wire/record"
)

// compacting is a compacted log and its history. After a crash the log may be cleaned, not cleaned,
// or cleaned in part. In each case a reader that builds a table must get the same table as from all
// appended batches.
type compacting struct {
	batches   []record.Batch // batches with offsets and epochs, in order
	promised  int64
	next      map[int64]int32
	cleanings int
}

func (h *compacting) end() int64 {
	if len(h.batches) == 0 {
		return 0
	}
	return h.batches[len(h.batches)-1].NextOffset()
}

func (h *compacting) someBatch(r *rand.Rand, now int64) record.Batch {
	o := record.BuildOptions{Codec: record.Codec(r.IntN(2) * 3)}
	if r.IntN(2) == 0 {
		pid := r.Int64N(3)
		o.Idempotent = true
		o.ProducerID = pid
		o.BaseSequence = h.next[pid]
	}
	w := builders.Get().(*record.Builder)
	defer builders.Put(w)
	w.Reset(o)
	for range 1 + r.IntN(3) {
		value := fmt.Appendf(nil, "%d", r.Uint64())
		if r.IntN(3) == 0 {
			value = nil
		}
		w.Add(now, fmt.Appendf(nil, "key-%d", r.IntN(6)), value)
	}
	_, b, err := w.Build(nil)
	if err != nil {
		panic(err)
	}
	return b
}

// live appends, rolls, flushes and compacts until the file system stops.
func (h *compacting) live(w *world, l *Log, r *rand.Rand, steps int) {
	c := NewCleaner(CleanerOptions{IOBytes: 200, KeyBytes: int64(keySlotSize * (2 + r.IntN(30)))})
	for range steps {
		w.now += r.Int64N(100)
		switch k := r.IntN(20); {
		case k < 10:
			b := h.someBatch(r, w.now)
			if _, err := w.append(l, b, 1); err != nil {
				return
			}
			if b.ProducerID() >= 0 {
				h.next[b.ProducerID()] = record.AddSequence(b.LastSequence(), 1)
			}
			h.batches = append(h.batches, b)
		case k < 12:
			to, err := l.Flush()
			if err != nil {
				return
			}
			h.promised = max(h.promised, to)
		case k < 14:
			if l.Roll() != nil {
				return
			}
			h.promised = max(h.promised, l.FlushedTo())
		case k == 14:
			if w.d.Tick(w.now) != nil {
				return
			}
			w.pump()
		case k == 15:
			l.Idle(w.now, 0)
			w.pump()
		default:
			done, err := c.Clean(l, w.now, h.end())
			if err != nil {
				return
			}
			h.cleanings += done.Left
		}
		if w.d.Err() != nil {
			return
		}
	}
}

// readAsTable returns the last value of each key.
func readAsTable(list []record.Batch) map[string]string {
	m := map[string]string{}
	for _, b := range list {
		for _, r := range readKept(b) {
			m[r.key] = r.value
			if r.value == "-" {
				delete(m, r.key)
			}
		}
	}
	return m
}

func (h *compacting) check(w *world, l *Log, kept bool) error {
	if err := w.ready(l); err != nil {
		return fmt.Errorf("recovery: %w", err)
	}
	end, least := l.LogEnd(), h.promised
	if kept {
		least = h.end()
	}
	if end < least || end > h.end()+3 {
		return fmt.Errorf("log end %d, want %d to %d", end, least, h.end())
	}
	got, err := w.read(l, l.LogStart(), end)
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	appended := h.batches
	for len(appended) > 0 && appended[len(appended)-1].BaseOffset() >= end {
		appended = appended[:len(appended)-1]
	}
	if n := len(got); n > 0 && got[n-1].BaseOffset() >= h.end() {
		got = got[:n-1] // an append whose result was lost
	}
	known := map[onceAppended]bool{}
	for _, b := range appended {
		for _, r := range readKept(b) {
			known[onceAppended{r.offset, r.key, r.value}] = true
		}
	}
	at := int64(-1)
	last := map[int64]record.Batch{}
	for _, b := range got {
		if b.BaseOffset() <= at {
			return fmt.Errorf("%d after %d", b.BaseOffset(), at)
		}
		at = b.LastOffset()
		if b.ProducerID() >= 0 {
			last[b.ProducerID()] = b
		}
		for _, r := range readKept(b) {
			if !known[onceAppended{r.offset, r.key, r.value}] {
				return fmt.Errorf("%v was never appended", r)
			}
		}
	}
	if have, want := readAsTable(got), readAsTable(appended); fmt.Sprint(have) != fmt.Sprint(want) {
		return fmt.Errorf("reads as\n%v, want\n%v", have, want)
	}
	newest := map[int64]record.Batch{}
	for _, b := range appended {
		if b.ProducerID() >= 0 {
			newest[b.ProducerID()] = b
		}
	}
	for pid, b := range newest {
		if last[pid] == nil || last[pid].LastSequence() != b.LastSequence() {
			return fmt.Errorf("the last batch of producer %d is gone", pid)
		}
		a, err := w.append(l, bytes.Clone(b), 1)
		if err != nil || !a.Duplicate || a.BaseOffset != b.BaseOffset() {
			return fmt.Errorf("the last batch of producer %d again: %+v, %v", pid, a, err)
		}
	}
	return nil
}

type onceAppended struct {
	offset     int64
	key, value string
}

// The power fails at each operation on the file system while a log is compacted. Any part of the
// unsynced data may reach the disk. No remaining record is lost, no replaced or deleted record
// returns, and the next compaction works.
func TestCrashDuringCompaction(t *testing.T) {
	skipIfShort(t)
	if *crashOne != "" {
		t.Skip("one crash of the other test is wanted")
	}
	every := cmp.Or(*crashEvery, crashSized(107, 107, 19))
	var mu sync.Mutex
	states, cleanings := 0, 0
	forCrashSeeds(t, 4, func(seed uint64) error {
		for op := int(seed % uint64(every)); ; op += every {
			c, replaced := crashCompaction(t, seed, op, nil)
			for mode, keep := range []int{0, 30, 70, 100, 100} {
				if err := c.restart(keep, mode == 4); err != nil {
					var log bytes.Buffer
					again, _ := crashCompaction(t, seed, op, &log)
					_ = again.restart(keep, mode == 4)
					return fmt.Errorf("seed %d, crash at operation %d, %d %% of the unsynced data kept, same boot %v: %w\n%s", seed, op, keep, mode == 4, err, log.String())
				}
				mu.Lock()
				states, cleanings = states+1, max(cleanings, replaced)
				mu.Unlock()
			}
			if c.ended {
				return nil
			}
		}
	})
	if cleanings < 5 {
		t.Errorf("at most %d segments were replaced", cleanings)
	}
	t.Logf("%d crashes, up to %d segments replaced before one", states, cleanings)
}

// crashCompaction runs until operation op fails, and all later ones with it. It also returns the
// number of segments that were replaced before.
func crashCompaction(t *testing.T, seed uint64, op int, log *bytes.Buffer) (_ crashed, replaced int) {
	w := memWorld(t)
	fs := w.mem()
	n := 0
	fs.SetHook(func(kind, name string) error {
		if kind == "read" || kind == "stat" || kind == "readdir" {
			return nil
		}
		if n++; log != nil && n > op-40 && n < op+3 {
			fmt.Fprintln(log, n, kind, name)
		}
		if n > op {
			return errCrashed
		}
		return nil
	})
	config := Config{SegmentBytes: 500, IndexInterval: 100, Compacted: true, KeepAll: true, DeleteRetentionMs: 100, MinCleanableRatio: -1, Durable: seed%2 == 0}
	h := &compacting{next: map[int64]int32{}}
	if d, err := OpenDir(w.options()); err == nil {
		w.d = d
		h.live(w, d.Log("t", testID, 0, config), rand.New(rand.NewPCG(seed, 78)), 60)
		if n <= op && seed >= 2 {
			if d.Close(true) == nil {
				h.promised = h.end()
			}
			w.pump()
		}
	}
	w.jobs = nil
	fs.SetHook(nil)
	// The buffers of this cleaner hold the whole log and all its keys.
	c := NewCleaner(CleanerOptions{IOBytes: 16 << 10, KeyBytes: 256 * keySlotSize})
	return crashed{n <= op, false, func(keep int, kept bool) error {
		next := newWorld(t, fs.CrashClone(rand.New(rand.NewPCG(seed, uint64(op))), keep), "/data")
		if log != nil {
			next.log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		}
		next.now = w.now
		if !kept {
			next.boot = "boot-2"
		}
		own := *h
		return own.startAgain(next, c, config, kept)
	}}, h.cleanings
}

// startAgain starts three times after a crash. Each time it checks the log, appends, compacts,
// checks again and stops cleanly.
func (h *compacting) startAgain(w *world, c *Cleaner, config Config, kept bool) error {
	for again := range 3 { // all delete horizons have passed before the second cleaning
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
			h.batches = h.batches[:0:0]
			if h.batches, err = w.read(l, 0, l.LogEnd()); err != nil {
				return err
			}
			for i := range h.batches {
				h.batches[i] = bytes.Clone(h.batches[i])
			}
		}
		b := batchOf("key-0", fmt.Sprint("after ", again), w.now)
		if _, err := w.append(l, b, 1); err != nil {
			return err
		}
		h.batches = append(h.batches, b)
		if err := errors.Join(l.Roll(), flushed(l)); err != nil {
			return err
		}
		h.promised = h.end()
		w.now += 1000
		if _, err := c.Clean(l, w.now, h.end()); err != nil {
			return fmt.Errorf("clean %d: %w", again, err)
		}
		w.pump()
		if err := h.check(w, l, kept); err != nil {
			return fmt.Errorf("cleaned %d: %w", again, err)
		}
		if err := d.Close(true); err != nil {
			return fmt.Errorf("close: %w", err)
		}
		w.pump()
	}
	return nil
}

// The power fails in the middle of a swap, and again at each operation of the start that completes
// the swap.
func TestCrashWhileASwapIsFinished(t *testing.T) {
	if *crashOne != "" {
		t.Skip("one crash of the other test is wanted")
	}
	config := Config{SegmentBytes: 500, IndexInterval: 100, Compacted: true, KeepAll: true, DeleteRetentionMs: 100, MinCleanableRatio: -1}
	skipIfShort(t)
	swaps, again := 0, 0
	for seed := uint64(1); swaps < 12; seed++ {
		w := memWorld(t)
		fs := w.mem()
		renamed, stopped := 0, false
		at := 1 + int(seed%8) // number of operations after a log file got the suffix .swap
		fs.SetHook(func(kind, name string) error {
			switch {
			case stopped:
				return errCrashed
			case renamed > 0 && kind != "read" && kind != "stat" && kind != "readdir":
				if renamed++; renamed > at {
					stopped = true
					return errCrashed
				}
			case kind == "rename" && strings.HasSuffix(name, logSuffix+cleanedSuffix):
				renamed = 1
			}
			return nil
		})
		h := &compacting{next: map[int64]int32{}}
		w.open()
		h.live(w, w.d.Log("t", testID, 0, config), rand.New(rand.NewPCG(seed, 79)), 60)
		w.jobs = nil
		fs.SetHook(nil)
		if !stopped {
			continue
		}
		swaps++
		for op := 0; ; op++ {
			middle := fs.CrashClone(rand.New(rand.NewPCG(seed, 1)), []int{0, 50, 100}[seed%3])
			n := 0
			middle.SetHook(func(kind, name string) error {
				if kind == "read" || kind == "stat" || kind == "readdir" {
					return nil
				}
				if n++; n > op {
					return errCrashed
				}
				return nil
			})
			w2 := newWorld(t, middle, "/data")
			w2.boot, w2.now = "boot-2", w.now
			if d, err := OpenDir(w2.options()); err == nil {
				w2.d = d
				_ = w2.ready(d.Log("t", testID, 0, config))
			}
			w2.jobs = nil
			ended := n <= op
			middle.SetHook(nil)
			w3 := newWorld(t, middle.CrashClone(rand.New(rand.NewPCG(seed, uint64(op))), []int{100, 0, 50}[op%3]), "/data")
			w3.boot, w3.now = "boot-3", w.now
			w3.open()
			if err := h.check(w3, w3.d.Log("t", testID, 0, config), false); err != nil {
				t.Fatalf("seed %d, %d operations after the rename, the start crashed at operation %d: %v", seed, at, op, err)
			}
			w3.close()
			again++
			if ended {
				break
			}
		}
	}
	t.Logf("%d swaps, %d starts were interrupted", swaps, again)
}

func flushed(l *Log) error {
	_, err := l.Flush()
	return err
}

func batchOf(key, value string, timestamp int64) record.Batch {
	var w record.Builder
	w.Reset(record.BuildOptions{})
	w.Add(timestamp, []byte(key), []byte(value))
	_, b, err := w.Build(nil)
	if err != nil {
		panic(err)
	}
	return b
}
