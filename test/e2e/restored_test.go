package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
)

// A folder that is put back from an older backup while the broker is stopped is served: a
// partition's, and that of committed offsets.
func TestOlderBackups(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		folder         string
		end, committed int64 // offsets after the backup is back
	}{{"t-0", 100, 40}, {"__consumer_offsets-0", 150, 30}} {
		t.Run(c.folder, func(t *testing.T) {
			dir := t.TempDir()
			options := []string{"offsets.topic.num.partitions=1"}
			life := func(records int, commit int64) {
				b := start(t, dir, 0, options...)
				client := b.Client(kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation())
				for range records {
					brokertest.Produce(t, client, kgo.StringRecord("x"))
				}
				offsets := kadm.Offsets{}
				offsets.AddOffset("t", 0, commit, -1)
				if err := kadm.NewClient(client).CommitAllOffsets(bounded(t), "g", offsets); err != nil {
					t.Fatal(err)
				}
				client.Close()
				b.Stop()
			}
			life(100, 30)
			backup := t.TempDir()
			folder := filepath.Join(dir, c.folder)
			if err := os.CopyFS(backup, os.DirFS(folder)); err != nil {
				t.Fatal(err)
			}
			life(50, 40)
			if err := errors.Join(os.RemoveAll(folder), os.CopyFS(folder, os.DirFS(backup))); err != nil {
				t.Fatal(err)
			}

			b := start(t, dir, 0, options...)
			client := b.Client(kgo.DefaultProduceTopic("t"))
			admin := kadm.NewClient(client)
			ends, err := admin.ListEndOffsets(bounded(t), "t")
			if at, _ := ends.Lookup("t", 0); err != nil || at.Err != nil || at.Offset != c.end {
				t.Errorf("the log ends at %d, not %d: %v, %v", at.Offset, c.end, err, at.Err)
			}
			offsets, err := admin.FetchOffsets(bounded(t), "g")
			if at, ok := offsets.Lookup("t", 0); err != nil || !ok || at.At != c.committed {
				t.Errorf("the group is at %d, not %d: %v, %v", at.At, c.committed, err, at.Err)
			}
			r, err := client.ProduceSync(bounded(t), kgo.StringRecord("x")).First()
			if err != nil || r.Offset != c.end {
				t.Errorf("a record gets offset %d: %v", r.Offset, err)
			}
			client.Close()
			b.Stop()
		})
	}
}
