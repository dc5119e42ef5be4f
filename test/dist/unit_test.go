//go:build dist

package dist

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// allowed returns the system calls of a set of systemd, such as @system-service.
func allowed(t testing.TB, set string) map[string]bool {
	t.Helper()
	calls := map[string]bool{}
	for line := range strings.Lines(run(t, exec.Command("systemd-analyze", "syscall-filter", set))) {
		switch name := strings.TrimSpace(line); {
		case name == "" || name[0] == '#' || name == set:
		case name[0] == '@':
			for call := range allowed(t, name) {
				calls[call] = true
			}
		default:
			calls[name] = true
		}
	}
	return calls
}

// The unit refuses all system calls outside of @system-service. The broker must need none of them.
func TestBrokerNeedsOnlyTheSystemCallsOfTheUnit(t *testing.T) {
	t.Parallel()
	dir, m := t.TempDir(), newMachine(t)
	trace := filepath.Join(dir, "trace")
	broker := start(t, m.command("strace", "-f", "-qq", "-o", trace, tool, "server", "--data-dir", filepath.Join(dir, "data")))
	broker.await("next +echo")
	m.sendsAndReceives(t, "127.0.0.1:9092", "orders")
	broker.signal(syscall.SIGTERM)
	<-broker.ended

	unit, calls := allowed(t, "@system-service"), map[string]bool{}
	for _, found := range regexp.MustCompile(`(?m)^\d+ +([a-z0-9_]+)\(`).FindAllStringSubmatch(run(t, exec.Command("cat", trace)), -1) {
		calls[found[1]] = true
		if !unit[found[1]] {
			t.Errorf("the unit refuses %s", found[1])
			unit[found[1]] = true
		}
	}
	if !calls["pwrite64"] || !calls["fdatasync"] {
		t.Errorf("the trace has only %v", calls)
	}
}
