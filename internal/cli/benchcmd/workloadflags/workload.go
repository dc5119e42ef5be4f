// Package workloadflags reads the workload of a bench command from its flags and from workload files.
package workloadflags

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/tools/workfile"
)

// Groups of flags in the help of commands that run a workload.
const (
	groupLoad    = "Load"
	groupRecords = "Records"
	groupReading = "Reading"
	groupBeside  = "Additional load"
	groupTopic   = "Topic"
	groupFiles   = "Workload from files"
	GroupTarget  = "Target"
	GroupResult  = "Result"
)

// Flags are the flags for the fields of a bench.Spec.
type Flags struct {
	spec          bench.Spec
	Rate          load
	records       int64
	size          valueSize
	backlog       byteCount
	fetchMaxBytes byteCount
	configs       []string

	file, driver string
	DryRun       bool
	flags        *pflag.FlagSet  // flags of the command
	names        []string        // names of the flags that a file may set
	Fixed        map[string]bool // flags that the user has set, on the command line or in our section of the file
	Translated   map[string]bool // flags that are set from the keys of other tools
	batchBytes   int             // batch.size of a client's settings; 0: none
	Shard        bench.Shard
	FirstRate    float64 // first rate of a sweep, unless --rate is on the command line
	CanSearch    bool    // the command can search the highest rate
	Notes        []string
}

// UsualSpec returns the defaults of the flags of bench run.
func UsualSpec() bench.Spec { return bench.Spec{Warmup: 2 * time.Second}.WithDefaults() }

