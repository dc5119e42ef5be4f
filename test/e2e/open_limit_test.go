package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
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

// Idle connections and partitions draw on the same descriptors, on a machine with any number of cores.
func TestConnectionsAndPartitionsShareTheOpenFiles(t *testing.T) {
	t.Parallel()
	files := effort.Pick(256, 1024)
	b := startWith(t, shell(fmt.Sprintf("ulimit -n %d && export GOMAXPROCS=192", files)), t.TempDir(), 0)
	partitions := int32(files * 800 / 1024)
	create(t, b, "many", partitions, nil)
	for range files * 300 / 1024 {
		dial(b)
	}
	c, taken := dial(b), 0
	for p := range partitions {
		if got := produceTo(t, c, "many", p); got.ErrorCode == 0 {
			taken++
		} else if got.ErrorMessage == nil || !strings.Contains(*got.ErrorMessage, "ulimit -n") {
			t.Fatalf("partition %d: %+v", p, got)
		}
	}
	t.Logf("%d of %d partitions took a record", taken, partitions)
	tool := commands(t, "--brokers", b.Kafka)
	tool.Must(3, "cluster health", "too many partitions are in use", "ulimit -n")
	tool.Must(3, "doctor --only cluster", "machine limits")
	for range files / 4 {
		dial(b)
	}
	b.Await(wait.Limit, func() bool { return strings.Contains(b.Log(), "too few file descriptors are left") })
	if got := produceTo(t, c, "many", 0); got.ErrorCode != 0 || taken < files/3 || strings.Contains(b.Log(), "too many open files") {
		t.Errorf("%d partitions took a record; an open one: %+v", taken, got)
	}
	b.Stop()
}

// shell returns a wrapper that runs a script before the server.
func shell(script string) []string { return []string{"sh", "-c", script + ` && exec "$@"`, "sh"} }

// Each partition would map 1 GiB.
func TestMorePartitionsThanAddressSpace(t *testing.T) {
	t.Parallel()
	gib := effort.Pick(16, 512)
	b := startWith(t, shell(fmt.Sprint("ulimit -v ", gib<<20)), t.TempDir(), 0)
	partitions := gib * 600 / 512
	create(t, b, "many", int32(partitions), nil)
	for round := range 2 {
		c := dial(b)
		for p := range int32(partitions) {
			if got := produceTo(t, c, "many", p); got.ErrorCode != 0 || got.BaseOffset != int64(round) {
				t.Fatalf("partition %d: %+v", p, got)
			}
		}
		b.KillAndRestart()
	}
	consumer := b.Client(kgo.ConsumeTopics("many"))
	for left := 2 * partitions; left > 0; {
		fetches := consumer.PollFetches(bounded(t))
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		left -= fetches.NumRecords()
	}
	b.Stop()
}
