//go:build linux && !386 && !arm

package logcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/tools/migrate"
)

// waitAfterSignal limits the last requests to the source, so that Ctrl-C works while it is down.
const waitAfterSignal = 2 * time.Second

func newMirror() *cobra.Command {
	c := &cobra.Command{
		Use:   "mirror --data-dir DIR [-b HOST:PORT] [--topic TOPIC]... [--exit]",
		Short: "Copy a running Kafka cluster into a data directory, and follow it",
		Long: `The command copies every batch unchanged, with its offsets, timestamps, leader epoch and transaction. It also copies topic ids,
settings and the committed offsets of groups. It runs until Ctrl-C, or with --exit until it has copied everything that existed
at its start. After an interruption the next call continues at the end of the copy. If the source has compacted a partition
beyond that end, the partition may be copied again. The old copy stays until the new one is complete.

With --exit the command exits with 3 if a leader has records that stay above its high watermark for --timeout, and with 6 if
ACLs may hide topics from the user. --topic limits the copy to topics that the user sees.

At its end the command names what it has left behind: other topics, further replicas, users, ACLs, quotas, telemetry
subscriptions and broker settings. With -o json they are in left_behind.

To move a cluster, mirror it while it runs. Then stop its clients, mirror once more with --exit, start the new server with
millrace server --data-dir DIR, and connect the clients to it. After a server has run in the directory, it cannot follow the
old cluster any more.`,
		Example: `  millrace log mirror -b kafka1:9092 --data-dir ./millrace-data
  millrace log mirror -b kafka1:9092 --data-dir ./millrace-data --exit
  millrace log mirror -b kafka1:9092 --data-dir ./orders --topic orders -o json`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 30*time.Second)
	flags.Failover = true
	dir := c.Flags().String("data-dir", "", "directory of the copy: a new one, or the one of an earlier call")
	exit := c.Flags().BoolP("exit", "e", false, "stop after everything was copied that existed at the start")
	chosen := c.Flags().StringArrayP("topic", "t", nil, "only this topic; repeatable (default: all topics and the offsets of groups)")
	cli.CompleteFlag(c, "topic", connect.Complete(connect.EveryTopic))
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *dir == "" {
			return cli.Usage(c, errors.New("--data-dir is missing: set the directory of the copy"))
		}
		cl, err := flags.Dial(c.Context(), client.PollingLogEnds(flags.Timeout))
		if err != nil {
			return err
		}
		defer cl.Close()
		note := func(text string) { printNotes([]string{text}) }
		m, err := migrate.OpenMirror(c.Context(),
			migrate.MirrorOptions{Source: cl.Raw, Timeout: flags.Timeout, Dir: filepath.Clean(*dir), Topics: *chosen, Log: warnings(), Note: note})
		if err != nil {
			return err
		}
		var hidden error
		if len(*chosen) == 0 {
			if hidden = cli.NoVerdict("the copy may lack topics", cl.HiddenTopics(c.Context())); hidden != nil && !*exit {
				note(cli.Explain(hidden).Message)
			}
		}
		stop := showMirror(m)
		err = m.Run(c.Context(), *exit)
		stop()
		var interrupted error
		var unknown migrate.UnknownTopicError
		switch {
		case errors.Is(err, context.Canceled):
			interrupted, err = err, nil // without --exit, Ctrl-C is the normal end
		case errors.As(err, &unknown):
			err = cl.NoSuchTopic(c.Context(), string(unknown))
		}
		if err = errors.Join(err, m.Close()); err != nil {
			return err
		}
		result := m.Result()
		limit := flags.Timeout
		if interrupted != nil {
			limit = min(limit, waitAfterSignal)
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context()), limit)
		defer cancel()
		result.LeftBehind = m.LeftBehind(ctx)
		if err := printMirror(result, *output); err != nil || !*exit {
			return err
		}
		return cmp.Or(interrupted, unreadable(result), hidden)
	}
	return c
}

// unreadable returns a failure if a mirror lacks records that may be acknowledged.
func unreadable(r *migrate.MirrorResult) error {
	list := slices.DeleteFunc(slices.Clone(r.Partitions), func(p migrate.MirroredPartition) bool { return p.Unreadable == 0 })
	if len(list) == 0 {
		return nil
	}
	return cli.NewFailure(cli.ExitUnhealthy, "incomplete",
		fmt.Sprintf("the copy lacks records above the high watermark in %s, first in %s-%d from offset %d on",
			cli.Counted(len(list), "partition"), list[0].Topic, list[0].Partition, list[0].End),
		"producers with acks=1 may have written them while too few replicas were in sync; start the missing brokers, and call the command again")
}

// showMirror prints the progress of a mirror until stop.
func showMirror(m *migrate.Mirror) (stop func()) {
	every := 5 * time.Second
	person := cli.Interactive(os.Stderr)
	if person {
		every = time.Second
	}
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		clock := time.NewTicker(every)
		defer clock.Stop()
		var display cli.ProgressLine
		shown, before := time.Now(), int64(0)
		for {
			select {
			case <-end:
				display.Clear()
				return
			case now := <-clock.C:
				records, bytes, behind := m.Progress()
				line := fmt.Sprintf("copied %s records, %s, %s/s; lag %s",
					cli.Thousands(records), cli.SizeOf(bytes), cli.SizeOf(int64(float64(bytes-before)/now.Sub(shown).Seconds())), cli.Thousands(behind))
				display.Show(line)
				shown, before = now, bytes
			}
		}
	}()
	return func() { close(end); <-ended }
}

func printMirror(r *migrate.MirrorResult, output string) error {
	if output == "json" {
		return cli.PrintJSON(os.Stdout, r)
	}
	_, err := fmt.Printf("copied %s records, %s, to %s: %s, lag %s\n",
		cli.Thousands(r.Records), cli.SizeOf(r.Bytes), r.To, cli.Counted(len(r.Partitions), "partition"), cli.Counted(int(r.Behind), "record"))
	for _, left := range r.LeftBehind {
		fmt.Fprintln(os.Stderr, "left behind:", left)
	}
	fmt.Fprintln(os.Stderr, "never copied: the brokers' configuration files and certificates, and delegation tokens")
	return err
}
