package benchcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/cli/launch"
)

// namedTargets are running brokers to compare, each given as NAME=HOST:PORT.
type namedTargets struct {
	client     *connect.Flags // the time limit and the security of all targets
	metrics    []string       // NAME=URL
	durability string         // durability of the topics; default: that of each target
	place      *placeFlags
	ours       map[string]bool // targets that support millrace.durability, by name
}

func addNamedTargets(c *cobra.Command) *namedTargets {
	t := &namedTargets{client: &connect.Flags{}, ours: map[string]bool{}}
	c.Flags().StringArrayVar(&t.metrics, "metrics", nil,
		"`NAME=URL` with the Prometheus metrics of a broker on another machine, for its CPU time and memory; repeatable")
	cli.CompleteNoFiles(c, "metrics")
	cli.AddDuration(c, &t.client.Timeout, "timeout", 15*time.Second, "longest wait for the first response")
	c.Flags().StringVar(&t.durability, "durability", "", "durability of the topics on every target: os (page cache) or fsync (default: that of each target)")
	t.place = addPlaceFlags(c)
	cli.CompleteNoFiles(c, "timeout")
	cli.CompleteFlag(c, "durability", cli.CompleteOneOf("os", "fsync"))
	return t
}

// with connects to the brokers, runs f with them, and restores the processors of their processes.
func (t *namedTargets) with(c *cobra.Command, args []string, f func(context.Context, []bench.Target) error) (err error) {
	if t.durability != "" && t.durability != "os" && t.durability != "fsync" {
		return cli.Usage(c, fmt.Errorf("--durability %s: expected os or fsync, which all brokers support", t.durability))
	}
	where, err := t.place.read(c)
	if err != nil {
		return err
	}
	var targets []bench.Target
	for _, arg := range args {
		target, err := trial.ParseTarget(arg)
		if err != nil {
			return cli.Usage(c, err)
		}
		if slices.ContainsFunc(targets, func(t bench.Target) bool { return t.Name == target.Name }) {
			return cli.Usage(c, fmt.Errorf("there are two targets with the name %s", target.Name))
		}
		targets = append(targets, target)
	}
	for _, text := range t.metrics {
		name, url, _ := strings.Cut(text, "=")
		at := slices.IndexFunc(targets, func(t bench.Target) bool { return t.Name == name })
		if at < 0 {
			return cli.Usage(c, errors.New("--metrics: expected NAME=URL with the name of a target"))
		}
		targets[at].Metrics = append(targets[at].Metrics, url)
	}
	for i := range targets {
		target, flags := &targets[i], t.client
		flags.Brokers, flags.BrokersFlag = target.Brokers, nil
		if err := locate(c.Context(), flags, target); err != nil {
			return err
		}
		if strings.HasPrefix(target.Name, "floor") {
			t.ours[target.Name] = false // the reference broker has no durability
		} else if t.ours[target.Name], err = isMillrace(c.Context(), flags); err != nil {
			return err
		}
		undo, err := where.put(target)
		defer undo()
		if err != nil {
			return err
		}
	}
	if err := launch.PinSelf(where.client); err != nil {
		return err
	}
	return f(c.Context(), targets)
}

// promise returns the topic setting for a durability on this target.
func (t *namedTargets) promise(target bench.Target, durability string) map[string]string {
	switch {
	case durability == "":
		return nil
	case t.ours[target.Name]:
		return map[string]string{"millrace.durability": durability}
	case durability == "fsync":
		return map[string]string{"flush.messages": "1"}
	}
	return map[string]string{"flush.messages": "9223372036854775807"}
}

// isMillrace reports whether the broker has settings that begin with millrace.
func isMillrace(ctx context.Context, f *connect.Flags) (bool, error) {
	cl, err := f.Dial(ctx)
	if err != nil {
		return false, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	brokers, err := cl.ListBrokers(ctx)
	if err != nil || len(brokers) == 0 {
		return false, errors.Join(err, ctx.Err())
	}
	configs, err := cl.DescribeBrokerConfigs(ctx, brokers[0].NodeID)
	if err != nil {
		return false, err
	}
	for _, of := range configs {
		for _, c := range of.Configs {
			if strings.HasPrefix(c.Key, "millrace.") {
				return true, nil
			}
		}
	}
	return false, nil
}