// Add adds the flags with the defaults in d.
func Add(c *cobra.Command, d bench.Spec) *Flags {
	w := &Flags{flags: c.Flags(), size: valueSize(d.Size), fetchMaxBytes: byteCount(d.FetchMaxBytes)}
	s := &w.spec
	f := c.Flags()

	g := cli.BeginFlagGroup(c, groupLoad)
	f.Var(&w.Rate, "rate", "records a second of all producers, sent on a fixed schedule: 500, 10k/s, 5MB/s; 0 means as fast as the broker responds; "+
		"with highest, bench run searches the highest rate without a growing backlog")
	f.StringVar(&s.Arrivals, "arrivals", d.Arrivals, "schedule: constant, poisson, bursty:N (N at a time), trace:FILE (seconds since the start, one on a line)")
	cli.AddDuration(c, &s.Warmup, "warmup", d.Warmup, "warm-up; its records are verified, but not measured")
	cli.AddDuration(c, &s.Duration, "duration", d.Duration, "duration of the measurement")
	f.Int64Var(&w.records, "records", 0, "send this number of records at --rate, instead of --duration and without a warm-up")
	f.IntVarP(&s.Producers, "producers", "P", d.Producers, "producers of each topic; each has its own connection and schedule")
	f.IntVar(&s.BatchRecords, "batch-records", d.BatchRecords, "records in a batch; with mode kgo the largest number")
	f.IntVar(&s.InFlight, "in-flight", d.InFlight, "most outstanding requests on a connection")
	cli.AddDuration(c, &s.Linger, "linger", 0, "mode kgo: how long a batch waits for more records")
	f.StringVar(&s.Acks, "acks", d.Acks, "all, 1 or 0")
	f.BoolVar(&s.Idempotent, "idempotent", false, "use an idempotent producer; needs acks=all")
	f.IntVar(&s.Transactions, "transactions", 0, "mode kgo: records in each transaction; the latency of the commits is measured. 0 means no transactions")
	f.StringVar(&s.Mode, "mode", d.Mode, "raw: batches that were encoded in advance, which needs little CPU time; kgo: the real client franz-go")
	g()

	g = cli.BeginFlagGroup(c, groupRecords)
	f.Var(&w.size, "size", "size of a value: 1KiB, lognormal:MEDIAN:SIGMA, file:PATH (one size on a line, chosen at random)")
	f.StringVar(&s.Keys, "keys", d.Keys, "distribution of N keys: none, uniform:N, zipf:N:S")
	f.StringVar(&s.Data, "data", "random", "contents of the values: random, generated json, log or source text, or file:PATH for the bytes of a file")
	f.StringVar(&s.PayloadFile, "payload-file", "", "send the lines of this `FILE` unchanged, in turn; a header of each record has the data for verification")
	f.Float64Var(&s.Entropy, "entropy", d.Entropy,
		"random share of a value, above 0 and up to 1; the rest repeats. It determines the compression ratio, which is in the result")
	f.StringVarP(&s.Codec, "compression", "z", d.Codec, "none, gzip, snappy, lz4 or zstd")
	f.Uint64Var(&s.Seed, "seed", d.Seed, "seed of all random data")
	g()

	g = cli.BeginFlagGroup(c, groupReading)
	f.IntVar(&s.Groups, "groups", d.Groups,
		"consumer groups of each topic; each reads and verifies every record. With 0 the records are verified after the run")
	f.IntVarP(&s.Consumers, "consumers", "C", d.Consumers, "consumers in each group")
	f.BoolVar(&s.GroupProtocol, "group-protocol", false, "mode kgo: join a consumer group; otherwise the partitions are assigned directly")
	f.StringVar(&s.GroupType, "group-type", "", "join a group of this type: classic, consumer (KIP-848) or share (KIP-932); implies --mode kgo")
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
	f.IntVar(&s.Topics, "topics", 1, "number of topics")
	f.IntVarP(&s.Partitions, "partitions", "p", d.Partitions, "partitions of each topic")
	f.IntVarP(&s.ReplicationFactor, "replicas", "r", d.ReplicationFactor, "replicas of each partition; -1 uses default.replication.factor of the broker")
	f.StringArrayVarP(&w.configs, "config", "c", nil, "topic setting, key=value; repeatable")
	g()

	f.VisitAll(func(flag *pflag.Flag) { w.names = append(w.names, flag.Name) })

	g = cli.BeginFlagGroup(c, groupFiles)
	f.StringVar(&w.file, "workload", "", "`FILE` with a workload of the OpenMessaging Benchmark, or with these flags in a section millrace; flags override it")
	f.StringVar(&w.driver, "driver", "", "`FILE` with a driver of the OpenMessaging Benchmark: brokers, replicas, settings of topics and clients")
	f.BoolVar(&w.DryRun, "dry-run", false, "print the workload as it was understood, as a file for --workload, and run nothing")
	g()

	cli.CompleteFlag(c, "group-type", cli.CompleteOneOf("classic", "consumer", "share"))
	cli.CompleteFlag(c, "arrivals", cli.CompleteOneOf("constant", "poisson", "bursty:", "trace:"))
	cli.CompleteFlag(c, "acks", cli.CompleteOneOf("all", "1", "0"))
	cli.CompleteFlag(c, "mode", cli.CompleteOneOf("raw", "kgo"))
	cli.CompleteFlag(c, "keys", cli.CompleteOneOf("none", "uniform:", "zipf:"))
	cli.CompleteFlag(c, "data", cli.CompleteOneOf("random", "json", "log", "source", "file:"))
	cli.CompleteFlag(c, "compression", cli.CompleteOneOf("none", "gzip", "snappy", "lz4", "zstd"))
	cli.CompleteFlag(c, "consume", cli.CompleteOneOf("live", "after"))
	cli.CompleteFlag(c, "config", connect.TopicSettings("="))
	for _, name := range strings.Fields(
		"rate records topics warmup duration producers batch-records in-flight linger transactions entropy seed size groups consumers " +
			"fetch-max-wait fetch-min-bytes fetch-max-bytes backlog idle-connections churn topic partitions replicas") {
		cli.CompleteFlag(c, name, cli.CompleteNothing)
	}
	return w
}

// NoTopic refuses --topic in commands with several runs, because each run needs an empty topic.
func NoTopic(c *cobra.Command, s bench.Spec) error {
	if s.Topic != "" {
		return cli.Usage(c, errors.New("--topic cannot be used here, because each run creates its own topic; set topic settings with -c"))
	}
	return nil
}

// Workload returns the Spec of the flags and the files, with its defaults, after validation. The
// settings of a driver for the connection become defaults of security.
func (w *Flags) Workload(c *cobra.Command, security *connect.SecurityFlags) (bench.Spec, error) {
	s, err := w.read(security)
	var failure *cli.Failure
	if err != nil && !errors.As(err, &failure) {
		err = cli.Usage(c, errors.New(strings.ReplaceAll(err.Error(), "\n", "; ")))
	}
	return s, err
}

