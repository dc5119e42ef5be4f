//go:build linux && !386 && !arm

package benchcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/floor"
	"github.com/millrace/millrace/bench/report"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/benchcmd/workloadflags"
	"github.com/millrace/millrace/internal/cli/benchrun"
	"github.com/millrace/millrace/internal/cli/launch"
)

func newSuite() *cobra.Command {
	c := &cobra.Command{
		Use:   "suite [" + strings.Join(trial.Suites(), "|") + "] [-b HOST:PORT | --target NAME=HOST:PORT...] [--dir DIR [--resume]]",
		Short: "Run a suite of workloads against one or more brokers",
		Long: `Run the workloads of a suite one after the other. The suite short is the default and takes 90 seconds. smoke runs in CI. matrix
has thirty workloads for one node and takes an hour. fsync measures durable appends to 1 to 1,000 partitions and takes four minutes.
transactions measures commits and takes a minute.
replicas measures a cluster of three brokers and takes a minute. sustained writes 50 MB/s for ten minutes in each durability mode.
Without a target the command starts a temporary broker, or three of them for replicas. With several --target it runs them in turns and compares the last one
with each of the others.

--dir stores every result in a file. After an interruption --resume continues from there. The exit code is 3 if records were
lost, reordered or changed, and 4 if a workload has no valid result.`,
		Example: `  millrace bench suite short --html suite.html
  millrace bench suite short -b kafka-1:9092
  millrace bench suite matrix --target kafka=127.0.0.1:9092 --target millrace=127.0.0.1:9192 --dir results --resume`,
		Args:              cli.Needs("[SUITE]"),
		ValidArgsFunction: cli.CompleteOneOf(trial.Suites()...),
	}
	var f suiteFlags
	end := cli.BeginFlagGroup(c, "Suite")
	c.Flags().StringArrayVar(&f.cells, "cell", nil, "run only this workload of the suite; repeatable")
	c.Flags().IntVar(&f.suite.Blocks, "blocks", 0,
		"repetitions of each workload; with several targets each repetition has two runs (default 1; 2 with several targets)")
	c.Flags().IntVar(&f.suite.Again, "again", 4, "most repeats of disturbed or invalid runs of a workload; -1 for none")
	cli.AddDuration(c, &f.suite.Settle, "settle", time.Second, "pause before each run")
	c.Flags().BoolVar(&f.suite.Warm, "warm", false, "warm up the brokers first, for a JVM: at least a minute, and until the CPU time of a request is stable")
	c.Flags().StringArrayVar(&f.targets, "target", nil,
		"a running broker, NAME=HOST:PORT; repeatable; of the targets floor/VARIANT each workload uses the best")
	c.Flags().BoolVar(&f.floor, "floor", false, "also compare with all variants of bench floor")
	c.Flags().StringArrayVar(&f.starts, "start", nil,
		"NAME=COMMAND that starts the target in the foreground, with {dir} and {port} in it; needed by workloads that start brokers")
	end()
	f.own = addTargetFlags(c)
	end = cli.BeginFlagGroup(c, workloadflags.GroupResult)
	f.output = cli.AddOutput(c, "text", "json", "csv", "benchstat")
	c.Flags().StringVar(&f.html, "html", "", "write a self-contained HTML report to this file")
	c.Flags().StringVar(&f.dir, "dir", "", "store the result of each run in this directory")
	c.Flags().BoolVar(&f.resume, "resume", false, "continue with the results in --dir")
	c.Flags().BoolVar(&f.allowDisturbed, "allow-disturbed", false, "exit 0 if the machine was disturbed; the results stay marked")
	f.live = benchrun.AddLive(c)
	end()
	cli.CompleteNoFiles(c, "blocks", "again", "settle", "target", "start")
	cli.CompleteFlag(c, "cell", func(_ *cobra.Command, args []string, _ string) (names []string, directive cobra.ShellCompDirective) {
		cells, _ := trial.Cells(suiteName(args))
		for _, cell := range cells {
			names = append(names, cell.Name+"\t"+cell.What)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	})
	c.RunE = func(c *cobra.Command, args []string) error { return f.run(c, args) }
	return c
}

func suiteName(args []string) string {
	if len(args) == 0 {
		return "short"
	}
	return args[0]
}

type suiteFlags struct {
	suite                         trial.Suite
	cells, targets, starts        []string
	own                           *targetFlags
	output, live                  *string
	html, dir                     string
	resume, allowDisturbed, floor bool
}

func (f *suiteFlags) run(c *cobra.Command, args []string) (err error) {
	s := &f.suite
	s.Name = suiteName(args)
	s.Again = cmp.Or(s.Again, -1) // 0 is the default of trial.Suite
	if s.Cells, err = chosenCells(s.Name, f.cells); err != nil {
		return cli.Usage(c, err)
	}
	if err := benchrun.CheckLive(c, *f.live); err != nil {
		return err
	}
	if err := benchrun.CheckFiles(c, map[string]string{"html": f.html}); err != nil {
		return err
	}
	if s.Files, err = resultDir(c, f.dir, f.resume); err != nil {
		return err
	}
	runner := benchrun.Runner{Live: *f.live, Command: asTyped(c, args), Secured: &f.own.client.Secured}
	s.Run = runner.Run
	s.Progress = runner.Step
	s.Allow = f.allowDisturbed
	var found *trial.SuiteResult
	do := func(ctx context.Context, targets []bench.Target, n *namedTargets) (err error) {
		starts, err := f.startCommands(c, targets)
		if err != nil {
			return err
		}
		s.Targets = trial.Subjects(targets, starts)
		s.Configs = func(t bench.Target, durability string) (map[string]string, error) {
			return n.promise(t, durability), nil
		}
		s.Ours = func(t bench.Target) bool { return n.ours[t.Name] }
		found, err = s.Do(ctx)
		return err
	}
	if len(f.targets) > 0 {
		err = f.onNamed(c, do)
	} else {
		err = f.onOne(c, do)
	}
	if found != nil && len(found.Cells) > 0 { // includes the finished part of an interrupted suite
		found.Command = runner.Command
		failed := f.write(found)
		if err == nil {
			err = failed
		}
	}
	if err != nil {
		return trialFailure(err)
	}
	return f.judge(found)
}

// chosenCells returns the named workloads of a suite, or all of them.
func chosenCells(suite string, names []string) ([]trial.Cell, error) {
	cells, err := trial.Cells(suite)
	if err != nil || len(names) == 0 {
		return cells, err
	}
	var some []trial.Cell
	var all []string
	for _, cell := range cells {
		all = append(all, cell.Name)
	}
	for _, name := range names {
		at := slices.Index(all, name)
		if at < 0 {
			return nil, fmt.Errorf("--cell %s: not in suite %s (allowed %s)", name, suite, strings.Join(all, ", "))
		}
		some = append(some, cells[at])
	}
	return some, nil
}

// onTargets runs a suite on targets.
type onTargets func(context.Context, []bench.Target, *namedTargets) error

// onNamed runs the suite on the brokers of --target.
func (f *suiteFlags) onNamed(c *cobra.Command, do onTargets) error {
	for _, flag := range append(ownOnly, "brokers", "pid") {
		if c.Flags().Changed(flag) && !(flag == "brokers" && fromEnvironment(f.own.client.Brokers)) {
			return cli.Usage(c, fmt.Errorf("--%s cannot be used with --target", flag))
		}
	}
	n := f.own.named()
	return n.with(c, f.targets, func(ctx context.Context, targets []bench.Target) error { return f.withFloor(ctx, c, targets, n, do) })
}

// onOne runs the suite on the broker of -b, or on a temporary broker or cluster.
func (f *suiteFlags) onOne(c *cobra.Command, do onTargets) error {
	f.own.three = slices.ContainsFunc(f.suite.Cells, func(c trial.Cell) bool { return c.Spec.ReplicationFactor > 1 })
	return f.own.with(c, func(ctx context.Context, t bench.Target) (err error) {
		n := &namedTargets{place: f.own.place, ours: map[string]bool{t.Name: true}}
		if len(f.own.client.Brokers) > 0 {
			if n.ours[t.Name], err = isMillrace(ctx, &f.own.client); err != nil {
				return err
			}
		}
		return f.withFloor(ctx, c, []bench.Target{t}, n, do)
	})
}

// withFloor starts the variants of the reference broker, if the user wants them. They come first,
// because the last target is compared with the others.
func (f *suiteFlags) withFloor(ctx context.Context, c *cobra.Command, targets []bench.Target, n *namedTargets, do onTargets) error {
	if !f.floor {
		return do(ctx, targets, n)
	}
	where, err := n.place.read(c)
	if err != nil {
		return err
	}
	var start func(ctx context.Context, left []string, started []bench.Target) error
	start = func(ctx context.Context, left []string, started []bench.Target) error {
		if len(left) == 0 {
			return do(ctx, append(started, targets...), n)
		}
		return launch.WithBroker(ctx, floorChild(left[0], f.own.dataDir, where), func(ctx context.Context, server *launch.Broker) error {
			return start(ctx, left[1:], append(started, server.Target("floor/"+left[0])))
		})
	}
	return start(ctx, floor.Variants, nil)
}

// startCommands returns the commands of --start by the name of the target, and the command for a
// temporary broker.
func (f *suiteFlags) startCommands(c *cobra.Command, targets []bench.Target) (map[string][]string, error) {
	commands := map[string][]string{}
	if len(f.own.client.Brokers)+len(f.targets) == 0 {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		commands[benchrun.TemporaryBrokerName] = []string{self, "server", "--port", "{port}", "--data-dir", "{dir}"}
	}
	for _, text := range f.starts {
		name, command, _ := strings.Cut(text, "=")
		words := strings.Fields(command)
		if len(words) == 0 || !strings.Contains(command, "{port}") {
			return nil, cli.Usage(c, fmt.Errorf("--start %s: expected NAME=COMMAND with {port} and {dir} in it", text))
		}
		if !slices.ContainsFunc(targets, func(t bench.Target) bool { return t.Name == name }) {
			return nil, cli.Usage(c, fmt.Errorf("--start %s=...: unknown target", name))
		}
		commands[name] = words
	}
	return commands, nil
}

// results returns all results of a suite, with its comparisons.
func results(s *trial.SuiteResult) (all []*bench.Result, compared []*trial.Comparison) {
	for _, cell := range s.Cells {
		for _, g := range cell.Segments {
			if g.Result != nil {
				all = append(all, g.Result)
			}
		}
		compared = append(compared, cell.Compared...)
	}
	return all, compared
}

func (f *suiteFlags) write(s *trial.SuiteResult) (err error) {
	all, compared := results(s)
	switch *f.output {
	case "json":
		err = cli.PrintJSON(os.Stdout, s)
	case "csv":
		err = report.CSV(os.Stdout, all)
	case "benchstat":
		err = report.Benchstat(os.Stdout, all)
	default:
		err = printSuite(os.Stdout, s)
	}
	if err == nil && f.html != "" {
		err = benchrun.WriteReport(f.html, report.Document{Results: all, Comparisons: compared})
	}
	return err
}

// judge returns the failure for a suite, or nil.
func (f *suiteFlags) judge(s *trial.SuiteResult) error {
	var lost, unsound, broken []string
	for _, cell := range s.Cells {
		switch {
		case cell.Lost:
			lost = append(lost, cell.Cell+": "+cell.Error)
		case cell.Error != "":
			broken = append(broken, cell.Cell+": "+cell.Error)
		}
		for _, target := range s.Targets {
			if cell.Left[target] == "" && cell.Error == "" && cell.Figures[target] == nil {
				if why := whyNoResult(cell, target, f.allowDisturbed); why != "" {
					unsound = append(unsound, cell.Cell+", "+target+": "+why)
				}
			}
		}
	}
	switch {
	case len(lost) > 0:
		return cli.NewFailure(cli.ExitUnhealthy, "verification", "the verification failed: "+strings.Join(lost, "\n  "), "")
	case len(broken) > 0:
		return cli.NewFailure(cli.ExitFailed, "failed", strings.Join(broken, "\n  "), "")
	case len(unsound) > 0:
		return unsoundFailure(unsound)
	}
	return nil
}

// whyNoResult returns the reason why a workload has no valid result for a target. If a disturbed
// machine is allowed, so is a generator that was late on it.
func whyNoResult(cell trial.CellResult, target string, allowDisturbed bool) string {
	last := lastOf(cell, target)
	if last == nil || (allowDisturbed && len(last.Disturbed) > 0) {
		return ""
	}
	_, why := benchrun.StateOf(last)
	return strings.Join(why, "; ")
}
