package e2e

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

// Exit codes of an unusable result and of a failed verification.
const (
	exitUnsound    = 4
	exitUnverified = 3
)

// A generator that does not get enough processor time reports its result as invalid, because the
// figures do not describe the broker.
func TestBenchCallsAStarvedGeneratorInvalid(t *testing.T) {
	effort.OnlyFull(t, "three runs that compare the generator with a quick broker")
	for _, c := range []struct {
		name   string
		args   []string
		starve func(t *testing.T, generator *exec.Cmd)
	}{
		{"stands still half of the time", []string{"--rate", "200"}, func(t *testing.T, generator *exec.Cmd) {
			begin(t, generator)
			go interrupt(generator.Process, 150*time.Millisecond) // until the process has ended
		}},
		{"stands still half of the time, as a real client", []string{"--rate", "200", "--mode", "kgo", "--batch-records", "100"}, func(t *testing.T, generator *exec.Cmd) {
			begin(t, generator)
			go interrupt(generator.Process, 150*time.Millisecond) // until the process has ended
		}},
		{"shares a core with those that never sleep", []string{"--rate", "50k/s", "--in-flight", "100"}, crowd},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := start(t, t.TempDir(), 0)
			result, code, said := generate(t, exec.Command(millrace, append([]string{"bench", "run", "-b", b.Kafka, "--warmup", "0s", "--duration", "3s", "-o", "json"}, c.args...)...), c.starve)
			t.Logf("exit code %d: %q", code, result.Invalid)
			if !result.Verdict.Intact() {
				t.Errorf("%v %q", result.Verdict, result.Verdict.Examples)
			}
			if code != exitUnsound || result.Sound() || len(result.Invalid) == 0 {
				t.Errorf("exit code %d, invalid %q; want code %d and a reason\n%s", code, result.Invalid, exitUnsound, said)
			}
		})
	}
}

// The generator is suspended at its first request, for half of its schedule.
// Its window of requests is never full, so the delay cannot count as the broker's.
func TestBenchCallsASuspendedGeneratorInvalid(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"raw", "kgo"} {
		t.Run(mode, func(t *testing.T) {
			started := make(chan *os.Process, 1)
			m := newMeddler(t, func(*wire.ProduceRequest) fate {
				p := <-started
				_ = p.Signal(syscall.SIGSTOP) // the result shows a failure
				time.AfterFunc(time.Second, func() { _ = p.Signal(syscall.SIGCONT) })
				return passed
			}, 0)
			generator := exec.Command(millrace, "bench", "run", "-b", m.address, "--mode", mode, "--rate", "100", "--in-flight", "200", "--batch-records", "2",
				"--warmup", "0s", "--duration", "2s", "-c", "millrace.durability=os", "-o", "json")
			result, code, said := generate(t, generator, func(t *testing.T, generator *exec.Cmd) {
				begin(t, generator)
				started <- generator.Process
			})
			if !result.Verdict.Intact() {
				t.Errorf("%v %q", result.Verdict, result.Verdict.Examples)
			}
			if code != exitUnsound || result.Sound() || !strings.Contains(strings.Join(result.Invalid, "\n"), "the generator was late") {
				t.Errorf("exit code %d, invalid %q; want code %d and a late generator\n%s", code, result.Invalid, exitUnsound, said)
			}
		})
	}
}

// generate runs a generator and decodes its JSON result.
func generate(t *testing.T, generator *exec.Cmd, begin func(*testing.T, *exec.Cmd)) (result *bench.Result, code int, said string) {
	t.Helper()
	var out, errs bytes.Buffer
	generator.Stdout, generator.Stderr = &out, &errs
	generator.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // the child is killed when this thread ends
	defer runtime.UnlockOSThread()
	begin(t, generator)
	giveUp := time.AfterFunc(wait.Limit, func() { _ = generator.Process.Kill() })
	defer giveUp.Stop()
	_ = generator.Wait() // the exit code is checked below
	if err := json.Unmarshal(out.Bytes(), &result); err != nil {
		t.Fatalf("%v: %s", err, errs.String())
	}
	return result, generator.ProcessState.ExitCode(), errs.String()
}

func begin(t *testing.T, generator *exec.Cmd) {
	t.Helper()
	if err := generator.Start(); err != nil {
		t.Fatal(err)
	}
}

// interrupt stops a process repeatedly until it has ended. It is stopped for half of the time.
func interrupt(p *os.Process, every time.Duration) {
	turn := time.NewTicker(every)
	defer turn.Stop()
	for {
		<-turn.C
		if p.Signal(syscall.SIGSTOP) != nil {
			return
		}
		<-turn.C
		if p.Signal(syscall.SIGCONT) != nil {
			return
		}
	}
}

// crowd starts the generator on one processor together with four busy processes.
func crowd(t *testing.T, generator *exec.Cmd) {
	var before, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		t.Fatal(err)
	}
	for cpu := range 1024 {
		if before.IsSet(cpu) {
			one.Set(cpu)
			break
		}
	}
	if err := unix.SchedSetaffinity(0, &one); err != nil { // for this thread and its children
		t.Fatal(err)
	}
	defer func() { _ = unix.SchedSetaffinity(0, &before) }()
	for range 4 {
		spin := exec.Command("sh", "-c", "while :; do :; done")
		spin.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		begin(t, spin)
		t.Cleanup(func() {
			_ = spin.Process.Kill()
			_ = spin.Wait()
		})
	}
	begin(t, generator)
}
