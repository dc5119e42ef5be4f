package engine

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
)

// A roll copies the producers while note still writes an older copy to its file. The batches
// between the two copies are missing in that file, so a recovery must replay them.
func TestRollBesideANoteLosesNoProducers(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, produced(1, 0, 0, 1, w.now), 0)
	o := l.mu.o

	l.slot.mu.Lock() // note, up to its copy of the producers
	l.mu.Lock()
	at := l.offsets.logEnd.Load()
	list, segments := o.producerFiles.captureLocked(&o.producers, at), o.list.newView()
	l.mu.Unlock()
	between := w.mustAppend(l, produced(2, 0, 0, 1, w.now), 0)
	l.work.Lock() // a roll, before it writes any files
	l.mu.Lock()
	o.roller.rolling = true
	l.mu.Unlock()
	if _, err := l.roll(); err != nil {
		t.Fatal(err)
	}
	l.work.Unlock()
	if err := o.producerFiles.save(at, list, segments, true); err != nil {
		t.Fatal(err)
	}
	l.slot.mu.Unlock()

	w.mustAppend(l, batch(1, 10, w.now), 0)
	w.flush(l) // this updates the table
	w.kill()   // before the roll has written any files
	w.open()
	l = w.d.Log("t", testID, 0, Config{})
	if a := w.mustAppend(l, produced(2, 0, 0, 1, w.now), 0); !a.Duplicate || a.BaseOffset != between.BaseOffset {
		t.Errorf("sent again: %+v, it was appended at %d", a, between.BaseOffset)
	}
	w.close()
}

// Retention may delete records that were never flushed. The mark in the table must not rise above
// them before the deletion is durable. After a power failure the files may be there again, and
// their missing end would look like damage.
func TestPowerCutBringsBackDeletedRecordsThatWereNotFlushed(t *testing.T) {
	skipIfShort(t)
	for seed := range uint64(20) {
		w := memWorld(t).open()
		config := Config{SegmentBytes: smallSegment, RetentionMs: 1000, OS: true}
		l := w.d.Log("t", testID, 0, config)
		w.mustAppend(l, batch(1, 10, w.now), 0)
		w.flush(l) // makes the name of the folder durable
		for range 20 {
			w.mustAppend(l, batch(5, 100, w.now), 0)
		}
		w.now += 2000
		if n, err := l.Retain(w.now, l.LogEnd()); n != 1 || err != nil {
			t.Fatal(n, err)
		}
		if err := w.d.Tick(w.now); err != nil { // makes the table durable
			t.Fatal(err)
		}
		w.jobs = nil
		w = newWorld(t, w.mem().CrashClone(rand.New(rand.NewPCG(seed, 3)), int(seed%4)*25), "/data")
		w.boot = "boot-2"
		w.open()
		l = w.d.Log("t", testID, 0, config)
		if err := w.ready(l); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		w.close()
	}
}

// If a folder was removed by hand while the broker was stopped, its marks do not apply to new
// records.
func TestFolderRemovedByHand(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	for range 9 {
		w.mustAppend(l, batch(1, 10, w.now), 0)
	}
	w.close()
	if err := w.fs.RemoveAll(join(w.path, "t-0")); err != nil {
		t.Fatal(err)
	}
	w.open()
	l = w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, batch(1, 10, w.now), 0)
	w.flush(l)
	w.kill()
	w.open()
	l = w.d.Log("t", testID, 0, Config{})
	if err := w.ready(l); err != nil || l.LogEnd() != 1 {
		t.Errorf("log end %d, %v", l.LogEnd(), err)
	}
	w.close()
}

// If the old marks cannot be removed durably, no append is acknowledged, because the marks could
// hide its records after a power failure.
func TestFolderRemovedByHandAndTheTableFails(t *testing.T) {
	w := memWorld(t).open()
	w.mustAppend(w.d.Log("t", testID, 0, Config{}), batch(1, 10, w.now), 0)
	w.close()
	if err := w.fs.RemoveAll(join(w.path, "t-0")); err != nil {
		t.Fatal(err)
	}
	w.open()
	w.mem().SetHook(func(op, name string) error {
		if op == "write" && strings.HasSuffix(name, tableName) {
			return syscall.EIO
		}
		return nil
	})
	if err := w.ready(w.d.Log("t", testID, 0, Config{})); !errors.Is(err, ErrOffline) {
		t.Errorf("the log opens with %v", err)
	}
	w.mem().SetHook(nil)
	w.kill()
}

