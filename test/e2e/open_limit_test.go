package e2e

import (
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// produceTo sends one small record, and returns the answer.
func produceTo(t *testing.T, c *net.TCPConn, topic string, partition int32) kmsg.ProduceResponseTopicPartition {
	req := produceRequest(topic, 0, 1, []byte{14, 0, 0, 0, 1, 2, 'x', 0})
	req.Topics[0].Partitions[0].Partition = partition
	resp := kmsg.ProduceResponse{Version: req.Version}
	if err := resp.ReadFrom(roundTrip(t, c, frame(1, req))[5:]); err != nil {
		t.Fatal(err)
	}
	return resp.Topics[0].Partitions[0]
}

// A broker that lacks the descriptors for further partitions refuses them, and serves the others.
func TestMorePartitionsThanOpenFiles(t *testing.T) {
	t.Parallel()
	const files = 800
	b := startWith(t, []string{"sh", "-c", `ulimit -n 800 && GOMAXPROCS=2 exec "$@"`, "sh"}, t.TempDir(), 0)
	create(t, b, "many", files, map[string]string{"millrace.durability": "os"})
	c := dial(b)
	defer c.Close()
	taken := 0
	for p := range int32(files) {
		if got := produceTo(t, c, "many", p); got.ErrorCode == 0 {
			taken++
		} else if got.ErrorCode != kerr.KafkaStorageError.Code || got.ErrorMessage == nil || !strings.Contains(*got.ErrorMessage, "ulimit -n") {
			t.Fatalf("partition %d: %+v", p, got)
		}
	}
	if taken < files*8/10 || taken > files*9/10 {
		t.Errorf("%d partitions took a record", taken)
	}
	if got := produceTo(t, c, "many", 0); got.ErrorCode != 0 || got.BaseOffset != 1 {
		t.Errorf("an open partition: %+v", got)
	}
	b.Stop()
}
