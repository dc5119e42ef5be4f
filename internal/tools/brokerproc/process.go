// Package brokerproc runs brokers as child processes, for the demo, the load generator and the
// tests:
//
//	p := brokerproc.Server(dir, "bin/millrace", "server", "--port", "0", "--data-dir", data)
//	defer p.Kill()
//	if err := brokerproc.StartAll(ctx, time.Minute, p); err != nil {
//		return err
//	}
//	client, err := kgo.NewClient(kgo.SeedBrokers(p.Kafka))
package brokerproc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// Process is a broker, or another server, in a process of its own. After its end it can be started
// again, with the same command and the same log.
type Process struct {
	Command []string      // program and arguments
	Env     []string      // environment; nil: that of this process
	Kafka   string        // address for clients, HOST:PORT, or "" on a controller; set by Ready
	Admin   string        // address of the admin listener, or ""; set by Ready
	Schemas string        // address of the schema registry, or ""; set by Ready
	Cmd     *exec.Cmd     // the latest start, or nil; ProcessState is valid after Exited is closed
	Exited  chan struct{} // closed when that process has ended

	ReadyWhen func() bool // the condition of AwaitReady; set by Server and Listening

	dir       string
	explained atomic.Bool // Kill or Stop has ended the process, or Explain has reported its end
}

// New prepares a process. Its output is appended to server.log in dir, which must exist.
func New(dir string, command ...string) *Process {
	return &Process{dir: dir, Command: command}
}

// Server is like New for the servers of the millrace binary. They write a file in dir when they are
// ready, which Ready reads.
func Server(dir string, command ...string) *Process {
	p := New(dir, command...)
	p.Command = append(p.Command[:len(command):len(command)], "--ports-file", p.portsFile())
	p.ReadyWhen = p.Ready
	return p
}

// Listening is like New for any broker. It is ready when its address for clients accepts a
// connection.
func Listening(dir, address string, command ...string) *Process {
	return &Process{dir: dir, Command: command, Kafka: address, ReadyWhen: Accepts(address)}
}

func (p *Process) portsFile() string { return filepath.Join(p.dir, "ports.json") }
func (p *Process) logFile() string   { return filepath.Join(p.dir, "server.log") }

// Start starts the process without waiting until it is ready, because a node of a cluster is ready
// only when others run, too.
//
// The process leads a process group, so Ctrl-C in a terminal does not reach it. The kernel kills it
// when the thread that started it ends, which is at the latest when this process ends. Goroutines
// must therefore unlock their threads before they end.
func (p *Process) Start() error {
	if err := os.Remove(p.portsFile()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	log, err := os.OpenFile(p.logFile(), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close() // the process has its own file descriptor
	cmd := exec.Command(p.Command[0], p.Command[1:]...)
	cmd.Env = p.Env
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = ownGroup()
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	p.explained.Store(false)
	p.Cmd, p.Exited = cmd, exited
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		// The rest of the group ends, too, such as the broker that a shell script has started.
		killGroup(cmd.Process.Pid)
		close(exited)
	}()
	return nil
}

// Await polls until ready returns true. It fails if the process ends before.
func (p *Process) Await(ctx context.Context, limit time.Duration, ready func() bool) error {
	for waited := time.Duration(0); waited < limit; {
		began := time.Now()
		if ready() {
			return nil
		}
		select {
		case <-time.After(time.Millisecond + waited/100):
		case <-ctx.Done():
			return ctx.Err()
		case <-p.Exited:
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return p.Explain(errors.New("the broker did not start"))
		}
		// If the whole machine was stopped, that time does not count.
		waited += min(time.Since(began), time.Second)
	}
	return fmt.Errorf("the broker was not ready within %v; end of its log:\n%s", limit, p.Tail(10))
}

// AwaitReady waits until the process is ready.
func (p *Process) AwaitReady(ctx context.Context, limit time.Duration) error {
	return p.Await(ctx, limit, p.ReadyWhen)
}

// StartAll starts the processes, and then waits until each one is ready.
func StartAll(ctx context.Context, limit time.Duration, all ...*Process) error {
	for _, p := range all {
		if err := p.Start(); err != nil {
			return err
		}
	}
	for _, p := range all {
		if err := p.AwaitReady(ctx, limit); err != nil {
			return err
		}
	}
	return nil
}

// Ready reports whether a process of Server is ready, and sets its addresses.
func (p *Process) Ready() bool {
	text, err := os.ReadFile(p.portsFile())
	if err != nil {
		return false
	}
	var ports struct {
		Kafka, Admin, Schemas string
		PID                   int
	}
	if json.Unmarshal(text, &ports) != nil || (ports.Kafka == "" && ports.PID == 0) {
		return false
	}
	p.Kafka = ports.Kafka
	p.Admin = ports.Admin
	p.Schemas = ports.Schemas
	return true
}

// Accepts returns a condition for Await: a connection to the address succeeds.
func Accepts(address string) func() bool {
	return func() bool {
		conn, err := net.DialTimeout("tcp", address, time.Second)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	}
}

// Ended reports whether no process runs.
func (p *Process) Ended() bool {
	if p.Cmd == nil {
		return true
	}
	select {
	case <-p.Exited:
		return true
	default:
		return false
	}
}

// Kill ends the process with SIGKILL and waits for its end. It has no effect on a process that has
// ended.
func (p *Process) Kill() {
	if p.Cmd != nil {
		p.explained.Store(true)
		_ = p.Cmd.Process.Kill() // the process may have ended
		<-p.Exited
	}
}

// Stop ends the process with SIGTERM, or with SIGKILL after the limit. It returns an error if the
// process has not shut down cleanly, also if it had ended by itself. It returns nil after Kill, and
// after Explain has reported the end.
func (p *Process) Stop(limit time.Duration) error {
	if p.Cmd == nil || p.explained.Swap(true) {
		return nil
	}
	_ = p.Cmd.Process.Signal(syscall.SIGTERM) // the process may have ended
	select {
	case <-p.Exited:
	case <-time.After(limit):
		p.Kill()
		return fmt.Errorf("the broker did not stop within %v and was killed; end of its log:\n%s", limit, p.Tail(10))
	}
	// A Java program exits with 143 after SIGTERM.
	if code := p.Cmd.ProcessState.ExitCode(); code != 0 && code != 143 {
		return fmt.Errorf("the broker did not shut down cleanly: %v; end of its log:\n%s", p.Cmd.ProcessState, p.Tail(10))
	}
	return nil
}

// Explain adds the end of the log to an error if the process has ended by itself. It does so once.
func (p *Process) Explain(err error) error {
	if p.Cmd == nil || !p.Ended() || p.explained.Swap(true) {
		return err
	}
	return fmt.Errorf("%w\nthe broker process ended (%v); end of its log:\n%s", err, p.Cmd.ProcessState, p.Tail(10))
}

// Log returns the output of all starts.
func (p *Process) Log() string {
	text, _ := os.ReadFile(p.logFile()) // missing before the first start
	return string(text)
}

// Tail returns the last lines of the log, indented.
func (p *Process) Tail(n int) string {
	lines := strings.Split(strings.TrimRight(p.Log(), "\n"), "\n")
	return "  " + strings.Join(lines[max(0, len(lines)-n):], "\n  ")
}
