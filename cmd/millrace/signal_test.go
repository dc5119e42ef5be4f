package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// launched is a running process of the binary under test, with its output.
type launched struct {
	*exec.Cmd
	stdout, stderr watched
}

// watched is a writer that can wait for a text.
type watched struct {
	text chan string
	all  bytes.Buffer // may be read after the process has ended
}

func (w *watched) Write(p []byte) (int, error) {
	w.all.Write(p)
	select {
	case w.text <- w.all.String():
	default: // no test waits for more
	}
	return len(p), nil
}

func (w *watched) wait(t *testing.T, part string) {
	t.Helper()
	for limit := time.After(wait.Limit); ; {
		select {
		case text := <-w.text:
			if strings.Contains(text, part) {
				return
			}
		case <-limit:
			t.Fatalf("%q did not come", part)
		}
	}
}

func startCommand(t *testing.T, env []string, args ...string) *launched {
	t.Helper()
	l := &launched{Cmd: exec.Command(binary, args...)}
	l.stdout.text, l.stderr.text = make(chan string, 1000), make(chan string, 1000)
	l.Stdout, l.Stderr = &l.stdout, &l.stderr
	l.Env = append(append(os.Environ(), "MILLRACE_BROKERS="+kafka), env...)
	l.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return l
}

func (l *launched) run(t *testing.T) {
	t.Helper()
	if err := l.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Process.Kill() })
}

// ends waits for the process and checks its exit code.
func (l *launched) ends(t *testing.T, want int) {
	t.Helper()
	over := time.AfterFunc(wait.Limit, func() { _ = l.Process.Kill() })
	_ = l.Wait() // the exit code is checked below
	over.Stop()
	if got := l.ProcessState.ExitCode(); got != want {
		t.Errorf("%v, want exit code %d; stderr:\n%s", l.ProcessState, want, l.stderr.all.String())
	}
}

func (l *launched) signal(t *testing.T, s syscall.Signal) {
	t.Helper()
	if err := l.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// suspend stops a process, and waits until all its threads have stopped. Until then a thread may
// still answer a request.
func suspend(t *testing.T, p *os.Process) {
	t.Helper()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the threads to stop", func() bool {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.Pid))
		return len(threads) > 0 && !slices.ContainsFunc(threads, func(file string) bool {
			status, err := os.ReadFile(file)
			return err == nil && !bytes.Contains(status, []byte("State:\tT"))
		})
	})
}

// waitForRecord waits until a topic exists and begins with a record with this value.
func waitForRecord(t *testing.T, address, topic, value string) {
	t.Helper()
	wait.ForNoError(t, "the first record of "+topic, func() error {
		if out, stderr, exit := millrace(t, "consume", topic, "-b", address, "-n", "1"); exit != 0 || out != value+"\n" {
			return fmt.Errorf("exit code %d: %s%s", exit, out, stderr)
		}
		return nil
	})
}

func TestInterruptedConsumeExitsWith130AndHasPrintedWhatCame(t *testing.T) {
	t.Parallel()
	produce := startCommand(t, nil, "produce", "sig-consume")
	produce.Stdin = strings.NewReader("one\ntwo\n")
	produce.run(t)
	produce.ends(t, 0)
	c := startCommand(t, nil, "consume", "sig-consume")
	c.run(t)
	c.stdout.wait(t, "two\n")
	c.signal(t, syscall.SIGINT)
	c.ends(t, 130)
	if got := c.stdout.all.String() + c.stderr.all.String(); got != "one\ntwo\n" {
		t.Errorf("printed %q", got)
	}
}

func TestInterruptedProduceSendsWhatItHasRead(t *testing.T) {
	t.Parallel()
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	defer in.Close()
	p := startCommand(t, nil, "produce", "sig-produce")
	p.Stdin = in
	p.run(t)
	if _, err := out.WriteString("read\n"); err != nil {
		t.Fatal(err)
	}
	// The record is printed while the producer still waits for more input.
	waitForRecord(t, kafka, "sig-produce", "read")
	p.signal(t, syscall.SIGTERM)
	p.ends(t, 128+15)
}

// timeout(1) signals the process and then its process group, which includes the process again. This
// counts as one signal.
func TestSignalThatComesTwiceAtOnceCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal)
		var got []string
		go handleSignals(signals, func(syscall.Signal) { got = append(got, "stop") }, func(syscall.Signal) { got = append(got, "cut") })
		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM
		time.Sleep(duplicateWindow)
		signals <- syscall.SIGCONT
		synctest.Wait()
		if !slices.Equal(got, []string{"stop"}) {
			t.Errorf("at once: %q", got)
		}
		time.Sleep(time.Nanosecond)
		signals <- syscall.SIGTERM
		synctest.Wait()
		if !slices.Equal(got, []string{"stop", "cut"}) {
			t.Errorf("once more: %q", got)
		}
		close(signals)
	})
}

