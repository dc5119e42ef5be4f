package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
)

const partitionsWithOldSegments = 100

// startWithOldSegments returns a broker whose partitions each have an open active segment, and a
// closed one with the offset 0.
func startWithOldSegments(t *testing.T, wrapper []string) *broker {
	b := startWith(t, wrapper, t.TempDir(), 0, "millrace.durability=os")
	create(t, b, "t", partitionsWithOldSegments, map[string]string{"segment.ms": "600000"})
	produceToAll := func(at time.Time) {
		var records []*kgo.Record
		for p := range int32(partitionsWithOldSegments) {
			records = append(records, &kgo.Record{Topic: "t", Partition: p, Timestamp: at})
		}
		producer := b.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err := producer.ProduceSync(bounded(t), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	produceToAll(time.Now().Add(-time.Hour))
	produceToAll(time.Now()) // begins a segment
	b.Restart()
	produceToAll(time.Now())
	return b
}

// fetchOldSegments sends one fetch, and returns the number of partitions for which it gets records.
func fetchOldSegments(t *testing.T, b *broker) (withRecords int) {
	topic := kmsg.FetchRequestTopic{Topic: "t"}
	for p := range int32(partitionsWithOldSegments) {
		topic.Partitions = append(topic.Partitions, kmsg.FetchRequestTopicPartition{Partition: p, PartitionMaxBytes: 1 << 20})
	}
	request := &kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxBytes: 1 << 20, Topics: []kmsg.FetchRequestTopic{topic}}
	c := dial(b)
	defer c.Close()
	// The broker closes idle logs after a minute, which would make room for the old segments.
	defer time.AfterFunc(wait.Limit/2, func() { c.Close() }).Stop()
	response := kmsg.FetchResponse{Version: request.Version}
	if err := response.ReadFrom(roundTrip(t, c, frame(1, request))[4:]); err != nil {
		t.Fatal(err)
	}
	for _, p := range response.Topics[0].Partitions {
		if len(p.RecordBatches) > 0 {
			withRecords++
		}
	}
	return withRecords
}

// The share of mappings for old segments has room for a third of them. A response may hold more,
// until the process has no mappings left.
func TestAFetchReadsMoreOldSegmentsThanStayOpen(t *testing.T) {
	t.Parallel()
	b := startWithOldSegments(t, withProcFile(t, "/proc/sys/vm/max_map_count", "700"))
	if got := fetchOldSegments(t, b); got < partitionsWithOldSegments/2 {
		t.Errorf("%d partitions have returned records", got)
	}
}

// A response holds a descriptor for each of its old segments.
func TestAFetchOfOldSegmentsLeavesTheLastDescriptorsFree(t *testing.T) {
	t.Parallel()
	const files, reserve = 200, 10
	b := startWithOldSegments(t, shell(fmt.Sprintf("ulimit -n %d && export GOMAXPROCS=2", files)))
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", b.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	got, free := fetchOldSegments(t, b), files-len(open)
	if got == 0 || got > free-reserve {
		t.Errorf("%d partitions have returned records, with %d free descriptors", got, free)
	}
}
