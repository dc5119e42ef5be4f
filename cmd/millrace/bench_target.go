package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
)

// targetFlags are the flags for the broker to measure: a running one or a temporary one.
type targetFlags struct {
	client              clientFlags
	pids                []int
	durability, dataDir string
	place               *placeFlags
	three               bool // the workload needs three brokers
}

func addTargetFlags(c *cobra.Command) *targetFlags {
	t := &targetFlags{}
	f := c.Flags()
	end := group(c, groupTarget)
	t.client.brokersFlag = addBrokers(c, &t.client.brokers, nil, "a running broker, HOST:PORT,HOST:PORT (default: start a temporary broker)")
	addSpan(c, &t.client.timeout, "timeout", 15*time.Second, "longest wait for the first answer")
	f.IntSliceVar(&t.pids, "pid", nil, "processes of the broker, to measure their resource usage (default: found by its port on this machine)")
	f.StringVar(&t.durability, "durability", "fsync", "millrace.durability of the temporary broker: fsync, replicated or os")
	f.StringVar(&t.dataDir, "data-dir", "", "parent of the temporary broker's data directory (default: the directory for temporary files)")
	t.place = addPlaceFlags(c)
	end()
	addSecurityFlags(c, &t.client.security)
	completeFlag(c, "timeout", nothing)
	completeFlag(c, "pid", nothing)
	completeFlag(c, "durability", oneOf("fsync", "replicated", "os"))
	return t
}

// ownOnly are the flags that apply only to a temporary broker.
var ownOnly = []string{"durability", "data-dir"}

// fromEnvironment reports whether the brokers come from MILLRACE_BROKERS.
func fromEnvironment(brokers []string) bool {
	named := os.Getenv("MILLRACE_BROKERS")
	return named != "" && named == strings.Join(brokers, ",")
}

// with connects to the broker or starts a temporary one, runs f with it, and cleans up. If the
// temporary broker ends early, the context of f ends.
func (t *targetFlags) with(c *cobra.Command, f func(context.Context, bench.Target) error) (err error) {
	where, err := t.place.read(c)
	if err != nil {
		return err
	}
	if err := t.client.readBrokers(); err != nil {
		return err
	}
	if len(t.client.brokers) == 0 {
		return t.withOwn(c, where, f)
	}
	for _, flag := range ownOnly {
		if c.Flags().Changed(flag) {
			return usage(c, fmt.Errorf("--%s applies to a temporary broker and cannot be used with -b; to set the durability of topics, use -c millrace.durability=os", flag))
		}
	}
	if fromEnvironment(t.client.brokers) {
		tell("note: measuring %s, from MILLRACE_BROKERS", strings.Join(t.client.brokers, ","))
	} else if !t.client.brokersFlag.Changed {
		tell("note: measuring %s, from %s", strings.Join(t.client.brokers, ","), t.client.security.file)
	}
	target := bench.Target{Name: t.client.brokers[0], Brokers: t.client.brokers, Pids: t.pids}
	if err := t.client.locate(c.Context(), &target); err != nil {
		return err
	}
	undo, err := where.put(&target)
	defer undo()
	if err = errors.Join(err, pinSelf(where.client)); err != nil {
		return err
	}
	return f(c.Context(), target)
}

// ownName is the name of a temporary broker in tables and files.
const ownName = "millrace"

func (t *targetFlags) withOwn(c *cobra.Command, where place, f func(context.Context, bench.Target) error) error {
	if err := pinSelf(where.client); err != nil {
		return err
	}
	// The files of a run's topic are deleted before the next run. With the default delay of a
	// minute their deletion would disturb a later run.
	if t.three {
		return t.withThree(c, where, f)
	}
	o := childOptions{name: "bench", parent: t.dataDir, cpus: where.server, args: []string{"server", "-o", "millrace.durability=" + t.durability, "-o", "log.segment.delete.delay.ms=500",
		"-o", "log.retention.check.interval.ms=5000"}}
	return withChild(c.Context(), o, func(ctx context.Context, own *child) error {
		return f(ctx, own.target(ownName))
	})
}

// withThree starts a temporary cluster, runs f with it and stops it.
func (t *targetFlags) withThree(c *cobra.Command, where place, f func(context.Context, bench.Target) error) (err error) {
	// If the reader of the output ends, this process must still stop the brokers.
	signal.Ignore(syscall.SIGPIPE)
	own, err := newOwnCluster(c.Context(), childOptions{name: "bench", parent: t.dataDir, cpus: where.server, args: []string{"millrace.durability=" + t.durability, "log.segment.delete.delay.ms=500"}}, false)
	if own != nil {
		before := atSecondSignal
		atSecondSignal = func() { own.kill(); before() }
		defer func() {
			atSecondSignal = before
			err = errors.Join(err, own.stopAndRemove())
		}()
	}
	if err != nil {
		return err
	}
	target := bench.Target{Name: ownName, Brokers: own.addresses(0)}
	for _, node := range own.nodes {
		target.Pids = append(target.Pids, node.Cmd.Process.Pid)
	}
	if err := f(c.Context(), target); err != nil {
		if c.Context().Err() != nil {
			return c.Context().Err()
		}
		return own.explain(err)
	}
	return nil
}