// A signal that arrives just before the exit must not kill the process, which would lose the exit
// code.
func TestSignalsDuringTheExitKeepTheExitCode(t *testing.T) {
	t.Parallel()
	produce := startCommand(t, nil, "produce", "sig-exit")
	produce.Stdin = strings.NewReader("one\n")
	produce.run(t)
	produce.ends(t, 0)
	for range 10 {
		c := startCommand(t, nil, "consume", "sig-exit")
		c.run(t)
		c.stdout.wait(t, "one\n")
		var signals sync.WaitGroup
		signals.Go(func() {
			for c.Process.Signal(syscall.SIGINT) == nil { // fails once the process has ended
			}
		})
		c.ends(t, 130)
		signals.Wait()
	}
}

func TestNohupKeepsACommandRunning(t *testing.T) {
	t.Parallel()
	produce := startCommand(t, nil, "produce", "sig-nohup")
	produce.Stdin = strings.NewReader("one\n")
	produce.run(t)
	produce.ends(t, 0)
	c := startCommand(t, nil, "consume", "sig-nohup")
	c.Path, c.Args = "/bin/sh", append([]string{"sh", "-c", `exec nohup "$@"`, "sh"}, c.Args...)
	c.run(t)
	c.stdout.wait(t, "one\n")
	c.signal(t, syscall.SIGHUP)
	c.signal(t, syscall.SIGTERM)
	c.ends(t, 128+15) // the first signal that counts decides the exit code
}

// Ctrl-C on `millrace server 2>&1 | tee log` ends tee before the server has logged its shutdown.
func TestServerStopsCleanlyWithoutAReaderOfItsLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	_ = in.Close() // nothing was read
	s := startCommand(t, nil, "server", "--port", "0", "--data-dir", filepath.Join(dir, "data"), "--ports-file", filepath.Join(dir, "ports.json"))
	s.Stderr = out
	s.run(t)
	waitForFile(t, filepath.Join(dir, "ports.json"))
	s.signal(t, syscall.SIGINT)
	s.ends(t, 0)
	if _, err := os.Stat(filepath.Join(dir, "data", ".kafka_cleanshutdown")); err != nil {
		t.Error(err)
	}
}

func TestInterruptedConsumeDoesNotWaitForABrokerThatHangs(t *testing.T) {
	t.Parallel()
	broker := startServer(t, t.TempDir())
	p := startCommand(t, nil, "produce", "hangs", "-b", broker.Kafka)
	p.Stdin = strings.NewReader("one\n")
	p.run(t)
	p.ends(t, 0)
	c := startCommand(t, nil, "consume", "hangs", "-b", broker.Kafka, "--timeout", "10m")
	c.run(t)
	c.stdout.wait(t, "one\n")
	suspend(t, broker.Cmd.Process)
	c.signal(t, syscall.SIGINT)
	c.ends(t, 130)
}

func TestConsumeGivesUpOnABrokerThatIsGone(t *testing.T) {
	t.Parallel()
	broker := startServer(t, t.TempDir())
	address := broker.Kafka
	p := startCommand(t, nil, "produce", "gone", "-b", address)
	p.Stdin = strings.NewReader("one\n")
	p.run(t)
	p.ends(t, 0)
	c := startCommand(t, nil, "consume", "gone", "-b", address, "--timeout", "1s")
	c.run(t)
	c.stdout.wait(t, "one\n")
	broker.Kill()
	c.ends(t, cli.ExitTimeout)
	if got := c.stderr.all.String(); !strings.HasPrefix(got, "millrace: no response from "+address+" for 1s\n") {
		t.Errorf("stderr:\n%s", got)
	}
}

func TestSecondInterruptEndsAtOnce(t *testing.T) {
	t.Parallel()
	broker := startServer(t, t.TempDir())
	address := broker.Kafka
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	defer in.Close()
	p := startCommand(t, nil, "produce", "sig-twice", "-b", address, "--timeout", "10m")
	p.Stdin = in
	p.run(t)
	if _, err := out.WriteString("first\n"); err != nil {
		t.Fatal(err)
	}
	waitForRecord(t, address, "sig-twice", "first")
	// The broker does not answer any more. The first Ctrl-C waits for the acknowledgement, and the
	// second one does not.
	suspend(t, broker.Cmd.Process)
	if _, err := out.WriteString("second\n"); err != nil {
		t.Fatal(err)
	}
	p.stderr.wait(t, "note: no broker responds") // produce has read the record and waits
	p.signal(t, syscall.SIGINT)
	gone := make(chan struct{})
	go func() { p.ends(t, 130); close(gone) }()
	wait.For(t, "the end of produce", func() bool {
		select {
		case <-gone:
			return true
		default:
			_ = p.Process.Signal(syscall.SIGINT) // ignored until the duplicateWindow has passed
			return false
		}
	})
}

