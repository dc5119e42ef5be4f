package crash

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/testing/brokertest"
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

		var stat struct {
			Partitions []struct {
				Partition string `json:"partition"`
				End       int64  `json:"end_offset"`
			} `json:"partitions"`
		}
		out := tool.Must(0, "log stat -o json")
		if err := json.Unmarshal([]byte(out), &stat); err != nil {
			t.Fatalf("log stat: %v\n%s", err, out)
		}
		for partition, acked := range p.acked {
			name := topic + "-" + string(rune('0'+partition))
			want := sent[partition] + int64(len(acked))
			found := len(acked) == 0
			for _, s := range stat.Partitions {
				found = found || (s.Partition == name && s.End >= want)
			}
			if !found {
				t.Errorf("%s: %d records are acknowledged, but log stat shows %+v", name, want, stat.Partitions)
			}
		}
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
