package benchcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/base/notation"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/benchcmd/workloadflags"
	"github.com/millrace/millrace/internal/cli/connect"
)

// shardFlags are the flags with which several generators run one workload.
type shardFlags struct{ shard, startAt string }

func addShardFlags(c *cobra.Command) *shardFlags {
	s := &shardFlags{}
	end := cli.BeginFlagGroup(c, "Several generators")
	c.Flags().StringVar(&s.shard, "shard", "", "run part `I/N` of the workload, from 0/N on; each part gets the same other flags")
	c.Flags().StringVar(&s.startAt, "start-at", "", "`TIME` of the first record: seconds since 1970, or 2026-01-31T19:30:00Z")
	end()
	cli.CompleteNoFiles(c, "shard", "start-at")
	return s
}

func (s *shardFlags) read(now time.Time) (shard bench.Shard, startAt time.Time, err error) {
	if s.shard != "" {
		index, count, _ := strings.Cut(s.shard, "/")
		var errs [2]error
		shard.Index, errs[0] = strconv.Atoi(index)
		shard.Count, errs[1] = strconv.Atoi(count)
		if errors.Join(errs[:]...) != nil || shard.Index < 0 || shard.Index >= shard.Count {
			return shard, startAt, fmt.Errorf("--shard %s: expected I/N with I from 0 to N-1, such as 0/3, 1/3 or 2/3", s.shard)
		}
	}
	if s.startAt == "" {
		if shard.Count > 1 {
			err = errors.New("--shard needs --start-at with the same time for all shards")
		}
		return shard, startAt, err
	}
	if startAt, err = notation.ParseMoment(s.startAt, now); err != nil {
		return shard, startAt, fmt.Errorf("--start-at: %w", err)
	}
	if later, _ := notation.ParseMoment(s.startAt, now.Add(time.Second)); shard.Count > 1 && !later.Equal(startAt) {
		return shard, startAt, fmt.Errorf("--start-at %s would differ between the shards: give a fixed time", s.startAt)
	}
	if !startAt.After(now) {
		err = fmt.Errorf("--start-at %s has passed: it is %s on this machine", s.startAt, now.UTC().Format(time.RFC3339))
	}
	return shard, startAt, err
}

func newMerge() *cobra.Command {
	c := &cobra.Command{
		Use:   "merge FILE|DIR... [--delete-topics]",
		Short: "Add the results of the shards of a run, and verify all its records",
		Long: `Each file has the output of bench run --shard I/N -o json. A file may hold several results between other lines, as the logs of
a Kubernetes Job do, and - is the standard input. The histograms are added without loss. The ledgers show whether each record of
each shard was read.

The shards leave their topics, because none of them knows when the others have ended. --delete-topics deletes them on the brokers
of the run, or on those of -b. The exit code is 3 if a shard or a record is missing, and 4 if a shard was not valid.`,
		Example: `  millrace bench merge shard-*.json --html report.html --delete-topics
  kubectl logs -l job-name=millrace-bench --tail=-1 | millrace bench merge - --slo e2e.p99=20ms`,
		Args: cli.Needs("FILE..."),
	}
	end := cli.BeginFlagGroup(c, workloadflags.GroupResult)
	out := addResultFlags(c)
	slos := addSLOs(c, "objective, FIGURE=LIMIT: e2e.p99=10ms; the exit code is 3 if it is not met; repeatable")
	end()
	remove := c.Flags().Bool("delete-topics", false, "delete the topics of the run")
	brokers := &connect.Flags{}
	brokers.BrokersFlag = connect.AddBrokers(c, &brokers.Brokers, nil, "brokers for --delete-topics, HOST:PORT,HOST:PORT (default: those of the run)")
	cli.AddDuration(c, &brokers.Timeout, "timeout", 15*time.Second, "longest wait for a response")
	cli.CompleteNoFiles(c, "timeout")
	connect.AddSecurityFlags(c, &brokers.Security)
	c.RunE = func(c *cobra.Command, paths []string) error {
		objectives, err := parseSLOs(c, *slos)
		if err != nil {
			return err
		}
		if err := out.check(c); err != nil {
			return err
		}
		shards, err := readShards(paths)
		if err != nil {
			return cli.NewFailure(cli.ExitFailed, "no_result", err.Error(), "use the output of `millrace bench run --shard I/N -o json`")
		}
		if *remove {
			if err := deleteTopicsOf(c.Context(), brokers, shards[0]); err != nil {
				cli.Tell("warning: the topics remain: %v", err)
			}
		} else if shards[0].Part != nil && shards[0].Spec.Topic == "" && *out.output == "text" {
			cli.Tell("note: the shards have left their topics; --delete-topics deletes them")
		}
		sum, err := bench.Merge(shards)
		var missing *bench.MissingShardsError
		switch {
		case errors.As(err, &missing):
			return cli.NewFailure(cli.ExitUnhealthy, "verification", "the verification failed: "+err.Error(), "")
		case err != nil:
			return cli.NewFailure(cli.ExitFailed, "not_comparable", err.Error(), "")
		}
		return out.writeJudged(sum, objectives)
	}
	return c
}

func deleteTopicsOf(ctx context.Context, brokers *connect.Flags, shard *bench.Result) error {
	if len(brokers.Brokers) == 0 {
		brokers.Brokers = shard.Target.Brokers
	}
	cl, err := brokers.Dial(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	return bench.DeleteTopics(ctx, cl.Client, shard)
}

// readShards returns the results in files, in the JSON files of directories, and in the standard
// input. There is at least one.
func readShards(paths []string) (all []*bench.Result, err error) {
	for _, path := range paths {
		files := []string{path}
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			entries, _ := os.ReadDir(path)
			files = nil
			for _, e := range entries {
				if filepath.Ext(e.Name()) == ".json" {
					files = append(files, filepath.Join(path, e.Name()))
				}
			}
		}
		for _, file := range files {
			var text string
			if file == "-" {
				text, err = textfile.ReadFrom(os.Stdin, "the standard input")
			} else {
				text, err = textfile.Read(file)
			}
			if err != nil {
				return nil, err
			}
			some, err := resultsInLog(text)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			}
			for _, r := range some {
				// A directory may also hold the merged result.
				if r.Shards == 0 || file == path {
					all = append(all, r)
				}
			}
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("there is no result in %s", strings.Join(paths, ", "))
	}
	return all, nil
}

// resultsInLog returns the results in a text with JSON documents. A log also has the lines of
// stderr, even within a document. They are not indented, and an error is one line of JSON.
func resultsInLog(text string) (all []*bench.Result, err error) {
	var documents strings.Builder
	for line := range strings.Lines(text) {
		if strings.ContainsRune("{} \t", rune(line[0])) && !strings.HasPrefix(line, `{"error"`) {
			documents.WriteString(line)
		}
	}
	for decoder := json.NewDecoder(strings.NewReader(documents.String())); ; {
		r := new(bench.Result)
		switch err := decoder.Decode(r); {
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, fmt.Errorf("a result is incomplete or damaged: %w", err)
		case r.Schema == bench.ResultSchema:
			all = append(all, r)
		}
	}
}
