package commitlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustOpen(t testing.TB, fsys engine.FS, dir string, o Options) *Log {
	t.Helper()
	l, err := open(fsys, dir, o)
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// add appends the values with one call.
func add(t testing.TB, l *Log, values ...string) {
	t.Helper()
	var records []Record
	for _, v := range values {
		records = append(records, Record{Value: []byte(v)})
	}
	_, err := l.Append(records...)
	must(t, err)
}

// collect prints records as offset=value, and returns the error that has ended them.
func collect(records iter.Seq2[Record, error]) (text string, err error) {
	var list []string
	for r, e := range records {
		err = e
		if err == nil {
			list = append(list, fmt.Sprintf("%d=%.10s", r.Offset, r.Value))
		}
	}
	return strings.Join(list, " "), err
}

func wantRecords(t testing.TB, l *Log, want string) {
	t.Helper()
	if got, err := collect(l.Read(l.Start())); got != want || err != nil {
		t.Errorf("the log has %q, %v; want %q", got, err, want)
	}
}

func TestRecordsReturnUnchanged(t *testing.T) {
	dir, o := t.TempDir(), Options{SegmentBytes: 1 << 20}
	l := mustOpen(t, nil, dir, o)
	at := time.UnixMilli(1000)
	all := []Record{{Time: at}, {Time: at, Key: []byte{}, Value: []byte{}}, {Time: at, Key: []byte("k")}}
	for i := range 12 { // some are larger than one read, and they fill several segments
		all = append(all, Record{Time: at.AddDate(i, 0, 0), Value: bytes.Repeat([]byte{byte(i)}, 40_000*i)})
	}
	for i := 0; i < len(all); i += 3 {
		for _, some := range [][]Record{all[i : i+2], all[i+2 : i+3]} {
			end := l.End()
			if first, err := l.Append(some...); first != end || err != nil {
				t.Fatalf("appended at %d, %v; want %d", first, err, end)
			}
		}
	}
	must(t, l.Close())
	l = mustOpen(t, nil, dir, o)
	for from := range len(all) + 1 {
		next := from
		for r, err := range l.Read(int64(from)) {
			must(t, err)
			want := all[next]
			if r.Offset != int64(next) || !r.Time.Equal(want.Time) || !bytes.Equal(r.Key, want.Key) || !bytes.Equal(r.Value, want.Value) ||
				(r.Key == nil) != (want.Key == nil) || (r.Value == nil) != (want.Value == nil) {
				t.Fatalf("record %d has changed", next)
			}
			clear(r.Value) // the caller owns the bytes
			next++
		}
		if next != len(all) {
			t.Errorf("a read from %d ends at %d", from, next)
		}
	}
}

func TestFollow(t *testing.T) {
	for _, o := range []Options{{}, {NoSync: true}} {
		synctest.Test(t, func(t *testing.T) {
			l := mustOpen(t, vfs.NewMem(), "/log", o)
			ctx, cancel := context.WithCancel(t.Context())
			results := make(chan string, 3)
			follow := func(ctx context.Context, from int64) {
				go func() { results <- fmt.Sprint(collect(l.Follow(ctx, from))) }()
				synctest.Wait()
			}
			follow(ctx, 0)
			add(t, l, "a")
			follow(t.Context(), 1)
			time.Sleep(5 * time.Minute) // the engine closes the files of an unused log
			add(t, l, "b", "c")
			synctest.Wait()
			cancel()
			if got, want := <-results, "0=a 1=b 2=c"+context.Canceled.Error(); got != want {
				t.Errorf("%q, want %q", got, want)
			}
			must(t, l.Close())
			if got, want := <-results, "1=b 2=c"+ErrClosed.Error(); got != want {
				t.Errorf("%q, want %q", got, want)
			}
		})
	}
}

func TestTruncation(t *testing.T) {
	l := mustOpen(t, vfs.NewMem(), "/log", Options{})
	add(t, l, "a", "b")
	add(t, l, "c")
	add(t, l, "d")
	behind, stopBehind := iter.Pull2(l.Follow(t.Context(), 0))
	defer stopBehind()
	ahead, stopAhead := iter.Pull2(l.Follow(t.Context(), 2))
	defer stopAhead()
	behind()
	ahead()
	if err := l.TruncateTo(1); err == nil || !strings.Contains(err.Error(), "the offsets 0 to 1") {
		t.Errorf("a truncation inside an append: %v", err)
	}
	must(t, l.TruncateTo(2))
	add(t, l, "C", "D")
	must(t, l.TruncateTo(l.End()))
	for _, want := range []string{"b", "C", "D"} {
		if r, err, _ := behind(); string(r.Value) != want || err != nil {
			t.Errorf("the reader before the truncation gets %q, %v; want %q", r.Value, err, want)
		}
	}
	if r, err, _ := ahead(); !errors.Is(err, ErrOutOfRange) {
		t.Errorf("the reader of a removed record gets %q, %v", r.Value, err)
	}
	must(t, errors.Join(l.DeleteBefore(1), l.DeleteBefore(0), l.DeleteBefore(-1)))
	wantRecords(t, l, "1=b 2=C 3=D")
	must(t, l.DeleteBefore(l.End()))
	add(t, l, "e")
	wantRecords(t, l, "4=e")
}

func TestRetention(t *testing.T) {
	large := strings.Repeat("x", 600_000)
	for _, c := range []struct {
		o     Options
		value string
		want  int64 // Start after ten appends, one each minute
	}{
		{Options{SegmentBytes: 1 << 20}, large, 0},
		{Options{SegmentBytes: 1 << 20, RetentionBytes: 1 << 20}, large, 8},
		{Options{RetentionTime: 150 * time.Second}, "small", 8},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMem()
			l := mustOpen(t, disk, "/log", c.o)
			for range 10 {
				add(t, l, c.value)
				time.Sleep(time.Minute)
			}
			synctest.Wait()
			entries, err := disk.ReadDir("/log/log-0")
			if l.Start() != c.want || err != nil || strings.Contains(fmt.Sprint(entries), "deleted") {
				t.Errorf("%+v: the log starts at %d, want %d; %v, %v", c.o, l.Start(), c.want, entries, err)
			}
			must(t, l.Close())
			time.Sleep(1000 * 24 * time.Hour)
			want := c.want
			if c.o.RetentionTime > 0 {
				want = 10
			}
			if l = mustOpen(t, disk, "/log", c.o); l.Start() != want || l.End() != 10 {
				t.Errorf("%+v: years later the log has the offsets %d to %d", c.o, l.Start(), l.End())
			}
		})
	}
}

