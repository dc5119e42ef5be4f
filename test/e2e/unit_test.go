package e2e

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// unitSetting returns the words of a setting in the systemd unit of the packages.
func unitSetting(t *testing.T, key string) (words []string) {
	for line := range strings.Lines(testfile.Read(t, "../../packaging", "millrace.service")) {
		if value, ok := strings.CutPrefix(line, key+"="); ok {
			words = append(words, strings.Fields(value)...)
		}
	}
	return words
}

// systemCalls expands systemd's sets, such as @system-service, in a list of system calls.
func systemCalls(t *testing.T, names ...string) (calls []string) {
	for _, name := range names {
		if name[0] != '@' {
			calls = append(calls, name)
			continue
		}
		out, err := exec.Command("systemd-analyze", "syscall-filter", name).Output()
		if err != nil {
			t.Skip("SKIPPED: systemd-analyze does not list the system calls: ", err)
		}
		members := strings.Fields(regexp.MustCompile(`#.*`).ReplaceAllString(string(out), ""))[1:]
		calls = append(calls, systemCalls(t, members...)...)
	}
	return calls
}

// A node ignores the errors of many calls, so it would seem to work under a filter that refuses them.
// The test therefore compares each call of a node's life with the unit.
func TestTheUnitAllowsEachSystemCallOfANode(t *testing.T) {
	t.Parallel()
	needStrace(t)
	allowed, families := systemCalls(t, unitSetting(t, "SystemCallFilter")...), unitSetting(t, "RestrictAddressFamilies")
	seen := map[string]bool{}
	for _, secure := range []bool{false, true} {
		for _, c := range callsOfALife(t, secure) {
			family, _, _ := strings.Cut(c.args, ",")
			switch {
			case !seen[c.name] && !slices.Contains(allowed, c.name):
				t.Errorf("SystemCallFilter refuses %s", c.name)
			case c.name == "socket" && !slices.Contains(families, family):
				t.Errorf("RestrictAddressFamilies refuses %s", family)
			case strings.Contains(c.args, "PROT_WRITE|PROT_EXEC"):
				t.Errorf("MemoryDenyWriteExecute refuses %s(%s)", c.name, c.args)
			}
			seen[c.name] = seen[c.name] || c.result >= 0
		}
	}
	for _, name := range []string{"mincore", "sendfile", "fdatasync", "unlinkat"} {
		if !seen[name] {
			t.Errorf("the trace has no successful %s", name)
		}
	}
}

// callsOfALife traces a first start, appends and rolls, a crash, the recovery, reads of older records,
// a scrub, a deletion and a clean stop.
func callsOfALife(t *testing.T, secure bool) (calls []call) {
	dir := t.TempDir()
	for _, end := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		trace := filepath.Join(t.TempDir(), "trace")
		b := newBroker(t, "--port", "0", "--data-dir", dir, "--secure="+strconv.FormatBool(secure))
		// With -DD the node stays the child of the test, and its signals do not reach strace.
		b.Command = append([]string{"strace", "-DD", "-f", "-q", "-s", "0", "-o", trace}, b.Command...)
		pid := b.StartAndAwait().Pid()
		tool := commands(t, "--brokers", "127.0.0.1:"+strconv.Itoa(b.Port()))
		if secure {
			tool = tool.With("--command-config", filepath.Join(dir, "client.properties"))
		}
		if end == syscall.SIGKILL {
			tool.Must(0, "topic create t -c segment.bytes=1048576 -c compression.type=uncompressed")
			tool.Succeed(strings.Repeat(strings.Repeat("x", 100_000)+"\n", 30), "produce", "t")
			b.Kill()
		} else {
			tool.Must(0, "consume t -n 30")
			tool.Must(0, "cluster verify")
			tool.Must(0, "cluster health")
			tool.Must(0, "topic delete t --yes")
			b.Stop()
		}
		last := regexp.MustCompile(`(?m)^` + strconv.Itoa(pid) + ` +\+\+\+`)
		wait.For(t, "the end of the trace", func() bool { return last.MatchString(testfile.Read(t, filepath.Dir(trace), "trace")) })
		calls = append(calls, parseTrace(t, trace)...)
	}
	return calls
}

func TestARefusedOptionalCallIsLogged(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"mincore", "sendfile", "fadvise64"} {
		b := newBroker(t, "--port", "0", "--data-dir", t.TempDir()).Forbid(name).StartAndAwait()
		create(t, b, "t", 1, nil)
		fill(t, b, "t", 3, 100_000, 1<<20)
		b.Restart()
		commands(t, "--brokers", b.Kafka).Must(0, "consume t -n 3")
		b.Stop()
		if !strings.Contains(b.Log(), `refuses a system call" call=`+name) {
			t.Errorf("the log does not name %s", name)
		}
	}
}
