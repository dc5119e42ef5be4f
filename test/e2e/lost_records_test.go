package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// segmentsOfRecords is the number of records that fillSegments writes. Two fit into a segment.
const segmentsOfRecords = 8

func fillSegments(t *testing.T, client *kgo.Client) {
	t.Helper()
	for i := range segmentsOfRecords {
		brokertest.Produce(t, client, &kgo.Record{Topic: "t", Key: []byte(strconv.Itoa(i)), Value: make([]byte, 400_000)})
	}
}

// In a cluster, the first segment of a replica is removed after a crash, and its table of logs. Or an
// old segment of a compacted topic is emptied. The replica gets the records back, and then leads.
func TestAReplicaGetsRemovedSegmentsBack(t *testing.T) {
	t.Parallel()
	for policy, damage := range map[string]func(dir string) error{
		"delete": func(dir string) error {
			noError(t, os.Remove(filepath.Join(dir, "millrace-logs")))
			return os.Remove(filepath.Join(dir, "t-0", "00000000000000000000.log"))
		},
		"compact": func(dir string) error { return os.Truncate(filepath.Join(dir, "t-0", "00000000000000000002.log"), 0) },
	} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			c := prepareThree(t).withoutDemotion()
			c.Set("log.cleanup.policy="+policy, "log.segment.bytes=1048576")
			c.Start(0, 1, 2)
			client := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
			c.topic(client, "t", 1, 2, 3)
			c.AwaitInSync(kadm.NewClient(client), "t")
			fillSegments(t, client)
			if policy == "delete" {
				c.Nodes[0].Kill()
			} else {
				c.Nodes[0].Stop()
			}
			noError(t, damage(c.dirs[0]))
			c.Start(0)
			wait.For(t, "the records on node 1", func() bool {
				segments, _ := filepath.Glob(filepath.Join(c.dirs[0], "t-0", "*.log"))
				for _, path := range segments {
					if info, err := os.Stat(path); err != nil || info.Size() == 0 {
						return false
					}
				}
				return len(segments) == segmentsOfRecords/2
			})
			c.AwaitInSync(kadm.NewClient(client), "t")
			commands(t, "-b", c.At.Clients[0]).Must(0, "cluster move t --to 1")
			consumer, ctx := c.Client(kgo.ConsumeTopics("t")), bounded(t)
			for next := int64(0); next < segmentsOfRecords; {
				fetches := consumer.PollFetches(ctx)
				noError(t, ctx.Err())
				for _, r := range fetches.Records() {
					if r.Offset != next {
						t.Fatalf("offset %d follows %d", r.Offset, next-1)
					}
					next++
				}
			}
		})
	}
}

func TestASingleNodeSaysWhatItHasLost(t *testing.T) {
	t.Parallel()
	for removed, lost := range map[string]string{
		"":                         "offsets 0 to 7",
		"00000000000000000000.log": "offsets 0 to 1",
		"00000000000000000002.log": "offsets 2 to 3",
		"00000000000000000006.log": "offsets 6 to 7",
	} {
		t.Run(lost, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			b := start(t, dir, 0, "log.segment.bytes=1048576")
			client := b.Client(kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression()))
			fillSegments(t, client)
			client.Close()
			b.Stop()
			noError(t, os.RemoveAll(filepath.Join(dir, "t-0", removed)))
			for restart := range int64(2) {
				b = start(t, dir, 0)
				wait.For(t, "the failure of health", func() bool {
					_, said, code := commands(t, "-b", b.Kafka).Run("", "cluster", "health")
					return code == 3 && strings.Contains(said, "has a damaged partition: t-0")
				})
				client = b.Client()
				r, err := client.ProduceSync(bounded(t), &kgo.Record{Topic: "t"}).First()
				if err != nil || r.Offset != segmentsOfRecords+restart {
					t.Fatalf("a record gets offset %d: %v", r.Offset, err)
				}
				client.Close()
				b.Stop()
			}
			b = start(t, dir, 0)
			commands(t, "-b", b.Kafka).Must(3, "cluster verify", "t-0 at offset")
			commands(t, "-b", b.Kafka).Must(2, "cluster accept-loss", "t-0 on broker 1 has lost "+lost)
			commands(t, "-b", b.Kafka).Must(0, "cluster accept-loss --yes", "accepted the loss of 1 partition")
			commands(t, "-b", b.Kafka).Must(0, "cluster health")
			b.Stop()
			b = start(t, dir, 0)
			commands(t, "-b", b.Kafka).Must(0, "cluster health")
			commands(t, "-b", b.Kafka).Must(0, "cluster accept-loss t", "there is no loss")
			commands(t, "-b", b.Kafka).Must(0, "cluster verify", "no damage")
		})
	}
}

