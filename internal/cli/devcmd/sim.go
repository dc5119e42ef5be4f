//go:build linux && !386 && !arm

// Package devcmd has the commands sim and fuzz, which test Millrace itself.
package devcmd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/tools/sim"
)

// NewSim returns the command sim.
func NewSim() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "sim",
		Short: "Simulate clusters with faults, and check that no data is lost",
		Long: `The simulation runs the code of the broker for replication, the controller and logs. Disks are in memory, and the network and
the clock are simulated. The seed decides all events, so the same seed gives the same run on every machine.`,
		Example: "  millrace sim run --seed 42\n  millrace sim run --hours 2",
	}, newSimRun())
}

// simDocument has the schema millrace.sim/v1.
type simDocument struct {
	Schema    string  `json:"schema"`
	FirstSeed uint64  `json:"first_seed"`
	LastSeed  uint64  `json:"last_seed"`
	Worlds    int     `json:"worlds"`
	TraceHash string  `json:"trace_hash"`
	Seconds   float64 `json:"seconds"`
	sim.Result
	Violation *simViolation `json:"violation,omitempty"`
}

type simViolation struct {
	*sim.Violation
	Replay string `json:"replay"`
}

func newSimRun() *cobra.Command {
	c := &cobra.Command{
		Use:   "run",
		Short: "Run the simulation of one seed, or with --hours of many seeds",
		Long: `In the simulated cluster brokers crash, pause, lose their page cache or their disk, are disconnected, moved and removed. Network
messages are delayed, lost, repeated and reordered. After every event the simulation checks invariants. For example, no
acknowledged record is lost, clients never read uncommitted records, and there is one leader in an epoch. With --transactions a
consumer reads all records of a transaction or none.

The output has one line for each event: its number, the clock of the brokers, and a description. With --hours it has only a
summary. Two runs with the same trace hash had the same events. If an invariant is violated, the exit code is 3, and the command
prints the last events and a command that repeats the run.`,
		Example: `  millrace sim run --seed 42 | less
  millrace sim run --hours 2 --nodes 5
  millrace sim run --hours 2 -o json | jq '.simulated_ms / 1000 / .seconds'`,
		Args: cli.Needs(),
	}
	seed := c.Flags().Uint64("seed", 1, "seed; with --hours the first seed")
	hours := c.Flags().Float64("hours", 0, "run seed after seed, until the simulated clocks have run for this many hours")
	nodes := c.Flags().Int("nodes", 0, fmt.Sprintf("number of brokers, %d to %d; 0 lets the seed choose", sim.Fewest, sim.Most))
	transactions := c.Flags().Bool("transactions", false, "simulate transactions: their coordinators, producers and consumers")
	allButOne := c.Flags().Bool("all-but-one", false, "give every seed millrace.fsync.replicas=all-but-one, which otherwise a third of them have")
	for _, flag := range []string{"seed", "hours"} {
		cli.CompleteFlag(c, flag, cli.CompleteNothing)
	}
	cli.CompleteFlag(c, "nodes", cli.CompleteOneOf("3", "4", "5", "6", "7"))
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, _ []string) error {
		switch {
		case *nodes != 0 && (*nodes < sim.Fewest || *nodes > sim.Most):
			return cli.Usage(c, fmt.Errorf("--nodes %d (allowed %d to %d, or 0)", *nodes, sim.Fewest, sim.Most))
		case *hours < 0 || *hours > 1e6:
			return cli.Usage(c, fmt.Errorf("--hours %g (allowed 0 to 1000000)", *hours))
		}
		o := sim.Options{Seed: *seed, Nodes: *nodes, Transactions: *transactions, AllButOne: *allButOne}
		out := bufio.NewWriterSize(os.Stdout, 1<<16)
		if *hours == 0 && *output == "text" {
			o.Trace = out
		}
		// Runs at least one simulated cluster.
		span := max(time.Duration(*hours*float64(time.Hour)), time.Millisecond)
		begin := time.Now()
		all, err := sim.Play(c.Context(), o, span)
		took := time.Since(begin)
		var v *sim.Violation
		if err != nil && !errors.As(err, &v) {
			return err
		}
		if *output == "json" {
			err = printSimJSON(out, &all, took, v)
		} else {
			err = printSim(out, &all, took, v, o.Trace == nil)
		}
		if err = errors.Join(err, out.Flush()); err != nil || v == nil {
			return err
		}
		return cli.NewFailure(cli.ExitUnhealthy, "violation", v.Error(), v.Replay()+" repeats this run")
	}
	return c
}

func printSimJSON(w io.Writer, all *sim.Sum, took time.Duration, v *sim.Violation) error {
	d := simDocument{"millrace.sim/v1", all.First, all.Last, all.Worlds, fmt.Sprintf("%016x", all.Hash), took.Seconds(), all.Result, nil}
	d.Nodes = all.Most
	if v != nil {
		d.Violation = &simViolation{v, v.Replay()}
	}
	return cli.PrintJSON(w, d)
}

func printSim(w io.Writer, all *sim.Sum, took time.Duration, v *sim.Violation, last bool) error {
	if v != nil && last {
		for _, line := range v.Last {
			fmt.Fprintln(w, line)
		}
	}
	simulated := time.Duration(all.Simulated) * time.Millisecond
	_, err := fmt.Fprintf(w,
		"simulated %s in %.1f s, %.0f times real time; %s, %s, trace hash %016x\n%s acknowledged, %s read; %s, %s, %s, %s, %s, %s, %s, %s\n",
		simulated.Round(time.Millisecond), took.Seconds(), simulated.Seconds()/took.Seconds(),
		cli.Counted(all.Worlds, "world"), cli.Counted(all.Events, "event"), all.Hash,
		cli.Thousands(int64(all.Acked))+" batches", cli.Counted(int(all.Read), "record"), cli.Counted(int(all.Epochs),
			"leader epoch"), cli.Thousands(int64(all.Crashes))+" crashes",
		cli.Counted(all.Disks, "lost disk"), cli.Counted(all.Errors, "disk error"), cli.Counted(all.Full, "full disk"), cli.Counted(all.Pauses, "pause"),
		cli.Counted(all.Moves, "reassignment"), cli.Thousands(int64(all.Cuts))+" logs cut")
	if done := all.TxnsCommitted + all.TxnsAborted + all.TxnsLeft; err == nil && done > 0 {
		_, err = fmt.Fprintf(w, "%s committed, %s aborted, %s left by their producers\n",
			cli.Counted(all.TxnsCommitted, "transaction"), cli.Thousands(int64(all.TxnsAborted)), cli.Thousands(int64(all.TxnsLeft)))
	}
	return err
}
