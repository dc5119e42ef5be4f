package broker

import (
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// startWithFiller starts a node whose partition t-0 has a record, and then a filler up to offset 5.
// The partition t-1 is empty.
func startWithFiller(t *testing.T) *Node {
	dir := t.TempDir()
	n := startNodeIn(t, dir)
	createTopic(t, n, "t", 2)
	fill(dial(t, n), "t", 0, "a")
	epoch := n.broker.table.Lookup("t", 0).LeaderEpoch()
	stopNode(t, n)
	if err := filler.WriteSegment(vfs.OS, filepath.Join(dir, "t-0"), record.AppendFiller(nil, 1, 5, epoch)); err != nil {
		t.Fatal(err)
	}
	return startNodeIn(t, dir)
}

func isFiller(p kmsg.FetchResponseTopicPartition) bool {
	return len(p.RecordBatches) == record.HeaderSize && record.Batch(p.RecordBatches).IsFiller()
}

func TestOnlyOwnToolsGetFillersInsideALog(t *testing.T) {
	t.Parallel()
	n := startWithFiller(t)
	fill(dial(t, n), "t", 0, "b")
	for _, test := range []struct {
		id      string
		version int16
		isOwn   bool
	}{
		{"millrace-cli", 12, true}, {"millrace-console", 12, true}, {"millrace-link-old", 12, true},
		{"millrace-demo", 12, false}, {"millrace-client", 12, false}, {"millrace-linker", 12, false},
		{"millrace-link-checker", 10, false},
	} {
		c := dial(t, n)
		c.id = test.id
		p := c.fetch(fetchRequest(test.version, "t", wire.UUID{}, 0, 1))
		if isFiller(p) != test.isOwn {
			t.Errorf("%+v: got %x", test, p.RecordBatches)
		} else if !test.isOwn {
			wantValues(t, p, "b")
		}
	}
}
