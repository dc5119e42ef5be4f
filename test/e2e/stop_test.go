package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/testing/wait"
)

// deletedLogs returns the sizes of the log files in the folders of deleted partitions.
func deletedLogs(dir string) (sizes map[string]int64, sum int64) {
	sizes = map[string]int64{}
	names, _ := filepath.Glob(dir + "/*-delete/*.log*") // the pattern is valid
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			sizes[name] = info.Size()
			sum += info.Size()
		}
	}
	return sizes, sum
}

func TestAStopDoesNotWaitForTheRemovalOfATopic(t *testing.T) {
	t.Parallel()
	const huge = 1 << 40 // holes take no space, but their removal takes the same steps
	dir := t.TempDir()
	b := start(t, dir, 0, "log.segment.delete.delay.ms=200")
	create(t, b, "large", 1, map[string]string{"segment.bytes": "1048576"})
	fill(t, b, "large", 5, 600<<10, 1<<20)
	b.Stop()
	if err := os.Truncate(dir+"/large-0/00000000000000000001.log", huge); err != nil {
		t.Fatal(err)
	}
	b.StartAndAwait()
	if _, err := kadm.NewClient(b.Client()).DeleteTopic(bounded(t), "large"); err != nil {
		t.Fatal(err)
	}
	awaitRemoval := func(below int64) {
		wait.For(t, "the removal to go on", func() bool {
			sizes, sum := deletedLogs(dir)
			return len(sizes) > 0 && sum < below
		})
	}
	awaitRemoval(huge)
	b.Stop()
	_, left := deletedLogs(dir)
	if left < huge/2 {
		t.Fatalf("the stop has waited for the removal: %d bytes are left", left)
	}

	b.StartAndAwait()
	firstProduce(t, b, "small")
	awaitRemoval(left)
	b.Stop()
	sizes, _ := deletedLogs(dir)
	for name := range sizes {
		if err := os.Truncate(name, 10<<20); err != nil {
			t.Fatal(err)
		}
	}

	b.StartAndAwait()
	wait.For(t, "the end of the removal", func() bool {
		folders, _ := filepath.Glob(dir + "/*-delete") // the pattern is valid
		return len(folders) == 0
	})
}
