package brokerproc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

// shell prepares a server that is a shell script. $1 is its ports file.
func shell(t *testing.T, script string) *Process {
	t.Helper()
	p := Server(t.TempDir(), "sh", "-c", script)
	t.Cleanup(p.Kill)
	return p
}

// begin starts a process and waits until it is ready.
func begin(t *testing.T, p *Process) {
	t.Helper()
	if err := StartAll(t.Context(), wait.Limit, p); err != nil {
		t.Fatal(err)
	}
}

const (
	ready = `echo starting; echo '{"kafka": "127.0.0.1:1", "admin": "127.0.0.1:2", "pid": 3}' >$1.tmp; mv $1.tmp $1; `
	serve = `while :; do sleep 0.01; done`
)

func mustContain(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Errorf("%q is missing in the error: %v", w, err)
		}
	}
}

func TestRestartKeepsTheLog(t *testing.T) {
	p := shell(t, `trap 'echo stopping; exit 0' TERM; `+ready+serve)
	begin(t, p)
	if p.Kafka != "127.0.0.1:1" || p.Admin != "127.0.0.1:2" {
		t.Errorf("addresses %q and %q", p.Kafka, p.Admin)
	}
	if group, err := syscall.Getpgid(p.Cmd.Process.Pid); err != nil || group != p.Cmd.Process.Pid {
		t.Errorf("process %d is in group %d, %v: Ctrl-C would reach it", p.Cmd.Process.Pid, group, err)
	}
	p.Kill()
	if status := p.Cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGKILL || !p.Ended() {
		t.Errorf("after Kill: %v", p.Cmd.ProcessState)
	}
	if err := p.Stop(time.Second); err != nil {
		t.Errorf("stop after a kill: %v", err)
	}
	begin(t, p)
	if err := p.Stop(wait.Limit); err != nil {
		t.Error(err)
	}
	if got, want := p.Log(), "starting\nstarting\nstopping\n"; got != want {
		t.Errorf("the log is %q, not %q", got, want)
	}
	if got := p.Tail(1); got != "  stopping" {
		t.Errorf("the last line is %q", got)
	}
}

// The file of a killed process still exists when the next one starts.
func TestOldPortsFileDoesNotCount(t *testing.T) {
	p := shell(t, `[ -e $1.old ] && exit 7; touch $1.old; `+ready+serve)
	begin(t, p)
	p.Kill()
	mustContain(t, StartAll(t.Context(), wait.Limit, p), "did not start", "exit status 7")
}

func TestAwaitExplainsFailures(t *testing.T) {
	p := shell(t, `echo no space left; exit 3`)
	mustContain(t, StartAll(t.Context(), wait.Limit, p), "did not start", "exit status 3", "no space left")

	slow := shell(t, `echo recovering; `+serve)
	if err := errors.Join(slow.Start(), slow.Await(t.Context(), wait.Limit, func() bool { return slow.Log() != "" })); err != nil {
		t.Fatal(err)
	}
	mustContain(t, slow.Await(t.Context(), 10*time.Millisecond, slow.Ready), "not ready within 10ms", "recovering")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := slow.Await(ctx, wait.Limit, slow.Ready); !errors.Is(err, context.Canceled) {
		t.Errorf("after Ctrl-C: %v", err)
	}
	if err := New(t.TempDir(), "/does/not/exist").Start(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing program: %v", err)
	}
}

func TestStopReportsBadEnds(t *testing.T) {
	for _, c := range []struct{ name, script, want string }{
		{"exit code", `trap 'echo cannot flush; exit 5' TERM; ` + ready + serve, "exit status 5"},
		{"hangs", `trap 'echo cannot flush' TERM; ` + ready + serve, "did not stop within 300ms and was killed"},
		{"no handler", `echo cannot flush; ` + ready + serve, "signal: terminated"},
		{"Java", `trap 'exit 143' TERM; ` + ready + serve, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := shell(t, c.script)
			begin(t, p)
			limit := wait.Limit
			if c.name == "hangs" {
				limit = 300 * time.Millisecond
			}
			err := p.Stop(limit)
			if c.want != "" {
				mustContain(t, err, c.want, "cannot flush")
			} else if err != nil {
				t.Error(err)
			}
			if !p.Ended() {
				t.Error("the process still runs")
			}
		})
	}
}

// Only the end of a process that nobody has stopped is a reason for other errors.
func TestExplainNamesUnexpectedEnds(t *testing.T) {
	failed := errors.New("request failed")
	p := shell(t, ready+`read -r _ <$1.pipe; echo out of memory; exit 2`)
	if err := syscall.Mkfifo(p.portsFile()+".pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	fail := func() {
		begin(t, p)
		if err := p.Explain(failed); err != failed {
			t.Errorf("while it runs: %v", err)
		}
		if err := os.WriteFile(p.portsFile()+".pipe", []byte("\n"), 0); err != nil {
			t.Fatal(err)
		}
		<-p.Exited
	}
	fail()
	mustContain(t, p.Explain(failed), "request failed", "the broker process ended (exit status 2)", "out of memory")
	if err := p.Stop(time.Second); err != nil {
		t.Errorf("the end was reported twice: %v", err)
	}
	fail()
	mustContain(t, p.Stop(time.Second), "exit status 2")
	if err := p.Explain(failed); err != failed {
		t.Errorf("after Stop: %v", err)
	}
}

// A shell script may start the broker instead of replacing itself by it.
func TestKillEndsTheGroup(t *testing.T) {
	p := shell(t, ready+`sleep 1000 & echo $!; wait`)
	begin(t, p)
	var pid int
	if err := p.Await(t.Context(), wait.Limit, func() bool { _, err := fmt.Sscanf(p.Log(), "starting\n%d\n", &pid); return err == nil }); err != nil {
		t.Fatal(err)
	}
	p.Kill()
	wait.For(t, "the end of the child of the shell", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err != nil || strings.Contains(string(stat), ") Z") // a zombie, if nobody waits for orphans
	})
}

func TestClusterSettings(t *testing.T) {
	c := Cluster{Clients: []string{"a:1", "b:2"}, Controllers: []string{"a:3", "b:4"}}
	got := strings.Join(Options(c.Settings(1)...), " ")
	if want := "-o node.id=2 -o listeners=PLAINTEXT://b:2,CONTROLLER://b:4 -o controller.quorum.voters=1@a:3,2@b:4"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	alone, err := NewCluster(1)
	if err != nil {
		t.Fatal(err)
	}
	if got := alone.Settings(0); len(got) != 2 || got[1] != "listeners=PLAINTEXT://"+alone.Clients[0] {
		t.Errorf("a single node has %q", got)
	}
	three, err := NewCluster(3)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, address := range append(three.Clients, three.Controllers...) {
		if seen[address] || strings.HasPrefix(address, "127.0.0.1:") {
			t.Errorf("%s is used twice, or can be taken by a client", address)
		}
		seen[address] = true
	}
}

func TestIsolatedClustersShareNoHost(t *testing.T) {
	seen := map[string]bool{"127.0.0.1": true, "127.0.0.2": true}
	for range 2 {
		c, err := NewIsolatedCluster(3)
		if err != nil {
			t.Fatal(err)
		}
		for i, address := range c.Clients {
			host, _, _ := strings.Cut(address, ":")
			if seen[host] || !strings.HasPrefix(c.Controllers[i], host+":") || c.Controllers[i] == address {
				t.Errorf("node %d has %s and %s, and these hosts are in use: %v", i+1, address, c.Controllers[i], seen)
			}
			seen[host] = true
		}
	}
}
