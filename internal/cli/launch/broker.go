// Package launch starts temporary brokers as child processes of this binary, and removes them at
// the end. It also pins processes to processors, and finds the process that holds a port.
package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// Broker is a temporary broker, or another server of this binary.
type Broker struct {
	*brokerproc.Process
	Dir        string // directory with all files of the child
	begin      time.Time
	ReadyAfter time.Duration
}

// Options describe a broker that starts alone.
type Options struct {
	Name   string   // part of the name of its directory, millrace-NAME-*
	Parent string   // parent of that directory; default: the directory for temporary files
	CPUs   []int    // processors; default: all
	Args   []string // arguments of this binary; a port, a ports file and a data directory are added
}

// newBroker prepares this binary as a child process. dir must exist.
func newBroker(dir string, args ...string) (*Broker, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c := &Broker{Dir: dir, Process: brokerproc.Server(dir, append([]string{self}, args...)...)}
	c.Command = append(c.Command, "--data-dir", filepath.Join(dir, "data"))
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "MILLRACE_") {
			c.Env = append(c.Env, variable)
		}
	}
	return c, nil
}

// Start starts a broker and waits until it is ready. After an error the broker is returned, too,
// and the caller has to stop it.
func Start(ctx context.Context, o Options) (*Broker, error) {
	dir, err := os.MkdirTemp(o.Parent, "millrace-"+o.Name+"-")
	if err != nil {
		return nil, err
	}
	c, err := newBroker(dir, append(o.Args[:len(o.Args):len(o.Args)], "--port", "0")...)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	if err := c.startOn(o.CPUs); err != nil {
		return c, err
	}
	return c, c.await(ctx)
}

// startOn starts the process on some processors, or on all. The kernel kills it when the thread
// that started it ends, so the calling goroutine keeps its thread. It must live as long as the
// broker.
func (c *Broker) startOn(cpus []int) error {
	runtime.LockOSThread()
	c.begin = time.Now()
	return onCPUs(cpus, c.Start)
}

// await waits until the broker is ready.
func (c *Broker) await(ctx context.Context) error {
	err := c.Await(ctx, time.Minute, c.Ready)
	c.ReadyAfter = time.Since(c.begin)
	return err
}

// WithBroker starts a broker, runs f and stops the broker. If the broker ends early, the context of
// f ends.
func WithBroker(ctx context.Context, o Options, f func(context.Context, *Broker) error) (err error) {
	// If the reader of the output ends, this process must still stop the broker.
	signal.Ignore(syscall.SIGPIPE)
	c, err := Start(ctx, o)
	if c != nil {
		before := cli.AtSecondSignal
		cli.AtSecondSignal = func() { c.KillAndRemove(); before() }
		defer func() {
			cli.AtSecondSignal = before
			err = errors.Join(err, c.StopAndRemove(false))
		}()
	}
	if err != nil {
		return err
	}
	within, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Ends when the broker is stopped, at the latest.
	go func() { <-c.Exited; cancel(bench.ErrBrokerEnded) }()
	if err := f(within, c); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return c.Explain(CauseOr(within, err))
	}
	return nil
}

// CauseOr returns the reason why the context ended, if it did. Errors of connections may arrive
// shortly before the end of the broker is known, and they would hide it.
func CauseOr(ctx context.Context, err error) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(200 * time.Millisecond):
		return err
	}
}

// Target returns the broker as a target of a benchmark.
func (c *Broker) Target(name string) bench.Target {
	return bench.Target{Name: name, Brokers: []string{c.Kafka}, Pids: []int{c.Cmd.Process.Pid}}
}

// Shutdown shuts down the broker, or kills it after 30 seconds.
func (c *Broker) Shutdown() error { return c.Stop(30 * time.Second) }

// StopAndRemove stops the broker, and removes its directory or prints its path.
func (c *Broker) StopAndRemove(keep bool) error {
	return errors.Join(c.Shutdown(), removeUnless(keep, c.Dir))
}

func removeUnless(keep bool, dir string) error {
	if keep {
		fmt.Fprintf(os.Stderr, "kept: %s\n", dir)
		return nil
	}
	return os.RemoveAll(dir)
}

// KillAndRemove kills the broker and removes its directory.
func (c *Broker) KillAndRemove() {
	c.Kill()
	_ = os.RemoveAll(c.Dir)
}
