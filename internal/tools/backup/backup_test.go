package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

func logFiles(t *testing.T, backup, partition string) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(backup, recordsName, partition, "*.log"))
	must(t, err)
	return list
}

func (n *node) trim(topic string, offset int64) {
	n.t.Helper()
	var at kadm.Offsets
	at.AddOffset(topic, 0, offset, -1)
	r, err := n.DeleteRecords(n.t.Context(), at)
	must(n.t, errors.Join(err, r.Error()))
}

func TestChangesBetweenTwoBackups(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir())
	dir := filepath.Join(t.TempDir(), "backup")
	ctx := t.Context()
	for _, topic := range []string{"grows", "deleted", "recreated", "trimmed", "overtaken", "emptied"} {
		n.create(topic, 2, "retention.ms=123456789")
		n.write(topic, 0, "a=1", "b", "=")
	}
	first := n.mustSave(dir)
	if again := n.mustSave(dir); first.Copied == 0 || again.Copied != 0 || again.Bytes != first.Bytes {
		t.Errorf("the first call copies %d bytes, and the second one %d", first.Copied, again.Copied)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the directory: %v, %v", info, err)
	}
	// A copy with hard links keeps the first backup.
	before, kept := n.read(), filepath.Join(t.TempDir(), "kept")
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		to := kept + strings.TrimPrefix(path, dir)
		if err != nil || e.IsDir() {
			return errors.Join(err, os.Mkdir(to, 0o700))
		}
		return os.Link(path, to)
	}))

	_, err := n.DeleteTopics(ctx, "deleted", "recreated")
	must(t, err)
	n.create("recreated", 1)
	n.create("new", 1)
	_, err = n.CreatePartitions(ctx, 1, "grows")
	must(t, err)
	for _, topic := range []string{"grows", "recreated", "new", "trimmed", "overtaken"} {
		n.write(topic, 0, "c=2", "d=2", "e=2", "f=2")
	}
	n.write("grows", 2, "g=3")
	n.trim("trimmed", 1)
	n.trim("overtaken", 5)
	n.trim("emptied", 3)
	var committed kadm.Offsets
	committed.AddOffset("grows", 0, 6, -1)
	wait.ForNoError(t, "a commit", func() error { return n.CommitAllOffsets(ctx, "readers", committed) })
	n.mustSave(dir, "topic deleted was deleted in the cluster", "topic recreated was deleted and created again")
	if left := append(logFiles(t, dir, "deleted-0"), logFiles(t, dir, "emptied-0")...); left != nil {
		t.Errorf("files of deleted records stay: %v", left)
	}

	r := restored(t, dir, n.read())
	wait.ForNoError(t, "the offsets", func() error {
		offsets, err := r.FetchOffsets(ctx, "readers")
		if err == nil && offsets["grows"][0].At != 6 {
			t.Errorf("the group has the offsets %v", offsets)
		}
		return err
	})
	settings, err := r.DescribeTopicConfigs(ctx, "grows")
	must(t, err)
	for _, c := range settings[0].Configs {
		if c.Key == "retention.ms" && c.MaybeValue() != "123456789" {
			t.Errorf("retention.ms is %s", c.MaybeValue())
		}
	}
	r.write("emptied", 0, "x=1")
	if got := r.read(); !strings.Contains(got, "emptied-0 from 3: 3:x=1") {
		t.Errorf("the offsets of an empty partition do not continue:\n%s", got)
	}
	_, _, err = r.save(ctx, dir, nil)
	wantProblem(t, err, "other_cluster")
	restored(t, kept, before)
}

