package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// An aborted record neither returns nor replaces the committed one with its key when an operator
// removes files that are caches.
func TestAbortedRecordsStayHiddenWithoutIndexes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end     func(*broker)
		removed []string
	}{
		"stop":             {(*broker).Stop, []string{"t-0/*index"}},
		"kill, all caches": {(*broker).Kill, []string{"*/*index", "*/leader-epoch-checkpoint", "millrace-logs"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			b := start(t, dir, 0)
			create(t, b, "t", 1, map[string]string{"segment.bytes": "1048576"})
			producer := b.Client(kgo.TransactionalID("x"))
			endTransaction(t, producer, "good", kgo.TryCommit)
			endTransaction(t, producer, "aborted", kgo.TryAbort)
			awaitStable(t, b, 4)
			c.end(b)
			commands(t, dir).Expect(0, "log verify")
			for _, pattern := range c.removed {
				removeAll(t, filepath.Join(dir, pattern))
			}

			// The cleaner is the first to need the index.
			b = start(t, dir, 0, "log.cleaner.backoff.ms=20")
			compact, ratio := "compact", "0"
			set := []kadm.AlterConfig{{Name: "cleanup.policy", Value: &compact}, {Name: "min.cleanable.dirty.ratio", Value: &ratio}}
			if r, err := kadm.NewClient(b.Client()).AlterTopicConfigs(bounded(t), set, "t"); err != nil || r[0].Err != nil {
				t.Fatal(err, r)
			}
			plain := b.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
			for range 2 { // the second record begins a new segment
				r := &kgo.Record{Topic: "t", Key: make([]byte, 600_000), Value: []byte("large")}
				brokertest.Produce(t, plain, r)
			}
			wait.For(t, "a compaction", func() bool { return strings.Contains(b.Log(), "log compacted") })
			if got, want := committedValues(t, b, "t"), []string{"good", "large", "large"}; !slices.Equal(got, want) {
				t.Errorf("committed records: %v, want %v", got, want)
			}
			b.Stop()
		})
	}
}

// awaitStable waits until the markers of all transactions below an offset are in topic t.
func awaitStable(t *testing.T, b *broker, offset int64) {
	t.Helper()
	admin := kadm.NewClient(b.Client())
	wait.For(t, "the last stable offset", func() bool {
		ends, _ := admin.ListCommittedOffsets(bounded(t), "t")
		end, _ := ends.Lookup("t", 0)
		return end.Offset >= offset
	})
}

// A backup with the link of a moved partition does not start. A backup as the manual advises does.
func TestBackupOfAMovedPartition(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	dir, moved := filepath.Join(root, "data"), filepath.Join(root, "moved")
	b := start(t, dir, 0)
	create(t, b, "t", 1, nil)
	endTransaction(t, b.Client(kgo.TransactionalID("x")), "good", kgo.TryCommit)
	awaitStable(t, b, 2)
	b.Stop()
	if err := os.Rename(filepath.Join(dir, "t-0"), moved); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(moved, filepath.Join(dir, "t-0")); err != nil {
		t.Fatal(err)
	}
	backup := func(flags string) string {
		to := filepath.Join(root, "backup"+flags)
		if out, err := exec.Command("cp", flags, dir, to).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return to
	}
	linked := backup("-a")
	refused := newBroker(t, "--port", "0", "--data-dir", linked)
	if err := brokerproc.StartAll(t.Context(), wait.Limit, refused.Process); err == nil || !strings.Contains(refused.Log(), "cp -aL") {
		t.Errorf("a broker starts on the links: %v\n%s", err, refused.Log())
	}
	if out, err := exec.Command(millrace, "log", "repair", linked, "--yes").CombinedOutput(); err == nil || !strings.Contains(string(out), "cp -aL") {
		t.Errorf("log repair works on the links: %v\n%s", err, out)
	}
	for _, dir := range []string{backup("-aL"), dir} {
		b = start(t, dir, 0)
		if got := committedValues(t, b, "t"); !slices.Equal(got, []string{"good"}) {
			t.Errorf("%s has %v", dir, got)
		}
		b.Stop()
	}
}
