package crash

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// tool runs a sub-command of the binary and returns its output and exit code.
func tool(t *testing.T, args ...string) (out string, code int) {
	t.Helper()
	c := exec.Command(millrace, args...)
	b, err := c.CombinedOutput()
	if c.ProcessState == nil {
		t.Fatal(err)
	}
	return string(b), c.ProcessState.ExitCode()
}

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
	nodes[0].start()
	createTopic(t, nodes, map[string]*string{"segment.bytes": &small})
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
		out, code := tool(t, "log", "stat", data, "-o", "json")
		if err := json.Unmarshal([]byte(out), &stat); err != nil || code != 0 {
			t.Fatalf("log stat: exit code %d, %v\n%s", code, err, out)
		}
		for partition, acked := range p.acked {
			name, want, found := topic+"-"+string(rune('0'+partition)), sent[partition]+int64(len(acked)), len(acked) == 0
			for _, s := range stat.Partitions {
				found = found || s.Partition == name && s.End >= want
			}
			if !found {
				t.Errorf("%s: %d records are acknowledged, but log stat shows %+v", name, want, stat.Partitions)
			}
		}
		if out, code := tool(t, "log", "repair", data, "--yes"); code != 1 || !strings.Contains(out, "start the broker once") {
			t.Errorf("log repair: exit code %d\n%s", code, out)
		}
		nodes[0].start()
		ends := endOffsets(t, nodes)
		for partition, acked := range p.acked {
			if ends[partition] < sent[partition]+int64(len(acked)) {
				t.Fatalf("partition %d ends at %d, but %d records are acknowledged", partition, ends[partition], sent[partition]+int64(len(acked)))
			}
		}
		sent = ends
	}
	nodes[0].stop()
	if out, code := tool(t, "log", "verify", data); code != 0 {
		t.Errorf("after a clean stop log verify has exit code %d\n%s", code, out)
	}
}