// A log without its first segments keeps its start, and it reports the missing records. Records
// that retention has deleted are not reported, even if the table did not get the new start before a
// power failure.
func TestFirstSegmentsRemovedByHand(t *testing.T) {
	for _, c := range []struct {
		name           string
		stop           func(w *world)
		retained, told bool
	}{
		{"stopped", (*world).close, false, true},
		{"killed", (*world).kill, false, true},
		{"power cut", func(w *world) { w.kill(); w.boot = "boot-2" }, false, true},
		{"stopped, retention", (*world).close, true, false},
		{"killed, retention", (*world).kill, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var said strings.Builder
			w := memWorld(t)
			w.log = slog.New(slog.NewTextHandler(&said, nil))
			l := w.open().d.Log("t", testID, 0, Config{SegmentBytes: 2000, RetentionBytes: 2000})
			for range 6 {
				w.mustAppend(l, batch(1, 900, w.now), 0)
			}
			end := w.flush(l)
			if c.retained {
				if n, err := l.Retain(w.now, end); n != 1 || err != nil {
					t.Fatalf("%d segments deleted: %v", n, err)
				}
			}
			c.stop(w)
			if !c.retained {
				if err := w.fs.Remove(join(w.path, "t-0", offsetName(0, logSuffix))); err != nil {
					t.Fatal(err)
				}
			}
			l = w.open().d.Log("t", testID, 0, Config{})
			w.mustAppend(l, batch(1, 10, w.now), 0)
			if told := strings.Contains(said.String(), "topic=t partition=0 from=0 to=1"); told != c.told || l.Damaged() != c.told || (l.LogStart() == 2) != c.retained {
				t.Errorf("damaged %v, the log starts at %d, and the broker says\n%s", l.Damaged(), l.LogStart(), said.String())
			}
			w.close()
		})
	}
}

// A log without its folder starts again, empty. A folder that has lost its segments is damaged, and
// nothing is written to it.
func TestSegmentsRemovedByHand(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, batch(1, 10, w.now), 0)
	w.flush(l)
	w.kill()
	if err := w.fs.Remove(join(w.path, "t-0", offsetName(0, logSuffix))); err != nil {
		t.Fatal(err)
	}
	w.open()
	if err := w.ready(w.d.Log("t", testID, 0, Config{})); !errors.Is(err, errGone) {
		t.Errorf("the log opens with %v", err)
	}
	w.close()
}

// The segments after an incomplete one are kept whole, because they may contain valid records.
func TestSegmentsAfterATornOneAreKept(t *testing.T) {
	w := memWorld(t).open()
	config := Config{SegmentBytes: 400 << 10}
	l := w.d.Log("t", testID, 0, config)
	w.mustAppend(l, batch(1, 10, w.now), 0)
	w.flush(l)
	for range 6 {
		w.mustAppend(l, batch(1, 390<<10, w.now), 0)
		l.work.Lock() // rolls without the flush that follows
		l.mu.o.roller.rolling = true
		_, err := l.roll()
		l.work.Unlock()
		if err != nil {
			t.Fatal(err)
		}
	}
	w.jobs = nil
	w = newWorld(t, w.mem().CrashClone(rand.New(rand.NewPCG(1, 1)), 100), "/data")
	w.boot = "boot-2"
	tornAt := offsetName(0, logSuffix)
	b, err := readFile(w.fs, join(w.path, "t-0", tornAt))
	if err != nil {
		t.Fatal(err)
	}
	b[200<<10] ^= 1
	if err := writeFile(w.fs, join(w.path, "t-0", tornAt), b); err != nil {
		t.Fatal(err)
	}
	w.open()
	l = w.d.Log("t", testID, 0, config)
	if err := w.ready(l); err != nil {
		t.Fatal(err)
	}
	entries, err := w.fs.ReadDir(join(w.path, "t-0"))
	if err != nil {
		t.Fatal(err)
	}
	kept := map[string]int64{}
	var total int64
	for _, e := range entries {
		i, _ := e.Info()
		if strings.HasSuffix(e.Name(), ".log.torn") {
			kept[e.Name()] = i.Size()
			total += i.Size()
		}
	}
	if len(kept) != 6 || total < 6*(390<<10) {
		t.Errorf("%d bytes kept aside: %v", total, kept)
	}
	w.close()
}

