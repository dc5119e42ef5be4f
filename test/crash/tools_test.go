package crash

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// After a power cut, the tools see every acknowledged record, although some are only in the journal
// of the log directory. Tools that change files ask for a start of the broker first.
func TestToolsAfterPowerCuts(t *testing.T) {
	needDisks(t)
	t.Parallel()
	for kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			onOwnMachine(t, func(t *testing.T) { toolsAfterPowerCuts(t, kind) })
		})
	}
}

func toolsAfterPowerCuts(t *testing.T, kind string) {
	r := random(t)
	d := newDisk(t, kind, 512)
	data := filepath.Join(d.at, "data")
	nodes := newNodes(t, []string{data}, "millrace.admin.listener=off")
	nodes[0].StartAndAwait()
	createTopic(t, nodes, map[string]*string{"segment.bytes": &small})
	tool := brokertest.Tool{T: t, Program: millrace}.With(data)
	var sent [partitions]int64
	for i := range min(*cuts, 10) {
		p := newProducer(t, nodes, sent)
		p.more(100)
		p.awaitJournals(nodes)
		p.more(100 + r.Int64N(1000))
		d.powerCut(r, nodes[0], i%2 == 1)
		p.abandon()

		stored := storedEnds(t, data)
		for partition, acked := range p.acked {
			if want := sent[partition] + int64(len(acked)); len(acked) > 0 && stored[partition] < want {
				t.Errorf("partition %d: %d records are acknowledged, but log stat shows %d", partition, want, stored[partition])
			}
		}
		tool.Expect(0, "log verify", "no damage")
		tool.Expect(1, "log repair --yes", "start the broker once")
		nodes[0].StartAndAwait()
		ends := endOffsets(t, nodes)
		for partition, acked := range p.acked {
			if ends[partition] < sent[partition]+int64(len(acked)) {
				t.Fatalf("partition %d ends at %d, but %d records are acknowledged", partition, ends[partition], sent[partition]+int64(len(acked)))
			}
		}
		sent = ends
	}
	nodes[0].Stop()
	tool.Expect(0, "log verify") // after a clean stop
}

// A journal file of zeros looks unused, but the table of logs knows what was acknowledged.
func TestAZeroedJournalIsReported(t *testing.T) {
	needDisks(t)
	t.Parallel()
	onOwnMachine(t, func(t *testing.T) {
		d := newDisk(t, "ext4", 512)
		nodes, sent := stoppedWithRecords(t, filepath.Join(d.at, "data"))
		b := nodes[0].StartAndAwait()
		p := newProducer(t, nodes, sent)
		p.awaitJournals(nodes)
		p.end()
		tool := brokertest.Tool{T: t, Program: millrace}
		tool.Succeed("only in the journal\n", "produce", topic, "-p", "0", "-b", b.Kafka)
		wait.For(t, "the stored high watermark", func() bool {
			list, err := engine.Look(nil, filepath.Join(b.Dir, topic+"-0"), "")
			return err == nil && list[0].HighWatermark > p.sent[0]
		})
		d.command(0, []string{filepath.Join(b.Dir, "millrace-logs")}, "sync")
		d.powerCut(random(t), b, false)
		files, _ := filepath.Glob(filepath.Join(b.Dir, "millrace-journal-*")) // the pattern is valid
		d.command(0, append([]string{"--iterations=0", "--zero"}, files...), "shred")
		tool.Expect(4, "log verify "+b.Dir, "lost-tail")
		b.StartAndAwait()
		tool.Until(3, "cluster health -b "+b.Kafka, topic+"-0")
		tool.Expect(0, "cluster accept-loss --yes -b "+b.Kafka)
		tool.Until(0, "cluster health -b "+b.Kafka)
		b.Stop()
	})
}

// Release 0.10.0 has stored a high watermark that also covers the unsynced records of such a topic.
func TestVerifyFollowsTheDurabilityOfAllBrokers(t *testing.T) {
	needDisks(t)
	t.Parallel()
	old := binary.Release(t, "0.10.0")
	onOwnMachine(t, func(t *testing.T) {
		d := newDisk(t, "ext4", 512)
		nodes := newNodes(t, []string{filepath.Join(d.at, "data")})
		nodes[0].Command[0] = old
		b := nodes[0].StartAndAwait()
		tool := brokertest.Tool{T: t, Program: millrace}
		tool.Expect(0, "config set brokers millrace.durability=os -b "+b.Kafka)
		createTopic(t, nodes, nil)
		tool.Succeed("only in the page cache\n", "produce", topic, "-p", "0", "-b", b.Kafka)
		wait.For(t, "the stored high watermark", func() bool {
			list, err := engine.Look(nil, filepath.Join(b.Dir, topic+"-0"), "")
			return err == nil && list[0].HighWatermark > 0
		})
		d.command(0, []string{filepath.Join(b.Dir, "millrace-logs")}, "sync")
		d.powerCut(random(t), b, false)
		// The file system may have written the record along with the table.
		d.command(0, []string{"--size=0", filepath.Join(b.Dir, topic+"-0", "00000000000000000000.log")}, "truncate")
		tool.Expect(0, "log verify "+b.Dir)
	})
}

// storedEnds returns the end offsets that `log stat` finds in a log directory, including its journal.
// A missing partition ends at 0.
func storedEnds(t *testing.T, dir string) (ends [partitions]int64) {
	t.Helper()
	var stat struct {
		Partitions []struct {
			Partition string `json:"partition"`
			End       int64  `json:"end_offset"`
		} `json:"partitions"`
	}
	out, _ := brokertest.Tool{T: t, Program: millrace}.Succeed("", "log", "stat", "-o", "json", dir)
	if err := json.Unmarshal([]byte(out), &stat); err != nil {
		t.Fatalf("log stat: %v\n%s", err, out)
	}
	for _, s := range stat.Partitions {
		for partition := range ends {
			if s.Partition == fmt.Sprint(topic, "-", partition) {
				ends[partition] = s.End
			}
		}
	}
	return ends
}