// slowDisk counts the syncs of segments, each of which takes a millisecond.
type slowDisk struct {
	vfs.FS
	syncs atomic.Int64
}

type slowFile struct {
	vfs.File
	disk *slowDisk
}

func (d *slowDisk) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return slowFile{f, d}, nil
}

func (f slowFile) Sync() error {
	f.disk.syncs.Add(1)
	time.Sleep(time.Millisecond)
	return f.File.Sync()
}

func TestConcurrentAppendsShareTheirSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &slowDisk{FS: vfs.NewMem()}
		l := mustOpen(t, disk, "/log", Options{})
		var writers sync.WaitGroup
		for range 64 {
			writers.Go(func() {
				for range 10 {
					if offset, err := l.Append(Record{}); err != nil || l.End() <= offset {
						t.Errorf("offset %d is not durable: %v", offset, err)
					}
				}
			})
		}
		writers.Wait()
		if syncs := disk.syncs.Load(); l.End() != 640 || syncs > 640/20 {
			t.Errorf("%d syncs for %d records", syncs, l.End())
		}
	})
}

func TestErrorsOfTheDisk(t *testing.T) {
	disk := vfs.NewMem()
	l := mustOpen(t, disk, "/log", Options{})
	add(t, l, "a")
	failing := func(operation string, err error) {
		disk.SetHook(func(op, name string) error {
			if op == operation && strings.HasSuffix(name, ".log") {
				return err
			}
			return nil
		})
	}
	failing("write", syscall.ENOSPC)
	if _, err := l.Append(Record{}); !errors.Is(err, engine.ErrDiskFull) {
		t.Errorf("on a full disk: %v", err)
	}
	disk.SetHook(nil)
	add(t, l, "b")
	wantRecords(t, l, "0=a 1=b")
	failing("sync", syscall.EIO)
	if _, err := l.Append(Record{}); !errors.Is(err, engine.ErrOffline) || l.End() != 2 {
		t.Errorf("after a failed sync the log ends at %d: %v", l.End(), err)
	}
	disk.SetHook(nil)
	if _, err := l.Append(Record{}); err == nil || l.Close() == nil {
		t.Error("the log has forgotten the failed sync")
	}
}

