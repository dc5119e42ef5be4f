package engine

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// descriptorCounter counts the open log files.
type descriptorCounter struct {
	vfs.FS
	open, most int
}

type countedLogFile struct {
	vfs.File
	counter *descriptorCounter
}

func (c *descriptorCounter) OpenFile(name string, flag int, mode fs.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, mode)
	if err != nil || !strings.HasSuffix(strings.TrimSuffix(name, ".spare"), logSuffix) {
		return f, err
	}
	c.open++
	c.most = max(c.most, c.open)
	return countedLogFile{f, c}, nil
}

func (f countedLogFile) Close() error {
	f.counter.open--
	return f.File.Close()
}

// No background job runs during a walk, as on a node whose workers are busy.
func TestWalksOverManySegmentsKeepFewOpen(t *testing.T) {
	const segments, scarceFrom = 60, 20
	config := Config{SegmentMs: 1, RetentionMs: 1 << 40}
	files := &descriptorCounter{FS: vfs.NewMem()}
	w := newWorld(t, files, "/data").open()
	l := w.d.Log("t", testID, 0, config)
	for i := range int64(segments) {
		w.mustAppend(l, batch(1, 10, 1000+10*i), 1)
	}
	w.flush(l)
	w.close()
	for name, c := range map[string]struct {
		most int // log files
		walk func() error
	}{
		"a seek by time": {4, func() error {
			for range 2 { // the second one knows the timestamps
				if offset, _, _, err := l.OffsetForTime(1000+10*(segments-2), true); err != nil || offset != segments-2 {
					t.Errorf("the seek has found offset %d, %v", offset, err)
				}
			}
			return nil
		}},
		"the largest timestamp": {4, func() error {
			_, _, _, err := l.MaxTimestamp(true)
			return err
		}},
		"the age for compaction": {4, func() error {
			_, err := oldestFirst(l.view.Load().segments)
			return err
		}},
		"a scan": {scarceFrom + 1, func() (err error) {
			for i := int64(0); i < segments && err == nil; i++ {
				err = SegmentsOf(l).Scan(new(segment.Scanner), i, func(record.Batch, []byte) bool { return true })
			}
			return err
		}},
		"a reader that blocks": {scarceFrom + 1, func() error {
			for i := range int64(segments) {
				slice, err := l.Read(i, math.MaxInt64, 100, true, true)
				if err != nil {
					return err
				}
				slice.Release()
			}
			return nil
		}},
	} {
		w.open()
		w.d.o.MayOpenLog = func() bool { return files.open < scarceFrom }
		l = w.d.Log("t", testID, 0, config)
		_, _, err := SegmentsOf(l).find(0)
		must(t, err)
		w.pump()
		files.most = 0
		if err := c.walk(); err != nil || files.most > c.most {
			t.Errorf("%s has had %d log files open, want at most %d; %v", name, files.most, c.most, err)
		}
		w.close()
	}
}

func TestRollsBetweenTwoTicksKeepFewSegmentsOpen(t *testing.T) {
	const segments, scarceFrom = 60, 20
	files := &descriptorCounter{FS: vfs.NewMem()}
	w := newWorld(t, files, "/data").open()
	w.d.o.MayOpenLog = func() bool { return files.open < scarceFrom }
	l := w.d.Log("t", testID, 0, Config{SegmentMs: 1, RetentionMs: 1 << 40})
	for i := range int64(segments) {
		w.mustAppend(l, batch(1, 10, 1000+10*i), 1)
	}
	if files.most > scarceFrom+1 {
		t.Errorf("%d log files were open, want at most %d", files.most, scarceFrom+1)
	}
	w.flush(l)
	w.close()
}

func TestNoSpareIsPreparedWhileDescriptorsAreScarce(t *testing.T) {
	for scarce, want := range map[bool]int{false: 2, true: 1} {
		files := &descriptorCounter{FS: vfs.NewMem()}
		w := newWorld(t, files, "/data").open()
		l := w.d.Log("t", testID, 0, Config{})
		w.mustAppend(l, batch(1, 10, 1000), 1)
		w.d.o.MayOpenLog = func() bool { return !scarce }
		l.spareJob()
		if files.open != want {
			t.Errorf("scarce %t: %d log files are open, want %d", scarce, files.open, want)
		}
		w.close()
	}
}

func TestAnOldSegmentStaysOpenWhileASliceHoldsIt(t *testing.T) {
	w := memWorld(t).open()
	l := nineCommitted(w)
	w.pump()
	slice, err := l.Read(0, math.MaxInt64, 1000, true, true)
	must(t, err)
	first := l.view.Load().segments[0]
	w.d.oldSegments.mappings = func() (used, most int64) { return 1000, 0 }
	w.d.oldSegments.shrink()
	if !first.Opened() {
		t.Error("the segment was closed, so the next reader would open a second copy")
	}
	slice.Release()
	w.d.oldSegments.shrink()
	if first.Opened() {
		t.Error("the segment stays open without a reader")
	}
}

