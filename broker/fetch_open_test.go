package broker

import (
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/vfs"
)

// orderedFS opens the first segment of t-0 only after that of t-1 has been requested.
type orderedFS struct {
	vfs.FS
	requested chan struct{}
	release   func()
}

func (f orderedFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	if strings.HasSuffix(name, "/t-1/00000000000000000000.log") {
		f.release()
	} else if strings.HasSuffix(name, "/t-0/00000000000000000000.log") {
		<-f.requested
	}
	return f.FS.OpenFile(name, flag, perm)
}

// After a restart a fetch waits twice: for the logs, and then for their old segments.
func TestAFetchOpensOldSegmentsInParallel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startNodeIn(t, dir)
	id := createTopic(t, n, "t", 2, "segment.bytes", "1048576")
	large, writer := strings.Repeat("x", 600_000), dial(t, n)
	for partition := range int32(2) {
		fill(writer, "t", partition, "first")
		fill(writer, "t", partition, large)
		fill(writer, "t", partition, large) // begins a segment
	}
	stopNode(t, n)
	fs := orderedFS{FS: vfs.OS, requested: make(chan struct{})}
	fs.release = sync.OnceFunc(func() { close(fs.requested) })
	defer fs.release()
	req := fetchRequest(12, "t", id, 0, 0)
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, fetchPartition(1, 0))
	for i := range req.Topics[0].Partitions {
		req.Topics[0].Partitions[i].PartitionMaxBytes = 1000
	}
	for _, p := range ask[*kmsg.FetchResponse](dial(t, tryStart(t, Options{DataDir: dir, FS: fs})), req).Topics[0].Partitions {
		if len(p.RecordBatches) == 0 {
			t.Errorf("partition %d has returned no records: code %d", p.Partition, p.ErrorCode)
		}
	}
}
