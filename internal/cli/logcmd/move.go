//go:build linux && !386 && !arm

package logcmd

import (
	"context"
	"fmt"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/tools/migrate"
)

// addMovedTopics adds the flag --topic to a command without a broker.
func addMovedTopics(c *cobra.Command) *[]string {
	topics := c.Flags().StringArrayP("topic", "t", nil, "only this topic; repeatable (default: all topics and the offsets of groups)")
	cli.CompleteNoFiles(c, "topic")
	return topics
}

// warnings prints warnings about files on stderr.
func warnings() *slog.Logger {
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func moveOptions(from []string, to string, topics []string) migrate.Options {
	progress := func(work string, bytes int64) (read func(int64), end func()) {
		return readingBar(work, []engine.Folder{{Bytes: bytes}})
	}
	return migrate.Options{From: from, To: to, Topics: topics, Log: warnings(), Progress: progress}
}

func showMove(p *migrate.Plan) error {
	rows := [][]string{{"TOPIC", "PARTITIONS", "SIZE", "ID"}}
	for _, t := range p.Topics {
		rows = append(rows, []string{t.Name, fmt.Sprint(t.Partitions), cli.SizeOf(t.Bytes), t.ID.String()})
	}
	if err := cli.PrintTable(os.Stdout, rows); err != nil {
		return err
	}
	printNotes(p.Notes)
	return nil
}

func printNotes(notes []string) {
	for _, note := range notes {
		fmt.Fprintln(os.Stderr, "note: "+note)
	}
}

// carryOutMove prints the plan, and unless it is a dry run, applies it. done is the verb for the
// result, and next tells the user how to continue.
func carryOutMove(ctx context.Context, p *migrate.Plan, output, done, next string, dryRun bool) error {
	if output != "json" {
		if err := showMove(p); err != nil {
			return err
		}
	}
	if !dryRun {
		planned := len(p.Notes)
		if err := p.Apply(ctx); err != nil {
			return err
		}
		if output != "json" {
			printNotes(p.Notes[planned:])
		}
	} else if err := p.CheckSpace(); err != nil {
		fmt.Fprintf(os.Stderr, "note: %v\n", err)
	}
	switch {
	case output == "json":
		return cli.PrintJSON(os.Stdout, p)
	case dryRun:
		fmt.Fprintf(os.Stderr, "dry run: nothing was %s\n", done)
	default:
		partitions := 0
		for _, t := range p.Topics {
			partitions += t.Partitions
		}
		shared := ""
		if p.Shared > 0 {
			shared = fmt.Sprintf(", %s cloned, which needs no space until one side changes", cli.SizeOf(p.Shared))
		}
		fmt.Fprintf(os.Stderr, "%s %s to %s: %s copied%s\n%s\n", done, cli.Counted(partitions, "partition"), p.To, cli.SizeOf(p.Copied), shared, next)
	}
	return nil
}
