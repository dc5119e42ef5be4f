package workloadflags

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/tools/workfile"
)

// CheckRoom refuses a workload that this machine cannot hold. The disk counts for the brokers of
// the targets that run on this machine.
func (w *Flags) CheckRoom(s bench.Spec, targets ...bench.Target) error {
	needs, err := s.Needs(w.Shard)
	if err != nil {
		return err
	}
	err = needs.Check(host.ReadRoom(""), 0)
	for _, t := range targets {
		if dir := host.DataDir(t.Pids); err == nil && dir != "" {
			err = needs.Check(host.ReadRoom(dir), max(1, s.ReplicationFactor)*len(t.Pids)/max(t.Nodes, len(t.Pids)))
		}
	}
	if err != nil {
		hint := "scale it down with --topics, --rate, --duration or --backlog; -c retention.bytes=N limits the disk, and --shard uses more machines"
		if s.WithDefaults().Codec != "none" && needs.Note == "" {
			hint += "; compressed batches are prepared in memory, except with --mode kgo"
		}
		return cli.NewFailure(cli.ExitUsage, "too_large", err.Error(), hint)
	}
	return nil
}

// WithRoom returns a Run that calls CheckRoom first, for runs whose rates are not known in advance.
func (w *Flags) WithRoom(run trial.Run) trial.Run {
	return func(ctx context.Context, t bench.Target, spec bench.Spec) (*bench.Result, error) {
		if err := w.CheckRoom(spec, t); err != nil {
			return nil, err
		}
		return run(ctx, t, spec)
	}
}

// Begin prints the workload of a dry run, and then returns false. Otherwise it prints the notes and
// checks that the generator has room.
func (w *Flags) Begin(s bench.Spec, output string) (run bool, err error) {
	if w.DryRun {
		return false, w.PrintWorkload(os.Stdout, s, output)
	}
	if err := w.CheckRoom(s); err != nil {
		return false, err
	}
	needs, err := s.Needs(w.Shard)
	for _, note := range w.notesWith(needs) {
		cli.Tell("note: %s", note)
	}
	return err == nil, err
}

func (w *Flags) notesWith(needs bench.Needs) []string {
	if needs.Note == "" {
		return w.Notes
	}
	return append(slices.Clip(w.Notes), needs.Note)
}

// PrintWorkload prints the workload as a workload file or as JSON, with the resources that it needs.
func (w *Flags) PrintWorkload(out io.Writer, s bench.Spec, output string) error {
	needs, err := s.Needs(w.Shard)
	if err != nil {
		return err
	}
	notes := w.notesWith(needs)
	if err := needs.Check(host.ReadRoom(""), 0); err != nil {
		notes = append(notes, err.Error())
	}
	if output == "json" {
		return cli.PrintJSON(out, struct {
			Spec    bench.Spec  `json:"spec"`
			Highest bool        `json:"highest_rate,omitempty"`
			Needs   bench.Needs `json:"needs"`
			Notes   []string    `json:"notes,omitempty"`
		}{s, w.Rate.Highest, needs, notes})
	}
	estimate := fmt.Sprintf("The generator needs %s and %s of memory.",
		cli.Counted(int(min(needs.Connections, 1<<31-1)), "connection"), cli.SizeOf(needs.Memory))
	if needs.Disk > 0 {
		estimate += fmt.Sprintf(" Each replica needs %s of disk or more.", cli.SizeOf(needs.Disk))
	}
	for i, note := range notes {
		notes[i] = string(cli.Visible([]byte(note)))
	}
	flags := FlagsOf(s, true)
	for i := range flags {
		if flags[i].Flag == "rate" && w.Rate.Highest {
			flags[i].Value = workfile.HighestRate
		}
	}
	return workfile.Write(out, s.Name, flags, append(notes, estimate))
}