// A truncation copies the rest of a segment, which fails on a full disk.
func TestAFailedTruncationHidesNoRecords(t *testing.T) {
	disk := vfs.NewMem()
	l := mustOpen(t, disk, "/log", Options{})
	for _, value := range []string{"a", "b", "c"} {
		add(t, l, value)
	}
	disk.SetHook(func(op, name string) error {
		if op == "write" && strings.Contains(name, ".log.") { // the copy
			return syscall.ENOSPC
		}
		return nil
	})
	if err := l.TruncateTo(1); !errors.Is(err, engine.ErrDiskFull) || l.End() != 3 {
		t.Errorf("the log ends at %d: %v", l.End(), err)
	}
	wantRecords(t, l, "0=a 1=b 2=c")
	disk.SetHook(nil)
	must(t, l.TruncateTo(1))
	add(t, l, "B")
	wantRecords(t, l, "0=a 1=B")
}

func TestTheLimitOfAnAppend(t *testing.T) {
	l := mustOpen(t, vfs.NewMem(), "/log", Options{SegmentBytes: 1 << 20})
	value := make([]byte, 32<<20)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, records := range [][]Record{{{Value: value}}, slices.Repeat([]Record{{Key: value[:400_000]}}, 100)} {
		if _, err := l.Append(records...); err == nil {
			t.Errorf("%d large records are accepted", len(records))
		}
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 16<<20 {
		t.Errorf("refused appends have allocated %d bytes", allocated)
	}
	for size := 1<<20 - 100; size <= 1<<20; size += 5 {
		_, err := l.Append(Record{Value: value[:size]})
		if err != nil && (l.End() == 0 || !strings.Contains(err.Error(), "Options.SegmentBytes")) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

func TestCorruptionIsAnError(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, nil, dir, Options{})
	for _, value := range []string{"first", "second", "third"} {
		add(t, l, value)
	}
	must(t, l.Close())
	path := filepath.Join(dir, "log-0", "00000000000000000000.log")
	content, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, bytes.Replace(content, []byte("second"), []byte("secant"), 1), 0o600))
	if got, err := collect(mustOpen(t, nil, dir, Options{}).Read(0)); got != "0=first" || err == nil {
		t.Errorf("%q, %v", got, err)
	}
}

// A broker would let its consumers pass the first and the last of these gaps.
func TestMissingFilesAreAnError(t *testing.T) {
	const zeros = "log-0/0000000000000000000"
	for _, name := range []string{zeros + "0.log", zeros + "1.log", zeros + "2.log", "log-0"} {
		dir, o := t.TempDir(), Options{SegmentBytes: 1 << 20}
		l := mustOpen(t, nil, dir, o)
		for range 3 {
			add(t, l, strings.Repeat("x", 600_000))
		}
		must(t, l.Close())
		path, aside := filepath.Join(dir, name), filepath.Join(t.TempDir(), "aside")
		must(t, os.Rename(path, aside))
		for range 2 {
			if _, err := Open(dir, o); err == nil || !strings.Contains(err.Error(), "records are missing") {
				t.Fatalf("without %s: %v", name, err)
			}
		}
		must(t, os.Rename(aside, path))
		wantRecords(t, mustOpen(t, nil, dir, o), "0=xxxxxxxxxx 1=xxxxxxxxxx 2=xxxxxxxxxx")
	}
}

