package benchcmd

import (
	"cmp"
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
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/benchcmd/workloadflags"
	"github.com/millrace/millrace/internal/cli/benchrun"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/cli/launch"
)

// targetFlags are the flags for the broker to measure: a running one or a temporary one.
type targetFlags struct {
	client              connect.Flags
	pids                []int
	metrics             []string
	durability, dataDir string
	place               *placeFlags
	three               bool // the workload needs three brokers
}

func addTargetFlags(c *cobra.Command) *targetFlags {
	t := &targetFlags{}
	f := c.Flags()
	end := cli.BeginFlagGroup(c, workloadflags.GroupTarget)
	t.client.BrokersFlag = connect.AddBrokers(c, &t.client.Brokers, nil, "a running broker, HOST:PORT,HOST:PORT (default: start a temporary broker)")
	cli.AddDuration(c, &t.client.Timeout, "timeout", 15*time.Second, "longest wait for the first response")
	f.IntSliceVar(&t.pids, "pid", nil, "processes of the broker, to measure their resource usage (default: found by its port on this machine)")
	f.StringArrayVar(&t.metrics, "metrics", nil,
		"`URL` with the Prometheus metrics of a broker on another machine, for its CPU time and memory; one for each broker, as NAME=URL with named brokers")
	cli.CompleteNoFiles(c, "metrics")
	f.StringVar(&t.durability, "durability", "fsync", "millrace.durability of the temporary broker: fsync, replicated or os")
	f.StringVar(&t.dataDir, "data-dir", "", "parent of the temporary broker's data directory (default: the directory for temporary files)")
	t.place = addPlaceFlags(c)
	end()
	connect.AddSecurityFlags(c, &t.client.Security)
	cli.CompleteNoFiles(c, "timeout", "pid")
	cli.CompleteFlag(c, "durability", cli.CompleteOneOf("fsync", "replicated", "os"))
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
	if err := t.client.ReadBrokers(); err != nil {
		return err
	}
	if len(t.client.Brokers) == 0 {
		if len(t.metrics) > 0 {
			return cli.Usage(c, errors.New("--metrics needs a running broker: add -b HOST:PORT"))
		}
		return t.withOwn(c, where, f)
	}
	for _, flag := range ownOnly {
		if c.Flags().Changed(flag) {
			return cli.Usage(c,
				fmt.Errorf("--%s applies to a temporary broker and cannot be used with -b; to set the durability of topics, use -c millrace.durability=os",
					flag))
		}
	}
	if fromEnvironment(t.client.Brokers) {
		cli.Tell("note: measuring %s, from MILLRACE_BROKERS", strings.Join(t.client.Brokers, ","))
	} else if !t.client.BrokersFlag.Changed {
		cli.Tell("note: measuring %s, from %s", strings.Join(t.client.Brokers, ","), cmp.Or(t.client.Security.File, "the driver"))
	}
	target := bench.Target{Name: t.client.Brokers[0], Brokers: t.client.Brokers, Pids: t.pids, Metrics: t.metrics}
	if err := locate(c.Context(), &t.client, &target); err != nil {
		return err
	}
	undo, err := where.put(&target)
	defer undo()
	if err = errors.Join(err, launch.PinSelf(where.client)); err != nil {
		return err
	}
	return f(c.Context(), target)
}

// topicConfigs returns further settings of the topics on a target.
type topicConfigs func(bench.Target) map[string]string

// withAll is like with for the brokers that the arguments name as NAME=HOST:PORT, if there are any.
func (t *targetFlags) withAll(c *cobra.Command, args []string, f func(context.Context, []bench.Target, topicConfigs) error) error {
	if len(args) == 0 {
		return t.with(c, func(ctx context.Context, target bench.Target) error {
			return f(ctx, []bench.Target{target}, func(bench.Target) map[string]string { return nil })
		})
	}
	for _, flag := range []string{"brokers", "pid", "data-dir"} {
		if c.Flags().Changed(flag) && !(flag == "brokers" && fromEnvironment(t.client.Brokers)) {
			return cli.Usage(c, fmt.Errorf("--%s cannot be used with NAME=HOST:PORT", flag))
		}
	}
	n := t.named()
	if c.Flags().Changed("durability") {
		n.durability = t.durability
	}
	return n.with(c, args, func(ctx context.Context, targets []bench.Target) error {
		return f(ctx, targets, func(target bench.Target) map[string]string { return n.promise(target, n.durability) })
	})
}

func (t *targetFlags) named() *namedTargets {
	return &namedTargets{client: &t.client, metrics: t.metrics, place: t.place, ours: map[string]bool{}}
}

func (t *targetFlags) withOwn(c *cobra.Command, where place, f func(context.Context, bench.Target) error) error {
	if err := launch.PinSelf(where.client); err != nil {
		return err
	}
	// The files of a run's topic are deleted before the next run. With the default delay of a
	// minute their deletion would disturb a later run.
	if t.three {
		return t.withThree(c, where, f)
	}
	o := launch.Options{Name: "bench", Parent: t.dataDir, CPUs: where.server,
		Args: []string{"server", "-o", "millrace.durability=" + t.durability, "-o", "log.segment.delete.delay.ms=500",
			"-o", "log.retention.check.interval.ms=5000"}}
	return launch.WithBroker(c.Context(), o, func(ctx context.Context, own *launch.Broker) error {
		return f(ctx, own.Target(benchrun.TemporaryBrokerName))
	})
}

// withThree starts a temporary cluster, runs f with it and stops it.
func (t *targetFlags) withThree(c *cobra.Command, where place, f func(context.Context, bench.Target) error) (err error) {
	// If the reader of the output ends, this process must still stop the brokers.
	signal.Ignore(syscall.SIGPIPE)
	own, err := launch.StartCluster(c.Context(), launch.Options{Name: "bench", Parent: t.dataDir, CPUs: where.server,
		Args: []string{"millrace.durability=" + t.durability, "log.segment.delete.delay.ms=500"}}, false)
	if own != nil {
		before := cli.AtSecondSignal
		cli.AtSecondSignal = func() { own.KillAndRemove(); before() }
		defer func() {
			cli.AtSecondSignal = before
			err = errors.Join(err, own.StopAndRemove())
		}()
	}
	if err != nil {
		return err
	}
	target := bench.Target{Name: benchrun.TemporaryBrokerName, Brokers: own.Addresses(0)}
	for _, node := range own.Nodes {
		target.Pids = append(target.Pids, node.Cmd.Process.Pid)
	}
	if err := f(c.Context(), target); err != nil {
		if c.Context().Err() != nil {
			return c.Context().Err()
		}
		return own.Explain(err)
	}
	return nil
}
