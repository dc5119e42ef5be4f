package e2e

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
)

// Each sync of a volume waits for the files of other programs, and reports their write errors.
func TestOfflineCommandsSyncAVolumeOnlyToPublishTheirResult(t *testing.T) {
	t.Parallel()
	needStrace(t)
	program, root := binary.Path(t), t.TempDir()
	node := brokertest.NewNode(t, program, "--port", "0", "--data-dir", root+"/data").StartAndAwait()
	tool := brokertest.Tool{T: t, Program: program}.With("-b", node.Kafka)
	tool.Must(0, "topic create t")
	tool.Must(0, "backup "+root+"/backup")
	node.Stop()
	for _, c := range []struct {
		command string
		syncs   int
	}{
		{"log export kafka --data-dir data --dry-run", 0},
		{"log export kafka --data-dir data", 1},
		{"log import kafka --data-dir imported", 1},
		{"restore backup --data-dir restored", 2}, // before and after it moves the files into place
	} {
		trace := filepath.Join(t.TempDir(), "trace")
		cmd := exec.CommandContext(t.Context(), "strace", append([]string{"-f", "-y", "-e", "trace=syncfs", "-o", trace, program}, strings.Fields(c.command)...)...)
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", c.command, err, out)
		}
		syncs := slices.DeleteFunc(parseTrace(t, trace), func(x call) bool { return x.name != "syncfs" })
		if len(syncs) != c.syncs {
			t.Errorf("%s makes the calls %v, want %d", c.command, syncs, c.syncs)
		}
	}
}