// New records would take offsets that the program has seen before.
func TestAnOlderCopyIsAnError(t *testing.T) {
	dir, backup := t.TempDir(), t.TempDir()
	files := filepath.Join(dir, "log-0")
	l := mustOpen(t, nil, dir, Options{})
	add(t, l, "a")
	must(t, l.Close())
	must(t, os.CopyFS(backup, os.DirFS(files)))
	l = mustOpen(t, nil, dir, Options{})
	add(t, l, "b")
	must(t, l.Close())
	must(t, errors.Join(os.RemoveAll(files), os.Rename(backup, files)))
	for range 2 {
		if _, err := Open(dir, Options{}); err == nil || !strings.Contains(err.Error(), "missing at offset 1") {
			t.Fatalf("the older copy: %v", err)
		}
	}
	must(t, os.Remove(filepath.Join(dir, "millrace-losses")))
	l = mustOpen(t, nil, dir, Options{})
	add(t, l, "B")
	wantRecords(t, l, "0=a 1=B")
}

// Only an Open that has recovered the log knows that the records of an earlier loss are back.
func TestAFailedOpenForgetsNoLoss(t *testing.T) {
	const losses, alarm = "/log/millrace-losses", "version: 0\nlost: \"log-0\" bWlsbHJhY2UtY29tbWl0cw 0 1\n"
	running := vfs.NewMem()
	l := mustOpen(t, running, "/log", Options{})
	add(t, l, "a")
	must(t, l.Close())
	l = mustOpen(t, running, "/log", Options{})
	add(t, l, "b")
	disk := running.CrashClone(rand.New(rand.NewPCG(1, 1)), 100)
	must(t, l.Close())
	f, err := disk.OpenFile(losses, os.O_CREATE|os.O_RDWR, 0o644)
	must(t, err)
	_, err = f.WriteAt([]byte(alarm), 0)
	must(t, errors.Join(err, f.Close()))
	disk.SetHook(func(_, name string) error {
		if strings.HasSuffix(name, ".log") {
			return syscall.EACCES
		}
		return nil
	})
	if _, err := open(disk, "/log", Options{}); !strings.Contains(fmt.Sprint(err), "permission denied") {
		t.Errorf("Open returns %v", err)
	}
	disk.SetHook(nil)
	if text, err := vfs.ReadFile(disk, losses, 1<<20); string(text) != alarm {
		t.Errorf("after the failed Open the losses are %q: %v", text, err)
	}
	wantRecords(t, mustOpen(t, disk, "/log", Options{}), "0=a 1=b")
}

// millrace log verify and log repair report what RemovedFolders returns.
func TestToolsFindARemovedDirectoryAfterAnOpen(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, nil, dir, Options{})
	add(t, l, "a")
	must(t, errors.Join(l.Close(), os.RemoveAll(filepath.Join(dir, "log-0"))))
	for range 2 {
		_, openErr := Open(dir, Options{})
		if removed, err := engine.RemovedFolders(nil, dir, ""); openErr == nil || len(removed) != 1 || err != nil {
			t.Errorf("after %v: %+v, %v", openErr, removed, err)
		}
	}
}

func TestNoSyncIsSyncedAfterTheClockHasGoneBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := mustOpen(t, vfs.NewMem(), "/log", Options{NoSync: true})
		add(t, l, "a")
		must(t, l.dir.Tick(time.Now().Add(time.Hour).UnixMilli()))
		synctest.Wait()
		add(t, l, "b")
		time.Sleep(time.Second)
		synctest.Wait()
		if got := l.log.FlushedTo(); got != 2 {
			t.Errorf("synced to %d", got)
		}
	})
}

func TestNoSyncIsSyncedInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := mustOpen(t, vfs.NewMem(), "/log", Options{NoSync: true})
		for i := range int64(3) {
			add(t, l, "a")
			before := l.log.FlushedTo()
			time.Sleep(time.Second)
			synctest.Wait()
			if before != i || l.log.FlushedTo() != i+1 {
				t.Errorf("record %d: synced to %d at once, and to %d after a second", i, before, l.log.FlushedTo())
			}
		}
	})
}

