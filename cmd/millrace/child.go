package main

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
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// child is a temporary broker, or another server of this binary.
type child struct {
	*brokerproc.Process
	dir        string // has all files of the child
	begin      time.Time
	readyAfter time.Duration
}

// childOptions describe a child that starts alone.
type childOptions struct {
	name   string   // part of the name of its directory, millrace-NAME-*
	parent string   // parent of that directory; default: the directory for temporary files
	cpus   []int    // processors; default: all
	args   []string // arguments of this binary; a port, a ports file and a data directory are added
}

// newChild prepares this binary as a child. dir must exist.
func newChild(dir string, args ...string) (*child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c := &child{dir: dir, Process: brokerproc.Server(dir, append([]string{self}, args...)...)}
	c.Command = append(c.Command, "--data-dir", filepath.Join(dir, "data"))
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "MILLRACE_") {
			c.Env = append(c.Env, variable)
		}
	}
	return c, nil
}

// startChild starts a child and waits until it is ready. After an error the child is returned, too,
// and the caller has to stop it.
func startChild(ctx context.Context, o childOptions) (*child, error) {
	dir, err := os.MkdirTemp(o.parent, "millrace-"+o.name+"-")
	if err != nil {
		return nil, err
	}
	c, err := newChild(dir, append(o.args[:len(o.args):len(o.args)], "--port", "0")...)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	if err := c.launch(o.cpus); err != nil {
		return c, err
	}
	return c, c.await(ctx)
}

// launch starts the process on some processors, or on all. The kernel kills it when the thread that
// started it ends, so the calling goroutine keeps its thread. It must live as long as the child.
func (c *child) launch(cpus []int) error {
	runtime.LockOSThread()
	c.begin = time.Now()
	return onCPUs(cpus, c.Start)
}

// await waits until the broker is ready.
func (c *child) await(ctx context.Context) error {
	err := c.Await(ctx, time.Minute, c.Ready)
	c.readyAfter = time.Since(c.begin)
	return err
}

// withChild starts a child, runs f and stops the child. If the child ends early, the context of f
// ends.
func withChild(ctx context.Context, o childOptions, f func(context.Context, *child) error) (err error) {
	// If the reader of the output ends, this process must still stop the child.
	signal.Ignore(syscall.SIGPIPE)
	c, err := startChild(ctx, o)
	if c != nil {
		before := atSecondSignal
		atSecondSignal = func() { c.kill(); before() }
		defer func() {
			atSecondSignal = before
			err = errors.Join(err, c.stopAndRemove(false))
		}()
	}
	if err != nil {
		return err
	}
	within, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Ends when the child is stopped, at the latest.
	go func() { <-c.Exited; cancel(bench.ErrBrokerEnded) }()
	if err := f(within, c); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return c.Explain(ofCause(within, err))
	}
	return nil
}

// ofCause returns the reason why the context ended, if it did. Errors of connections may arrive
// shortly before the end of the broker is known, and they would hide it.
func ofCause(ctx context.Context, err error) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(200 * time.Millisecond):
		return err
	}
}

// target returns the child as a target of a benchmark.
func (c *child) target(name string) bench.Target {
	return bench.Target{Name: name, Brokers: []string{c.Kafka}, Pids: []int{c.Cmd.Process.Pid}}
}

// stop shuts down the broker, or kills it after 30 seconds.
func (c *child) stop() error { return c.Stop(30 * time.Second) }

// stopAndRemove stops the broker, and removes its directory or prints its path.
func (c *child) stopAndRemove(keep bool) error {
	return errors.Join(c.stop(), removeUnless(keep, c.dir))
}

func removeUnless(keep bool, dir string) error {
	if keep {
		fmt.Fprintf(os.Stderr, "kept: %s\n", dir)
		return nil
	}
	return os.RemoveAll(dir)
}

// kill kills the broker and removes its directory.
func (c *child) kill() {
	c.Kill()
	_ = os.RemoveAll(c.dir)
}