// The kernel's list of the mappings is the measure, because its length is what the limit applies to.
func TestOldSegmentsStayWithinTheirShareOfTheMappings(t *testing.T) {
	const segments, most = 40, 90
	config := Config{SegmentMs: 1, RetentionMs: 1 << 40, IndexInterval: -1}
	w := newWorld(t, vfs.OS, t.TempDir())
	var ofOthers int64
	mapped := func() int64 {
		list, err := os.ReadFile("/proc/self/maps")
		must(t, err)
		return int64(strings.Count(string(list), w.d.Path()+"/t-0/"))
	}
	open := func() *Log {
		w.open().d.oldSegments.mappings = func() (int64, int64) { return mapped() + ofOthers, most }
		return w.d.Log("t", testID, 0, config)
	}
	check := func(who string) {
		t.Helper()
		if n := mapped(); n > most*5/6 { // two thirds, and the segments in use
			t.Fatalf("%s has left %d mappings of %d", who, n, most)
		}
	}
	l := open()
	for i := range int64(2 * segments) {
		w.mustAppend(l, batch(1, 10, 1000+10*(i/2)), 1)
		w.pump()
		check("a writer")
	}
	w.close()
	for name, visit := range map[string]func(i int64) error{
		"a fetch": func(i int64) error {
			return w.eventually(func() error {
				slice, err := l.Read(2*i, math.MaxInt64, 100, true, false)
				if err == segment.ErrCold {
					slice, err = l.Read(2*i, math.MaxInt64, 100, true, true)
				}
				slice.Release()
				return err
			})
		},
		"a seek": func(i int64) error {
			_, _, _, err := l.OffsetForTime(1000+10*i, true)
			return err
		},
		"a scan": func(i int64) error {
			return SegmentsOf(l).Scan(new(segment.Scanner), 2*i, func(record.Batch, []byte) bool { return true })
		},
		"scrubbing": func(i int64) error {
			_, _, err := DamageOf(l).Check(2*i, 1)
			return err
		},
	} {
		ofOthers = 0
		l = open()
		_, _, err := SegmentsOf(l).find(0)
		must(t, err)
		w.pump()
		for i := range int64(segments) {
			must(t, visit(i))
			check(name)
		}
		ofOthers = most
		must(t, w.d.Tick(w.now))
		if n := mapped(); n > mappingsPerSegment {
			t.Errorf("after %s, old segments keep %d mappings although none is free", name, n)
		}
		w.close()
	}
}

// allocatedBy returns the bytes that f allocates, as a measure of its work.
func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// unsyncedDirs leaves out the syncs of directories, whose cost in a vfs.Mem grows with their size.
type unsyncedDirs struct{ vfs.FS }

func (unsyncedDirs) SyncDir(string) error { return nil }

func TestARollAndAStartDoNotGrowFasterThanTheLog(t *testing.T) {
	const few, many = 200, 2000
	const measured = 64
	config := Config{SegmentMs: 1, SegmentBytes: 1024, RetentionMs: 1 << 40}
	w := newWorld(t, unsyncedDirs{vfs.NewMem()}, "/data").open()
	l := w.d.Log("t", testID, 0, config)
	rollTo := func(segments int64) {
		for i := l.LogEnd(); i < segments; i++ {
			w.mustAppend(l, produced(7, 0, int32(i), 1, 1000+10*i), 1)
			w.pump()
		}
	}
	costs := func(segments int64) (rolls, start uint64) {
		rollTo(segments - measured)
		rolls = allocatedBy(func() { rollTo(segments) })
		w.kill()
		start = allocatedBy(func() {
			l = w.open().d.Log("t", testID, 0, config)
			_, _, err := SegmentsOf(l).find(0)
			must(t, err)
		})
		return rolls, start
	}
	rolls, start := costs(few)
	laterRolls, laterStart := costs(many)
	if laterRolls > rolls*3/2 {
		t.Errorf("%d rolls allocate %d bytes at %d segments, and %d at %d", measured, rolls, few, laterRolls, many)
	}
	if laterStart > start*many/few*3/2 { // slices grow in steps
		t.Errorf("a start allocates %d bytes at %d segments, and %d at %d", start, few, laterStart, many)
	}
	w.close()
}

func TestProducerFilesGoWithTheBaseOffsetsThatCompactionRemoves(t *testing.T) {
	w := memWorld(t).open()
	l := w.d.Log("t", testID, 0, Config{SegmentMs: 1, RetentionMs: 1 << 40})
	for i := range int64(6) {
		w.mustAppend(l, produced(7, 0, int32(i), 1, 1000+10*i), 1)
	}
	all := l.view.Load()
	merged := &view{append(all.segments[:2:2], all.segments[4:]...)}
	var p pruner
	var asked []int64
	remove := func(at int64) bool {
		asked = append(asked, at)
		return at != 8
	}
	list := p.prune([]int64{1, 2, 3, 4, 5, 7, 8}, all, remove)
	list = p.prune(list, all, remove)
	list = p.prune(list, merged, remove)
	if got := fmt.Sprint(list, asked); got != "[1 4 5 8] [7 8 8 2 3 8]" {
		t.Errorf("the files and the removals are %s", got)
	}
	w.close()
}