func (w *Flags) read(security *connect.SecurityFlags) (s bench.Spec, err error) {
	if err := w.readFiles(security); err != nil {
		return s, err
	}
	s = w.spec
	s.Rate = float64(w.Rate.records)
	s.Size = string(w.size)
	s.Backlog = int64(w.backlog)
	s.FetchMaxBytes = int(min(w.fetchMaxBytes, math.MaxInt32))
	for _, setting := range w.configs {
		key, value, ok := strings.Cut(setting, "=")
		if !ok || key == "" {
			return s, fmt.Errorf("-c %s: expected key=value", setting)
		}
		if s.TopicConfigs == nil {
			s.TopicConfigs = map[string]string{}
		}
		s.TopicConfigs[key] = value
	}
	// Spec replaces 0 in these fields by a default, so an explicit 0 is refused.
	for _, name := range strings.Fields("duration producers batch-records in-flight entropy consumers partitions topics records") {
		if w.isSetToZero(name) {
			return s, fmt.Errorf("--%s must be more than 0", name)
		}
	}
	w.noteReplacedZeros()
	if s.PayloadFile != "" && w.Fixed["size"] {
		return s, errors.New("the lines of --payload-file have their own sizes: omit --size")
	}
	if s.Groups == 0 {
		if w.Fixed["consume"] && s.Consume == "live" {
			return s, errors.New("--consume live needs a group")
		}
		s.Consume = "after"
	}
	if err := w.convertUnits(&s); err != nil {
		return s, err
	}
	if w.FirstRate > 0 && !w.flags.Changed("rate") {
		s.Rate = w.FirstRate
	}
	if err := w.checkSearch(&s); err != nil {
		return s, err
	}
	if err := w.reconcile(&s); err != nil {
		return s, err
	}
	w.noteIdleFlags(&s)
	s = s.WithDefaults()
	return s, errors.Join(s.Validate(), w.Shard.Check(s))
}

// checkSearch drops the search for the highest rate where it is not possible, because it needs
// several runs of one generator on new topics.
func (w *Flags) checkSearch(s *bench.Spec) error {
	const only = "only bench run searches the highest rate, and not with --start-at or --topic"
	switch {
	case !w.Rate.Highest || (w.CanSearch && s.Topic == ""):
		return nil
	case w.flags.Changed("rate"):
		return errors.New("--rate highest: " + only)
	case s.Rate == 0:
		w.note("the producers send as fast as the broker responds: %s", only)
	}
	w.Rate.Highest = false
	return nil
}

// noteIdleFlags names the flags of the user that mode raw cannot follow.
func (w *Flags) noteIdleFlags(s *bench.Spec) {
	if s.Mode != "raw" {
		return
	}
	if w.flags.Changed("linger") && s.Linger > 0 && !w.Translated["batch-records"] {
		w.note("--linger has no effect in mode raw: use --mode kgo, or --batch-records")
	}
	if s.BatchRecords > 1 && w.records%int64(s.BatchRecords) != 0 {
		w.note("--records is rounded up to whole batches of %d", s.BatchRecords)
	}
}

// noteReplacedZeros names the flags whose 0 is accepted, but replaced by a default. Driver files of
// other tools have such values.
func (w *Flags) noteReplacedZeros() {
	d := bench.Spec{}.WithDefaults()
	defaults := map[string]any{"fetch-max-wait": d.FetchMaxWait, "fetch-min-bytes": d.FetchMinBytes, "fetch-max-bytes": d.FetchMaxBytes,
		"replicas": d.ReplicationFactor, "seed": d.Seed}
	for _, name := range slices.Sorted(maps.Keys(defaults)) {
		if w.isSetToZero(name) {
			w.note("--%s 0 means the default, %v", name, defaults[name])
		}
	}
}

func (w *Flags) isSetToZero(flag string) bool {
	return w.IsSet(flag) && strings.Trim(w.flags.Lookup(flag).Value.String(), "0.sB") == ""
}

// IsSet reports whether the user or a file has set a flag.
func (w *Flags) IsSet(flag string) bool { return w.Fixed[flag] || w.Translated[flag] }

