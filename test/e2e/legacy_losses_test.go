package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/segment"
)

// lossCases has a topic for each way to lose records, with the keys that stay of those of fillSegments.
var lossCases = map[string]struct {
	removed []int64 // base offsets of segments; nil: the directory
	left    string
}{
	"first":     {[]int64{0, 2}, "4567"},
	"middle":    {[]int64{2}, "014567"},
	"last":      {[]int64{4, 6}, "0123"},
	"directory": {nil, ""},
}

// loseRecords fills the topics of lossCases, and the topic "repaired", and damages them. The node is stopped.
func loseRecords(t *testing.T, b *broker, dir string) {
	t.Helper()
	b.Set("log.segment.bytes=1048576", "millrace.durability=replicated").StartAndAwait()
	client := b.Client(kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for i := range segmentsOfRecords {
		var records []*kgo.Record
		for _, topic := range append(slices.Collect(maps.Keys(lossCases)), "repaired") {
			records = append(records, &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(i)), Value: make([]byte, 400_000)})
		}
		brokertest.Produce(t, client, records...)
	}
	client.Close()
	b.Stop()
	for topic, c := range lossCases {
		partition := filepath.Join(dir, topic+"-0")
		if c.removed == nil {
			noError(t, os.RemoveAll(partition))
		}
		for _, base := range c.removed {
			noError(t, os.Remove(segment.Path(partition, base, ".log")))
		}
	}
	path := segment.Path(filepath.Join(dir, "repaired-0"), 2, ".log")
	content, err := os.ReadFile(path)
	noError(t, err)
	copy(content[1000:], "overwritten")
	noError(t, os.WriteFile(path, content, 0o644))
	brokertest.Tool{T: t, Program: b.Command[0]}.Must(0, "log repair --yes "+filepath.Dir(path))
}

// appendToAll appends a record to the topics of loseRecords, which must get an offset.
func appendToAll(t *testing.T, b *broker, key string, offset int64) {
	t.Helper()
	client := b.Client()
	defer client.Close()
	for _, topic := range append(slices.Collect(maps.Keys(lossCases)), "repaired") {
		r := &kgo.Record{Topic: topic, Key: []byte(key)}
		brokertest.Produce(t, client, r)
		if r.Offset != offset {
			t.Errorf("%s continues at offset %d, want %d", topic, r.Offset, offset)
		}
	}
}

// wantKeysLeft reads the topics of loseRecords. appended are the keys of appendToAll.
func wantKeysLeft(t *testing.T, b *broker, appended string) {
	t.Helper()
	m := commands(t, "-b", b.Kafka, "-e", "-f", "%k")
	for topic, c := range lossCases {
		wantOutput(t, m, c.left+appended, "consume", topic)
	}
	wantOutput(t, m, "0134567"+appended, "consume", "repaired")
}

// Release 0.6.0 moves the start of a log or leaves a gap, and has no fillers. Its accepted losses stay
// accepted. The others are reported until this release accepts them.
func TestLossesOfRelease0_6_0(t *testing.T) {
	t.Parallel()
	for _, wasAccepted := range []bool{false, true} {
		t.Run(fmt.Sprint("accepted=", wasAccepted), func(t *testing.T) {
			t.Parallel()
			dir, old := t.TempDir(), releaseBinary(t, "0.6.0")
			b := brokertest.NewNode(t, old, "--port", "0", "--data-dir", dir)
			loseRecords(t, b, dir)
			appendToAll(t, b.StartAndAwait(), "a", segmentsOfRecords)
			if wasAccepted {
				brokertest.Tool{T: t, Program: old}.With("-b", b.Kafka).Must(0, "cluster accept-loss --yes", "accepted the loss of 4 partitions")
			}
			b.Stop()

			b.Command[0] = millrace
			appendToAll(t, b.StartAndAwait(), "b", segmentsOfRecords+1)
			if !wasAccepted {
				m := commands(t, "-b", b.Kafka)
				m.Until(3, "cluster health", "damaged")
				m.Must(2, "cluster accept-loss", "first-0 on broker 1 has lost offsets 0 to 3", "middle-0 on broker 1 has lost offsets 2 to 3",
					"last-0 on broker 1 has lost offsets 4 to 7", "directory-0 on broker 1 has lost offsets 0 to 7")
				m.Must(0, "cluster accept-loss --yes", "accepted the loss of 4 partitions")
			}
			for range 2 {
				wantKeysLeft(t, b, "ab")
				commands(t, "-b", b.Kafka).Expect(0, "cluster verify", "no damage")
				commands(t, "-b", b.Kafka).Expect(0, "cluster health")
				b.Stop()
				commands(t).Expect(0, "log verify "+dir, "repaired-0: accepted loss: 2\n")
				b.StartAndAwait()
			}
		})
	}
}

// A single node can go back to release 0.6.0 with fillers, and also with the placeholders of losses that
// are not accepted yet.
func TestRelease0_6_0OpensLossesOfThisRelease(t *testing.T) {
	t.Parallel()
	for _, wasAccepted := range []bool{false, true} {
		t.Run(fmt.Sprint("accepted=", wasAccepted), func(t *testing.T) {
			t.Parallel()
			dir, old := t.TempDir(), releaseBinary(t, "0.6.0")
			b := newBroker(t, "--port", "0", "--data-dir", dir)
			loseRecords(t, b, dir)
			appendToAll(t, b.StartAndAwait(), "a", segmentsOfRecords)
			if wasAccepted {
				commands(t, "-b", b.Kafka).Must(0, "cluster accept-loss --yes", "accepted the loss of 4 partitions")
			}
			b.Stop()
			if !wasAccepted {
				said := commands(t).Must(4, "log verify "+dir)
				if n := strings.Count(said, ".log "); n != len(lossCases) {
					t.Errorf("log verify finds %d damages:\n%s", n, said)
				}
			}

			b.Command[0] = old
			appendToAll(t, b.StartAndAwait(), "b", segmentsOfRecords+1)
			m := brokertest.Tool{T: t, Program: old}.With("-b", b.Kafka)
			if !wasAccepted {
				m.Must(0, "cluster accept-loss --yes", "accepted the loss of 4 partitions")
			}
			wantKeysLeft(t, b, "ab")
			m.Expect(0, "cluster verify", "no damage")
			b.Stop()

			b.Command[0] = millrace
			wantKeysLeft(t, b.StartAndAwait(), "ab")
			commands(t, "-b", b.Kafka).Expect(0, "cluster verify", "no damage")
			b.Stop()
			commands(t).Expect(0, "log verify "+dir, "repaired-0: accepted loss: 2\n")
		})
	}
}
