package crash

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// node is a broker that can be started repeatedly.
type node struct {
	*brokerproc.Process
	t       *testing.T
	dir     string        // its data directory
	started time.Time     // the last start
	startup time.Duration // from the last complete start until the broker was ready
}

// newNodes prepares brokers on some directories. Several brokers form a cluster.
func newNodes(t *testing.T, dirs []string, options ...string) (nodes []*node) {
	t.Helper()
	cluster, err := brokerproc.NewIsolatedCluster(len(dirs))
	if err != nil {
		t.Fatal(err)
	}
	for i, dir := range dirs {
		flags := brokerproc.Options(append(append(cluster.Settings(i), "millrace.admin.listener=off"), options...)...)
		n := &node{t: t, dir: dir, Process: brokerproc.Server(t.TempDir(), append([]string{millrace, "server", "--data-dir", dir}, flags...)...)}
		nodes = append(nodes, n)
		t.Cleanup(func() {
			n.Kill()
			if t.Failed() {
				t.Logf("end of the log of node %d:\n%s", i+1, n.Tail(60))
			}
		})
	}
	return nodes
}

// launch starts the process without waiting until it is ready.
func (n *node) launch() {
	n.t.Helper()
	n.started = time.Now()
	if err := n.Start(); err != nil {
		n.t.Fatal(err)
	}
}

// await waits until the broker is ready.
func (n *node) await() {
	n.t.Helper()
	if err := n.Await(n.t.Context(), wait.Limit, n.Ready); err != nil {
		n.t.Fatal(err)
	}
	n.startup = time.Since(n.started)
}

func (n *node) start() {
	n.t.Helper()
	n.launch()
	n.await()
}

// freeze stops the process before a power cut, because a power cut stops everything at once. A
// broker that continued after its disk could acknowledge lost records: the kernel reports a sync as
// successful although its journal transaction was dropped (jbd2_complete_transaction).
func (n *node) freeze() {
	n.t.Helper()
	process := n.Cmd.Process
	_ = process.Signal(syscall.SIGSTOP) // the process may have ended
	wait.For(n.t, "the stop of all threads", func() bool {
		tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", process.Pid))
		for _, task := range tasks {
			b, _ := os.ReadFile(task)
			if _, state, _ := strings.Cut(string(b), ") "); state != "" && !strings.ContainsRune("TtDZX", rune(state[0])) {
				return false
			}
		}
		return true
	})
}

// stop ends the process with SIGTERM.
func (n *node) stop() {
	n.t.Helper()
	if err := n.Stop(wait.Limit); err != nil {
		n.t.Fatal(err)
	}
}

// said returns the number of occurrences of a text in the log of all starts.
func (n *node) said(text string) int { return strings.Count(n.Log(), text) }

// usesJournal reports whether durable records have gone to the journal since the last start. The
// broker makes the journal in the background, about a second after the first durable record.
func (n *node) usesJournal() bool {
	files, _ := filepath.Glob(filepath.Join(n.dir, "millrace-journal-*"))
	for _, path := range files {
		info, err := os.Stat(path)
		f, openErr := os.Open(path)
		if err != nil || openErr != nil {
			continue // removed meanwhile
		}
		var first [1]byte
		_, err = f.ReadAt(first[:], 0)
		_ = f.Close()
		if err == nil && first[0] != 0 && info.ModTime().After(n.started) {
			return true
		}
	}
	return false
}