// convertUnits turns a rate in bytes into records, and a number of records into a duration.
func (w *Flags) convertUnits(s *bench.Spec) error {
	if w.Rate.bytes > 0 {
		size, err := s.MeanSize()
		if err != nil {
			return err
		}
		s.Rate = float64(w.Rate.bytes) / size
	}
	switch {
	case w.records == 0:
		return nil
	case w.records < 0:
		return errors.New("--records must be more than 0")
	case s.Rate == 0:
		return errors.New("--records needs a --rate; a run without a rate has a --duration")
	case w.Fixed["duration"]:
		return errors.New("--records and --duration cannot be used together")
	}
	// The next record would be due exactly at the end.
	s.Duration = time.Duration(min(float64(w.records)/s.Rate*float64(time.Second), 1<<62)) - time.Microsecond
	if !w.Fixed["warmup"] {
		s.Warmup = 0
	}
	return nil
}

// FlagsOf returns the flags of bench run for a workload, without those that have their defaults.
// With main it includes the main flags anyway.
func FlagsOf(s bench.Spec, main bool) (flags []workfile.Setting) {
	d := UsualSpec()
	add := func(flag string, value, usual any, always bool) {
		if f, ok := value.(float64); ok && (value != usual || always) {
			flags = append(flags, workfile.Setting{Flag: flag, Value: strconv.FormatFloat(f, 'f', -1, 64)})
		} else if value != usual || always {
			flags = append(flags, workfile.Setting{Flag: flag, Value: fmt.Sprint(value)})
		}
	}
	add("mode", s.Mode, d.Mode, main)
	add("rate", s.Rate, d.Rate, main)
	add("arrivals", s.Arrivals, d.Arrivals, false)
	add("warmup", s.Warmup, d.Warmup, main)
	add("duration", s.Duration, d.Duration, main)
	add("topic", s.Topic, "", false)
	add("topics", max(1, s.Topics), 1, main)
	add("partitions", s.Partitions, d.Partitions, main)
	add("replicas", s.ReplicationFactor, d.ReplicationFactor, false)
	add("producers", s.Producers, d.Producers, main)
	add("batch-records", s.BatchRecords, d.BatchRecords, main)
	add("linger", s.Linger, d.Linger, false)
	add("in-flight", s.InFlight, d.InFlight, false)
	add("acks", s.Acks, d.Acks, main)
	add("idempotent", s.Idempotent, false, false)
	add("transactions", s.Transactions, 0, false)
	add("payload-file", s.PayloadFile, "", false)
	if s.PayloadFile == "" {
		add("size", s.Size, d.Size, main)
	}
	add("data", s.Data, "", false)
	add("entropy", s.Entropy, d.Entropy, false)
	add("keys", s.Keys, d.Keys, false)
	add("compression", s.Codec, d.Codec, false)
	add("seed", s.Seed, d.Seed, false)
	add("groups", s.Groups, d.Groups, main)
	add("consumers", s.Consumers, d.Consumers, main)
	add("group-protocol", s.GroupProtocol, false, false)
	add("group-type", s.GroupType, "", false)
	add("consume", s.Consume, d.Consume, false)
	add("fetch-max-wait", s.FetchMaxWait, d.FetchMaxWait, false)
	add("fetch-min-bytes", s.FetchMinBytes, d.FetchMinBytes, false)
	add("fetch-max-bytes", s.FetchMaxBytes, d.FetchMaxBytes, false)
	add("backlog", s.Backlog, d.Backlog, false)
	add("idle-connections", s.Idle, 0, false)
	add("churn", s.Churn, d.Churn, false)
	for _, key := range slices.Sorted(maps.Keys(s.TopicConfigs)) {
		add("config", key+"="+s.TopicConfigs[key], "", false)
	}
	return flags
}

// Open returns a workload with 0 or "" in the fields that a search may choose.
func (w *Flags) Open(s bench.Spec) bench.Spec {
	for flag, field := range map[string]*int{"batch-records": &s.BatchRecords, "producers": &s.Producers, "partitions": &s.Partitions} {
		if !w.IsSet(flag) {
			*field = 0
		}
	}
	if !w.IsSet("size") {
		s.Size = ""
	}
	return s
}
