package benchcmd

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/client"
)

// Groups of flags in the help of commands that run a workload.
const (
	groupLoad    = "Load"
	groupRecords = "Records"
	groupReading = "Reading"
	groupBeside  = "Additional load"
	groupTopic   = "Topic"
	groupTarget  = "Target"
	groupResult  = "Result"
)

// workloadFlags are the flags for the fields of a bench.Spec.
type workloadFlags struct {
	spec          bench.Spec
	rate          rate
	size          valueSize
	backlog       byteCount
	fetchMaxBytes byteCount
	configs       []string
}

func addWorkloadFlags(c *cobra.Command) *workloadFlags {
	d := bench.Spec{}.WithDefaults()
	d.Warmup = 2 * time.Second
	w := &workloadFlags{size: valueSize(d.Size), fetchMaxBytes: byteCount(d.FetchMaxBytes)}
	s := &w.spec
	f := c.Flags()

	g := cli.BeginFlagGroup(c, groupLoad)
	f.Var(&w.rate, "rate", "records a second of all producers, sent on a fixed schedule: 500, 10k/s; 0 means as fast as the broker answers")
	f.StringVar(&s.Arrivals, "arrivals", d.Arrivals, "schedule: constant, poisson, bursty:N (N at a time), trace:FILE (seconds since the start, one on a line)")
	cli.AddDuration(c, &s.Warmup, "warmup", d.Warmup, "warm-up; its records are verified, but not measured")
	cli.AddDuration(c, &s.Duration, "duration", d.Duration, "duration of the measurement")
	f.IntVarP(&s.Producers, "producers", "P", d.Producers, "number of producers; each has its own connection and schedule")
	f.IntVar(&s.BatchRecords, "batch-records", d.BatchRecords, "records in a batch; with mode kgo the largest number")
	f.IntVar(&s.InFlight, "in-flight", d.InFlight, "most unanswered requests on a connection")
	cli.AddDuration(c, &s.Linger, "linger", 0, "mode kgo: how long a batch waits for more records")
	f.StringVar(&s.Acks, "acks", d.Acks, "all, 1 or 0")
	f.BoolVar(&s.Idempotent, "idempotent", false, "use an idempotent producer; needs acks=all")
	f.IntVar(&s.Transactions, "transactions", 0, "mode kgo: records in each transaction; the latency of the commits is measured. 0 means no transactions")
	f.StringVar(&s.Mode, "mode", d.Mode, "raw: batches that were encoded in advance, which needs little CPU time; kgo: the real client franz-go")
	g()

	g = cli.BeginFlagGroup(c, groupRecords)
	f.Var(&w.size, "size", "size of a value: 1KiB, lognormal:MEDIAN:SIGMA, file:PATH (one size on a line, chosen at random)")
	f.StringVar(&s.Keys, "keys", d.Keys, "distribution of N keys: none, uniform:N, zipf:N:S")
	f.StringVar(&s.Data, "data", "random", "contents of the values: random, or generated json, log or source text")
	f.Float64Var(&s.Entropy, "entropy", d.Entropy, "random share of a value, above 0 and up to 1; the rest repeats. It determines the compression ratio, which is in the result")
	f.StringVarP(&s.Codec, "compression", "z", d.Codec, "none, gzip, snappy, lz4 or zstd")
	f.Uint64Var(&s.Seed, "seed", d.Seed, "seed of all random data")
	g()

	g = cli.BeginFlagGroup(c, groupReading)
	f.IntVar(&s.Groups, "groups", d.Groups, "consumer groups; each reads and verifies every record")
	f.IntVarP(&s.Consumers, "consumers", "C", d.Consumers, "consumers in each group")
	f.BoolVar(&s.GroupProtocol, "group-protocol", false, "mode kgo: join a consumer group; otherwise the partitions are assigned directly")
	f.StringVar(&s.Consume, "consume", d.Consume, "live: read during the run, with end-to-end latency; after: read afterwards, only to verify")
	cli.AddDuration(c, &s.FetchMaxWait, "fetch-max-wait", d.FetchMaxWait, "longest wait of a fetch for fetch-min-bytes")
	f.IntVar(&s.FetchMinBytes, "fetch-min-bytes", d.FetchMinBytes, "smallest response of a fetch, in bytes")
	f.Var(&w.fetchMaxBytes, "fetch-max-bytes", "largest response of a fetch, and of one partition in it")
	g()

	g = cli.BeginFlagGroup(c, groupBeside)
	f.Var(&w.backlog, "backlog", "bytes produced before the measurement; the time until the consumers have read them is measured")
	f.IntVar(&s.Idle, "idle-connections", 0, "idle connections during the run")
	f.Float64Var(&s.Churn, "churn", 0, "connections a second that are opened, used for an ApiVersions request, and closed")
	g()

	g = cli.BeginFlagGroup(c, groupTopic)
	f.StringVar(&s.Topic, "topic", "", "an existing, empty topic (default: a temporary topic)")
	f.IntVarP(&s.Partitions, "partitions", "p", d.Partitions, "partitions of the topic")
	f.IntVarP(&s.ReplicationFactor, "replicas", "r", d.ReplicationFactor, "replicas of each partition; -1 uses default.replication.factor of the broker")
	f.StringArrayVarP(&w.configs, "config", "c", nil, "topic setting, key=value; repeatable")
	g()

	cli.CompleteFlag(c, "arrivals", cli.CompleteOneOf("constant", "poisson", "bursty:", "trace:"))
	cli.CompleteFlag(c, "acks", cli.CompleteOneOf("all", "1", "0"))
	cli.CompleteFlag(c, "mode", cli.CompleteOneOf("raw", "kgo"))
	cli.CompleteFlag(c, "keys", cli.CompleteOneOf("none", "uniform:", "zipf:"))
	cli.CompleteFlag(c, "data", cli.CompleteOneOf("random", "json", "log", "source"))
	cli.CompleteFlag(c, "compression", cli.CompleteOneOf("none", "gzip", "snappy", "lz4", "zstd"))
	cli.CompleteFlag(c, "consume", cli.CompleteOneOf("live", "after"))
	cli.CompleteFlag(c, "config", client.TopicSettings("="))
	for _, name := range strings.Fields("rate warmup duration producers batch-records in-flight linger transactions entropy seed size groups consumers " +
		"fetch-max-wait fetch-min-bytes fetch-max-bytes backlog idle-connections churn topic partitions replicas") {
		cli.CompleteFlag(c, name, cli.CompleteNothing)
	}
	return w
}