// demoLeftovers lists the files that a demo has left in its directory, and the brokers that still
// run from there.
func demoLeftovers(t *testing.T, tmp string) []string {
	t.Helper()
	var left []string
	entries, err := os.ReadDir(tmp)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		left = append(left, e.Name())
	}
	processes, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range processes {
		if text, err := os.ReadFile(p); err == nil && bytes.Contains(text, []byte(tmp)) {
			left = append(left, p)
		}
	}
	return left
}

// startDemo starts a demo that measures for ten minutes, and waits until it has created the topic
// of the measurement.
func startDemo(t *testing.T, tmp string) *launched {
	t.Helper()
	text := testfile.Temp(t, "text", strings.Repeat("a line\n", 1000))
	d := startCommand(t, []string{"TMPDIR=" + tmp}, "demo", "--input", text, "--duration", "10m", "--progress", "plain")
	d.run(t)
	waitForFile(t, filepath.Join(tmp, "millrace-demo-*", "data", "millrace-bench-*"))
	return d
}

func TestInterruptedDemoLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		signal syscall.Signal
		times  int
		exit   int
	}{{"Ctrl-C", syscall.SIGINT, 1, 130}, {"SIGTERM", syscall.SIGTERM, 1, 143}, {"Ctrl-C twice", syscall.SIGINT, 2, 130}} {
		tmp := t.TempDir()
		d := startDemo(t, tmp)
		if len(demoLeftovers(t, tmp)) < 2 {
			t.Fatal("the demo's directory and broker are not where this test looks")
		}
		for range test.times {
			d.signal(t, test.signal)
		}
		d.ends(t, test.exit)
		if left := demoLeftovers(t, tmp); len(left) > 0 {
			t.Errorf("%s: left behind: %v", test.name, left)
		}
	}
}

func TestDemoWhoseBrokerDiesSaysSoAndLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	tmp := t.TempDir()
	d := startDemo(t, tmp)
	for _, left := range demoLeftovers(t, tmp) {
		if pid, ok := strings.CutSuffix(strings.TrimPrefix(left, "/proc/"), "/cmdline"); ok {
			n, err := strconv.Atoi(pid)
			if err != nil {
				t.Fatal(err)
			}
			if err := syscall.Kill(n, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
		}
	}
	d.ends(t, cli.ExitFailed)
	if got := d.stderr.all.String(); !strings.Contains(got, "the broker process ended (signal: killed)") || strings.Count(got, "end of its log") != 1 {
		t.Errorf("stderr:\n%s", got)
	}
	if left := demoLeftovers(t, tmp); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestKilledDemoTakesItsBrokerWithIt(t *testing.T) {
	t.Parallel()
	tmp := t.TempDir()
	d := startDemo(t, tmp)
	d.signal(t, syscall.SIGKILL)
	d.ends(t, -1)
	// The directory itself remains.
	wait.For(t, "the end of the broker", func() bool { return len(demoLeftovers(t, tmp)) <= 1 })
}

// An interrupted benchmark removes its broker and the directory of the broker.
func TestInterruptedBenchPutsItsBrokerAway(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := startCommand(t, nil, "bench", "run", "--rate", "100", "--warmup", "1m", "--live", "plain")
	b.Env = append(os.Environ(), "TMPDIR="+dir)
	b.run(t)
	waitForFile(t, filepath.Join(dir, "millrace-bench-*", "data", "millrace-bench-*"))
	running, _ := filepath.Glob(filepath.Join(dir, "millrace-bench-*", "ports.json"))
	if len(running) != 1 {
		t.Errorf("brokers: %v", running)
	}
	b.signal(t, syscall.SIGINT)
	b.ends(t, 130)
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("it leaves %v behind", left)
	}
	if out := b.stdout.all.String(); out != "" {
		t.Errorf("a result of a run that was not done:\n%s", out)
	}
}

// If the broker stops answering, produce says that it waits, and sends the records later.
func TestProduceSaysThatNoBrokerAnswers(t *testing.T) {
	t.Parallel()
	server := startServer(t, t.TempDir())
	address := []string{"MILLRACE_BROKERS=" + server.Kafka}
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	defer out.Close()
	topic := startCommand(t, address, "topic", "create", "silent")
	topic.run(t)
	topic.ends(t, 0)
	p := startCommand(t, address, "produce", "silent", "--timeout", "1h")
	p.Stdin = in
	p.run(t)
	if _, err := out.WriteString("one\n"); err != nil {
		t.Fatal(err)
	}
	read := startCommand(t, address, "consume", "silent", "-n", "1")
	read.run(t)
	read.ends(t, 0)
	suspend(t, server.Cmd.Process)
	if _, err := out.WriteString("two\n"); err != nil {
		t.Fatal(err)
	}
	p.stderr.wait(t, "note: no broker responds; waiting for up to")
	if err := server.Cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	p.ends(t, 0)
}
