package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The gaps look like those of compaction, after which a backup copies a partition again.
func TestBackupKeepsCompactedRecordsThatWereGivenUp(t *testing.T) {
	t.Parallel()
	cluster := newLinkCluster(t, 1)
	node := cluster.Nodes[0].StartAndAwait()
	client := cluster.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	settings := map[string]*string{"cleanup.policy": new("compact"), "segment.bytes": new("1048576"), "min.compaction.lag.ms": new("3600000")}
	topics := []string{"accepted", "repaired"}
	for _, topic := range topics {
		createTopic(t, kadm.NewClient(client), 1, 1, settings, topic)
		for _, key := range []string{"a", "b", "c", "d"} {
			brokertest.Produce(t, client, &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(strings.Repeat("x", 600_000))})
		}
	}
	tool, backup := commands(t, "-b", node.Kafka), "backup "+t.TempDir()
	tool.Must(0, backup)

	node.Stop()
	for _, topic := range topics {
		if err := os.Remove(filepath.Join(node.Dir, topic+"-0", "00000000000000000001.log")); err != nil {
			t.Fatal(err)
		}
	}
	commands(t).Succeed("", "log", "repair", "--yes", filepath.Join(node.Dir, "repaired-0"))
	node.StartAndAwait()
	tool.Must(0, "cluster accept-loss accepted --yes")
	tool.Must(0, "config set topic/accepted cleanup.policy=delete")
	for range 2 {
		tool.Expect(3, backup, "accepted-0", "repaired-0", "has given up records")
		restartWithout(t, node, "accepted-0/millrace-given-up") // as under another leader
	}
	tool.Must(0, backup+" --accept-loss")
	tool.Must(0, backup)

	// Two repaired replicas lead in turns. Each one raises the alarm once.
	for i, status := range []int{3, 3, 0, 0} {
		testfile.Write(t, filepath.Join(node.Dir, "repaired-0", "millrace-given-up"), fmt.Sprintln(i%2, "log repair"))
		tool.Must(status, backup)
		tool.Must(0, backup+" --accept-loss")
	}
}