// Nobody has to accept a loss that consumers pass before the replica can move.
func TestASingleReplicaMovesWithoutItsFirstRecords(t *testing.T) {
	t.Parallel()
	for _, removed := range []string{"", "00000000000000000000.log"} {
		t.Run("t-0/"+removed, func(t *testing.T) {
			t.Parallel()
			c := prepareThree(t).withoutDemotion()
			c.Set("log.segment.bytes=1048576", "min.insync.replicas=1")
			c.Start(0, 1, 2)
			client := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
			c.topic(client, "t", 1)
			fillSegments(t, client)
			c.Nodes[0].Stop()
			noError(t, os.RemoveAll(filepath.Join(c.dirs[0], "t-0", removed)))
			c.Start(0)
			tool := commands(t, "-b", c.At.Clients[1])
			tool.Until(0, "cluster move t --to 1,2")
			if info, err := os.Stat(filepath.Join(c.dirs[1], "t-0", "00000000000000000000.log")); err != nil || info.Size() == 0 {
				t.Errorf("the new replica has no filler at offset 0: %v", err)
			}
			tool.Until(3, "cluster health", "t-0")
			tool.Must(0, "cluster accept-loss --yes", "t-0 on broker 1 has lost offsets 0 to")
			tool.Until(0, "cluster health")
		})
	}
}

// The log has a filler, two records, and another filler.
func TestAFetchContinuesBehindAFiller(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := start(t, dir, 0, "log.segment.bytes=1048576")
	fillSegments(t, b.Client(kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression())))
	b.Stop()
	for _, base := range []string{"0", "4", "6"} {
		noError(t, os.Remove(filepath.Join(dir, "t-0", "0000000000000000000"+base+".log")))
	}
	b = start(t, dir, 0)
	for range 2 { // before and after the acceptance
		for _, c := range []struct {
			clientID     string
			version      int16
			offset, want int64 // want is the base offset of the first batch, or -1
		}{
			{"app", 11, 1, 2}, {"app", 12, 1, 2}, {"millrace-demo", 12, 1, 2}, {"millrace-cli", 12, 1, 0},
			{"app", 10, 5, -1}, {"app", 11, 5, 4}, {"app", 12, 5, 4}, {"millrace-cli", 12, 5, 4},
		} {
			versions := kversion.Stable()
			versions.SetMaxKeyVersion(int16(kmsg.Fetch), c.version)
			versions.SetMaxKeyVersion(int16(kmsg.ApiVersions), 2) // like kafka-go, the client does not name its software
			client := b.Client(kgo.ClientID(c.clientID), kgo.MaxVersions(versions))
			response, err := fetch.One(fetch.Position{Topic: "t", Offset: c.offset}, 1, false).RequestWith(bounded(t), client.Broker(1))
			noError(t, err)
			got, p := int64(-1), fetch.Only(response)
			if first, _ := fetch.FirstBatch(p.RecordBatches, 0); first != nil {
				got = first.BaseOffset()
			}
			if got != c.want || p.ErrorCode != 0 {
				t.Errorf("%+v: the first batch is at offset %d, with the error %d", c, got, p.ErrorCode)
			}
		}
		commands(t, "-b", b.Kafka).Must(0, "cluster accept-loss --yes")
	}
}