// If a power failure has emptied partition.metadata, the table still knows that the folder belongs
// to an earlier topic with the same name.
func TestFolderOfAnotherTopicWithoutItsName(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, batch(3, 10, w.now), 0)
	w.flush(l)
	w.kill()
	if err := writeFile(w.fs, join(w.path, "t-0", partitionName), nil); err != nil {
		t.Fatal(err)
	}
	w.open()
	other := testID
	other[15]++
	l = w.d.Log("t", other, 0, Config{})
	if a := w.mustAppend(l, batch(1, 10, w.now), 0); a.BaseOffset != 0 {
		t.Errorf("appended at %d, after the records of another topic", a.BaseOffset)
	}
	w.close()
}

// While a log is truncated, readers of the last stable offset still see an open transaction as
// open.
func TestOpenTransactionStaysUnstableDuringTruncation(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, batch(1, 10, w.now), 0)
	first := w.mustAppend(l, transactional(1, 0, 0, 1, w.now), 0).BaseOffset
	for range 5 {
		w.mustAppend(l, batch(1, 10, w.now), 0)
	}
	asked := 0
	w.mem().SetHook(func(op, name string) error {
		if l.mu.TryLock() { // not while note itself holds the lock
			l.mu.Unlock()
			asked++
			if got := l.LastStable(4); got != first {
				t.Errorf("at %s %s: last stable offset %d, the transaction began at %d", op, name, got, first)
			}
		}
		return nil
	})
	if err := l.TruncateTo(4); err != nil {
		t.Fatal(err)
	}
	w.mem().SetHook(nil)
	if asked == 0 || l.LogEnd() != 4 {
		t.Errorf("asked %d times, log end %d", asked, l.LogEnd())
	}
	w.close()
}

// Concurrent callers of a table sync share one sync and its error. After a failed sync the written
// records may be lost, although the table is no longer marked as dirty.
func TestSyncOfTheTableIsSharedNotSkipped(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, batch(1, 10, w.now), 0)
	w.flush(l)
	entered, release := make(chan struct{}), make(chan struct{})
	w.mem().SetHook(func(op, name string) error {
		if op != "sync" || !strings.HasSuffix(name, tableName) {
			return nil
		}
		close(entered)
		<-release
		return syscall.EIO
	})
	first, second := make(chan error), make(chan error)
	go func() { first <- w.d.table.Sync() }()
	<-entered
	go func() { second <- w.d.table.Sync() }()
	close(release)
	if err := <-first; !errors.Is(err, syscall.EIO) {
		t.Error("first:", err)
	}
	if err := <-second; !errors.Is(err, syscall.EIO) {
		t.Error("second:", err)
	}
	w.mem().SetHook(nil)
	w.kill()
}

// If the next batch does not fit into the rest of a response, the read must not continue with a
// smaller one from the next segment.
func TestReadSkipsNothing(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, batch(1, 1000, 1), 1)
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	w.pump()
	w.mustAppend(l, batch(1, 10, 1), 1)
	s, err := l.Read(0, l.LogEnd(), 300, false, true)
	if err != nil || s.Length != 0 {
		t.Errorf("%d bytes, %v", s.Length, err)
	}
	s.Release()
	w.close()
}

