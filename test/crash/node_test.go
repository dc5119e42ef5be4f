package crash

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

type node = brokertest.Node

// newNodes prepares brokers on some directories. Several brokers form a cluster.
func newNodes(t *testing.T, dirs []string, settings ...string) []*node {
	return brokertest.NewCluster(t, millrace, dirs, settings...).Nodes
}

// freeze stops the process before a power cut, because a power cut stops everything at once. A
// broker that continued after its disk could acknowledge lost records: the kernel reports a sync as
// successful although its journal transaction was dropped (jbd2_complete_transaction).
func freeze(n *node) {
	n.T.Helper()
	process := n.Cmd.Process
	_ = process.Signal(syscall.SIGSTOP) // the process may have ended
	wait.For(n.T, "the stop of all threads", func() bool {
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

// said returns the number of occurrences of a text in the log of all starts.
func said(n *node, text string) int { return strings.Count(n.Log(), text) }

// usesJournal reports whether durable records have gone to the journal since the last start. The
// broker makes the journal in the background, about a second after the first durable record.
func usesJournal(n *node) bool {
	files, _ := filepath.Glob(filepath.Join(n.Dir, "millrace-journal-*"))
	for _, path := range files {
		info, err := os.Stat(path)
		f, openErr := os.Open(path)
		if err != nil || openErr != nil {
			continue // removed meanwhile
		}
		var first [1]byte
		_, err = f.ReadAt(first[:], 0)
		_ = f.Close()
		if err == nil && first[0] != 0 && info.ModTime().After(n.Started) {
			return true
		}
	}
	return false
}