// The cleaner removes a record and its tombstone before the second backup.
func TestADeletedKeyDoesNotReturn(t *testing.T) {
	t.Parallel()
	n, dir := serve(t, t.TempDir()), t.TempDir()
	n.create("t", 1, "cleanup.policy=compact", "segment.ms=1", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0")
	n.write("t", 0, "gone=1")
	n.write("t", 0, "stays=1")
	n.mustSave(dir)
	n.write("t", 0, "gone")
	count := 0
	wait.For(t, "the removal of the tombstone", func() bool {
		count++
		n.write("t", 0, fmt.Sprint("other", count, "=1"))
		return !strings.Contains(n.read(), "gone")
	})
	n.mustSave(dir, "t-0: the cluster has compacted")
	restored(t, dir, n.read())
}

// Between the second cut and its fetch, compaction replaces a record by one above the cut.
func TestAKeyThatIsOverwrittenDuringTheBackupStays(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir())
	dir := t.TempDir()
	fetches := 0
	n.create("t", 1, "cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0")
	n.write("t", 0, "first=1")
	overwrite := func(frame []byte) {
		if frame[5] != byte(wire.KeyFetch) {
			return
		}
		fetches++
		switch fetches {
		case 1:
			n.write("t", 0, "key=old", "second=1")
		case 2:
			n.write("t", 0, "key=new")
			wait.For(t, "a compaction", func() bool {
				fetches++
				n.write("t", 0, fmt.Sprint("other", fetches, "=1"))
				return !strings.Contains(n.read(), "key=old")
			})
		}
	}
	_, _, err := n.save(t.Context(), dir, func(o *Options) {
		o.Source = n.connect(kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := o.Connect(ctx, address)
			return hookedConn{conn, overwrite}, err
		}))
	})
	must(t, err)
	restored(t, dir, n.read())
}

// A partition that cannot be read keeps its earlier copy, and the backup names it.
func TestAPartitionThatFailsIsAGap(t *testing.T) {
	effort.OnlyFull(t, "waits for a time-out that must be long enough for a busy machine")
	t.Parallel()
	n, dir := serve(t, t.TempDir()), t.TempDir()
	n.create("t", 1)
	n.write("t", 0, "a=1")
	n.mustSave(dir)
	before := n.read()
	n.write("t", 0, "b=1")
	s, _, err := n.save(t.Context(), dir, func(o *Options) {
		o.Timeout = 5 * time.Second
		o.Source = n.connect(kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := o.Connect(ctx, address)
			return hookedConn{conn, func(frame []byte) {
				if frame[5] == byte(wire.KeyFetch) {
					_ = conn.Close() // the write fails
				}
			}}, err
		}))
	})
	must(t, err)
	if s.Complete || len(s.Lacks) != 1 || !strings.Contains(s.Lacks[0], "t-0 from offset 1 on") {
		t.Errorf("complete is %v, and the backup lacks %q", s.Complete, s.Lacks)
	}
	restored(t, dir, before)
}

// Frequent backups get every record before compaction removes it.
func TestTheCopyOfACompactedTopicShrinks(t *testing.T) {
	t.Parallel()
	n, dir := serve(t, t.TempDir()), t.TempDir()
	n.create("t", 1, "segment.ms=1", "min.cleanable.dirty.ratio=0")
	for range 3 {
		n.write("t", 0, "key="+strings.Repeat("x", 500_000))
	}
	n.write("t", 0, "key=small")
	n.write("t", 0, "last=1")
	n.mustSave(dir)
	_, err := n.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}, "t")
	must(t, err)
	wait.For(t, "a compaction", func() bool {
		n.write("t", 0, "last=2")
		return !strings.Contains(n.read(), "xxx")
	})
	if s := n.mustSave(dir, "less than half as large"); s.Bytes > 100_000 {
		t.Errorf("the backup has %d bytes", s.Bytes)
	}
}

func TestAnInterruptedBackupKeepsTheEarlierOne(t *testing.T) {
	t.Parallel()
	n, dir := serve(t, t.TempDir()), t.TempDir()
	interrupt := func() {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, _, err := n.save(ctx, dir, func(o *Options) {
			o.Copied = func(int64) {
				_, _, second := n.save(t.Context(), dir, nil)
				_, verified := Verify(t.Context(), dir, nil, nil, noProgress)
				if !strings.Contains(fmt.Sprint(second), "is using") || !strings.Contains(fmt.Sprint(verified), "is using") {
					t.Errorf("during a backup, another one gets %v, and verify gets %v", second, verified)
				}
				cancel()
			}
		})
		if !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	}
	for _, topic := range []string{"t", "recreated"} {
		n.create(topic, 1)
		n.write(topic, 0, "a=1")
	}
	interrupt()
	wantProblem(t, restoreTo(t, dir, t.TempDir()), "unfinished")
	if s := n.mustSave(dir); s.Copied != 0 {
		t.Errorf("%d bytes were copied twice", s.Copied)
	}
	before := n.read()
	_, err := n.DeleteTopics(t.Context(), "recreated")
	must(t, err)
	n.create("recreated", 1)
	n.write("recreated", 0, "b=1")
	n.write("t", 0, "b=1")
	interrupt()
	restored(t, dir, before)
	// After kill -9 the files have bytes that no checkpoint covers.
	must(t, os.Remove(filepath.Join(dir, progressName)))
	n.mustSave(dir, "created again")
	restored(t, dir, n.read())
	if files := logFiles(t, dir, "*"); len(files) != 2 {
		t.Errorf("the backup has the files %v", files)
	}
}