// noTopic refuses --topic in commands with several runs, because each run needs an empty topic.
func noTopic(c *cobra.Command) error {
	if c.Flags().Changed("topic") {
		return cli.Usage(c, errors.New("--topic cannot be used here, because each run creates its own topic; set topic settings with -c"))
	}
	return nil
}

// workload returns the Spec of the flags, with its defaults, after validation.
func (w *workloadFlags) workload(c *cobra.Command) (bench.Spec, error) {
	s := w.spec
	s.Rate, s.Size, s.Backlog, s.FetchMaxBytes = float64(w.rate), string(w.size), int64(w.backlog), int(min(w.fetchMaxBytes, math.MaxInt32))
	for _, setting := range w.configs {
		key, value, ok := strings.Cut(setting, "=")
		if !ok || key == "" {
			return s, cli.Usage(c, fmt.Errorf("-c %s: expected key=value", setting))
		}
		if s.TopicConfigs == nil {
			s.TopicConfigs = map[string]string{}
		}
		s.TopicConfigs[key] = value
	}
	// Spec replaces 0 in these fields by a default, so an explicit 0 is refused.
	for _, name := range strings.Fields("duration producers batch-records in-flight entropy groups consumers partitions") {
		if f := c.Flags().Lookup(name); f.Changed && strings.Trim(f.Value.String(), "0.s") == "" {
			return s, cli.Usage(c, fmt.Errorf("--%s must be more than 0", name))
		}
	}
	s = s.WithDefaults()
	if err := s.Validate(); err != nil {
		return s, cli.Usage(c, errors.New(strings.ReplaceAll(err.Error(), "\n", "; ")))
	}
	return s, nil
}