func TestMisuseIsAnError(t *testing.T) {
	dir := t.TempDir()
	foreign, broker := t.TempDir(), t.TempDir()
	must(t, os.WriteFile(filepath.Join(foreign, "notes.txt"), nil, 0o600))
	d, err := engine.OpenDir(engine.DirOptions{Path: broker, Go: func(job func()) { job() }})
	must(t, err)
	must(t, d.Close(true))
	l := mustOpen(t, nil, dir, Options{SegmentBytes: 1 << 20})
	for _, dir := range []string{"", dir, foreign, broker, filepath.Join(foreign, "notes.txt")} {
		if _, err := Open(dir, Options{}); err == nil {
			t.Errorf("%q opens", dir)
		}
	}
	for _, o := range []Options{{SegmentBytes: 100}, {SegmentBytes: math.MaxInt}, {RetentionTime: -1}, {RetentionBytes: -1}} {
		if _, err := Open(t.TempDir(), o); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
	for range 2 { // without files, and with them
		for _, r := range []Record{{Value: make([]byte, 1<<20)}, {Time: time.Unix(-1, 0)}, {Time: time.Unix(1<<60, 0)}} {
			if _, err := l.Append(Record{}, r); err == nil {
				t.Errorf("a record of %d bytes at %v is accepted", len(r.Value), r.Time)
			}
		}
		if first, err := l.Append(); first != l.End() || err != nil {
			t.Errorf("an empty append: %d, %v", first, err)
		}
		for _, offset := range []int64{math.MinInt64, -1, l.End() + 1, math.MaxInt64} {
			_, readErr := collect(l.Read(offset))
			_, followErr := collect(l.Follow(t.Context(), offset))
			for _, err := range []error{readErr, followErr, l.TruncateTo(offset), l.DeleteBefore(max(offset, l.End()+1))} {
				if !errors.Is(err, ErrOutOfRange) {
					t.Errorf("offset %d: %v", offset, err)
				}
			}
		}
		must(t, errors.Join(l.TruncateTo(l.End()), l.DeleteBefore(0), l.Sync()))
		add(t, l, "a")
	}
	for r := range l.Read(0) { // the loop ends although the log grows
		add(t, l, string(r.Value))
	}
	var noContext context.Context
	for range l.Follow(noContext, 0) {
		_ = l.Close()
	}
	for _, l := range []*Log{l, new(Log), nil} {
		_, appendErr := l.Append(Record{})
		_, readErr := collect(l.Read(l.Start()))
		_, followErr := collect(l.Follow(t.Context(), l.End()))
		for _, err := range []error{appendErr, readErr, followErr, l.Sync(), l.TruncateTo(0), l.DeleteBefore(0), l.Close()} {
			if err != ErrClosed {
				t.Errorf("a log that is not open: %v", err)
			}
		}
	}
}

// Close arrives while all other methods run.
func TestAllMethodsAtOnce(t *testing.T) {
	l := mustOpen(t, nil, t.TempDir(), Options{SegmentBytes: 1 << 20})
	var appended atomic.Int64
	appendOne := func() error {
		_, err := l.Append(Record{Value: make([]byte, 100_000)})
		if appended.Add(1) == 100 {
			return errors.Join(err, l.Close())
		}
		return err
	}
	var all sync.WaitGroup
	for _, call := range []func() error{
		appendOne, appendOne, appendOne,
		func() error { _, err := collect(l.Follow(t.Context(), l.Start())); return err },
		func() error { return errors.Join(appendOne(), l.TruncateTo(l.End()-1)) },
		func() error { return errors.Join(appendOne(), l.DeleteBefore(l.End()-15)) },
	} {
		all.Go(func() {
			for err := call(); !errors.Is(err, ErrClosed); err = call() {
				if err != nil && !errors.Is(err, ErrOutOfRange) {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}