func TestDamageIsFoundAndMended(t *testing.T) {
	t.Parallel()
	n, dir := serve(t, t.TempDir()), t.TempDir()
	n.create("t", 1)
	n.write("t", 0, "a=1", "b=2")
	n.mustSave(dir)
	edit := func(path string, change func([]byte) []byte) {
		b, err := os.ReadFile(path)
		must(t, err)
		must(t, os.WriteFile(path, change(b), 0o600))
	}
	for want, damage := range map[string]func(path string){
		"is missing":                  func(path string) { must(t, os.RemoveAll(filepath.Dir(path))) },
		"has only":                    func(path string) { edit(path, func(b []byte) []byte { return b[:len(b)-1] }) },
		"does not match its checksum": func(path string) { edit(path, func(b []byte) []byte { b[7]++; return b }) }, // the base offset
	} {
		path, target := logFiles(t, dir, "t-0")[0], t.TempDir()
		damage(path)
		s, err := Verify(t.Context(), dir, nil, nil, noProgress)
		must(t, err)
		if len(s.Damaged) != 1 || !strings.Contains(s.Damaged[0], path+" "+want) {
			t.Errorf("verify finds %q, want %q", s.Damaged, want)
		}
		err = restoreTo(t, dir, target)
		wantProblem(t, err, "damaged")
		if !strings.Contains(err.Error(), want) {
			t.Errorf("restore says %q, want %q", err, want)
		}
		if left, _ := os.ReadDir(target); len(left) > 0 {
			t.Errorf("a failed restore leaves %v", left)
		}
		must(t, os.RemoveAll(path))
		n.mustSave(dir, "copied again")
	}
	manifest := filepath.Join(dir, manifestName)
	edit(manifest, func(b []byte) []byte {
		return append([]byte("\ufeff"), bytes.ReplaceAll(b, []byte("\n"), []byte("\r\n"))...)
	})
	must(t, os.Remove(filepath.Join(dir, lockName)))
	restored(t, dir, n.read())
	edit(manifest, func(b []byte) []byte {
		return bytes.Replace(b, []byte(`"end_offset": 2`), []byte(`"end_offset": 1`), 1)
	})
	_, err := Verify(t.Context(), dir, nil, nil, noProgress)
	wantProblem(t, err, "damaged")
}

func TestForeignDirectoriesStayAsTheyAre(t *testing.T) {
	t.Parallel()
	n, dir := serve(t, t.TempDir()), t.TempDir()
	_, _, err := n.save(t.Context(), n.dir, nil)
	wantProblem(t, err, "not_empty")
	wantProblem(t, restoreTo(t, n.dir, t.TempDir()), "no_backup")
	n.mustSave(dir)
	wantProblem(t, restoreTo(t, dir, n.dir), "not_empty")
	wantProblem(t, restoreTo(t, dir, filepath.Join(dir, "data")), "inside_backup")
	wantProblem(t, restoreTo(t, dir, filepath.Join(t.TempDir(), "a,b")), "several_dirs")
	wantProblem(t, restoreTo(t, filepath.Join(dir, manifestName), t.TempDir()), "no_backup")
	_, _, err = n.save(t.Context(), filepath.Join(dir, manifestName), nil)
	wantProblem(t, err, "no_backup")
	// A new volume with the files of a killed restore counts as empty.
	volume := t.TempDir()
	must(t, errors.Join(os.Mkdir(filepath.Join(volume, "lost+found"), 0o700), os.MkdirAll(filepath.Join(volume, stageName, "t-0"), 0o700)))
	must(t, restoreTo(t, dir, volume))
	if got := serve(t, volume).read(); got != "" {
		t.Errorf("the restored node has %s", got)
	}
}