// After a deletion in an open transaction, the last stable offset is the start of the log, and not
// below it.
func TestLastStableIsNotBelowTheStart(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, batch(2, 10, 1), 1)
	w.mustAppend(l, transactional(7, 0, 0, 2, 1), 1)
	w.mustAppend(l, batch(4, 10, 1), 1)
	for _, c := range []struct{ before, stable int64 }{{1, 2}, {6, 6}, {8, 8}} {
		if err := l.DeleteBefore(c.before); err != nil {
			t.Fatal(err)
		}
		if stable := l.LastStable(8); stable != c.stable {
			t.Errorf("the log begins at %d, the last stable offset is %d", c.before, stable)
		}
	}
	w.mustAppend(l, marker(7, 0, false, 1), 1)
	if stable := l.LastStable(9); stable != 9 {
		t.Errorf("after the end of the transaction the last stable offset is %d", stable)
	}
	w.close()
}

// A larger segment.bytes is used from the next segment on, even if that one was prepared before.
func TestRaisedSegmentBytes(t *testing.T) {
	w := memWorld(t).open()
	config := Config{SegmentBytes: 300}
	l := w.d.Log("t", testID, 0, config)
	w.mustAppend(l, batch(1, 100, 1), 1)
	if l.mu.beginJob(jobSpare) {
		l.spareJob()
	}
	config.SegmentBytes = 10_000
	l.SetConfig(config)
	if _, err := w.append(l, batch(1, 1000, 1), 1); err != nil {
		t.Errorf("a batch that fits the new size: %v", err)
	}
	w.close()
}

// The files of deleted segments are removed a minute later. A stop within that minute removes them
// at once, because the next process may never open this log.
func TestDeletedSegmentsGoWithAStop(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{RetentionMs: 1000})
	w.mustAppend(l, batch(1, 1000, w.now), 0)
	if deleted, err := l.Retain(w.now+2000, 1); err != nil || deleted != 1 {
		t.Fatalf("%d segments deleted: %v", deleted, err)
	}
	w.close()
	for _, name := range filesOf(t, w.mem(), "/data/t-0") {
		if strings.HasSuffix(name, deletedSuffix) {
			t.Error(name)
		}
	}
}

// A power cut may keep records that were appended after a cut and never synced. A producer file from
// before the cut must not return beside them.
func TestProducerFilesOfCutRecordsStayDeleted(t *testing.T) {
	for name, cut := range map[string]func(*Log, int64) error{"truncate": (*Log).TruncateTo, "reset": (*Log).ResetTo} {
		w := memWorld(t).open()
		l := w.d.Log("t", testID, 0, Config{})
		for sequence := range int32(3) {
			w.mustAppend(l, produced(1, 0, sequence, 1, w.now), 0)
		}
		w.close()
		l = w.open().d.Log("t", testID, 0, Config{})
		file := l.files.path(offsetName(3, producersSuffix))
		if _, err := w.mem().CrashClone(rand.New(rand.NewPCG(1, 1)), 0).Stat(file); err != nil {
			t.Fatal(err)
		}
		must(t, cut(l, 1))
		if _, err := w.mem().CrashClone(rand.New(rand.NewPCG(1, 1)), 0).Stat(file); err == nil {
			t.Errorf("%s: a power cut brings %s back", name, file)
		}
		w.close()
	}
}

// Kafka's snapshot has only the last batch of each producer. A truncation must not find it without
// our file of the same offset, also after newer files were written.
func TestATruncationToAnOldSnapshotKeepsAllBatches(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{})
	w.mustAppend(l, produced(1, 0, 0, 1, w.now), 0)
	w.mustAppend(l, produced(1, 0, 1, 1, w.now), 0)
	w.close() // writes both files for offset 2
	w.open()
	l = w.d.Log("t", testID, 0, Config{})
	for sequence := int32(2); sequence < 5; sequence++ {
		w.mustAppend(l, produced(1, 0, sequence, 1, w.now), 0)
		o, end := l.mu.o, l.LogEnd()
		must(t, o.producerFiles.save(end, o.producerFiles.captureLocked(&o.producers, end), o.list.newView(), true))
	}
	must(t, l.TruncateTo(2))
	if a := w.mustAppend(l, produced(1, 0, 0, 1, w.now), 0); !a.Duplicate || a.BaseOffset != 0 {
		t.Errorf("the first batch, sent again: %+v", a)
	}
	w.close()
}
