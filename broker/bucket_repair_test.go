package broker

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// One segment loses a batch in its middle, one its last batch, and one is removed.
func TestTheBucketServesRecordsThatAnOfflineRepairHasGivenUp(t *testing.T) {
	t.Parallel()
	b := startOnDirectory(t, Options{})
	b.create("t", 1, "remote.storage.enable=true", "retention.ms=-1")
	for i := range 12 {
		wantCode(t, b.c.produce(produceRequest(9, -1, "t", wire.UUID{}, 0, stamped(t, 0, int64(1000*(i+1))))).ErrorCode, wire.None)
		if i%3 == 2 {
			b.roll("t")
		}
	}
	b.until("the uploads", func() bool { return b.partition("t", 0).RemoteList().End() == 12 })
	stopNode(t, b.Node)
	b.start()
	want := b.survey()
	stopNode(t, b.Node)

	dir := filepath.Join(b.options.DataDir, "t-0")
	err := os.Remove(segment.Path(dir, 3, ".log"))
	for base, batch := range map[int64]int{0: 1, 9: 2} {
		content, readErr := os.ReadFile(segment.Path(dir, base, ".log"))
		copy(content[(batch+1)*len(content)/3-4:], "junk")
		err = errors.Join(err, readErr, os.WriteFile(segment.Path(dir, base, ".log"), content, 0o644))
	}
	folders, lookErr := engine.Look(vfs.OS, dir, "")
	if err := errors.Join(err, lookErr); err != nil {
		t.Fatal(err)
	}
	checked, err := inspect.Verify(t.Context(), vfs.OS, &folders[0], func(int64) {})
	if err != nil {
		t.Fatal(err)
	}
	if len(checked.Lost()) < 3 {
		t.Fatalf("the repair gives up %v after %+v", checked.Lost(), checked.Damages)
	}
	if err := checked.Repair(t.Context(), vfs.OS); err != nil {
		t.Fatal(err)
	}
	b.start()
	got := b.survey()
	for _, line := range want {
		if !slices.Contains(got, line) {
			t.Errorf("after the repair, clients no longer see: %s", line)
		}
	}
}
