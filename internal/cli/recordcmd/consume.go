package recordcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/client/leave"
	"github.com/millrace/millrace/internal/client/membership"
	"github.com/millrace/millrace/internal/client/readrange"
	"github.com/millrace/millrace/internal/client/stall"
)

type consumeFlags struct {
	cli.RecordFormat
	offset, group string
	protocol      string // protocol of the group: classic, consumer or share
	offsetGiven   bool
	isolation     string // value of the flag; empty if it is not given
	committed     bool   // read_committed, by the flag or by the file of --command-config
	exit          bool
	decode        bool
	count         int64
	partitions    []int32
}

// The values of --isolation-level.
const (
	readUncommitted = "read_uncommitted"
	readCommitted   = "read_committed"
)

// isolationLevel returns the level for fetches.
func (f *consumeFlags) isolationLevel() kgo.IsolationLevel {
	if f.committed {
		return kgo.ReadCommitted()
	}
	return kgo.ReadUncommitted()
}

// NewConsume returns the command consume.
func NewConsume() *cobra.Command {
	var f consumeFlags
	c := &cobra.Command{
		Use:   "consume TOPIC... [-g GROUP [--protocol PROTOCOL]] [-o OFFSET] [-e] [-n COUNT] [-p PARTITIONS] [-f FORMAT | -J] [--decode]",
		Short: "Print records",
		Long: `Print the value of each record on a line, or use another format with -f or -J. A terminal also shows time, partition, offset and key of
each record, and control characters as escapes such as \x1b. A file or a program gets the bytes unchanged.

OFFSET is ` + cli.PositionHelp + `.

With -e the command stops at the end that each partition had when the command began. Without -e and -p it also reads partitions that are
added later, from their start. The exit code is 1 if the topic is deleted, or if records are deleted before they were read.

A slow link or a quota does not end the command. It exits with 5 if no broker responds for --timeout, and it names a leader that it cannot
reach. With -e it gives up the partitions of that leader after --timeout, reads the others, and exits with 1. A member of a group waits for
its coordinator, with -e or -n only for --timeout. With --protocol consumer or share, an idle member may not notice a frozen coordinator.

With -g the command joins a consumer group. The members share the partitions, and each partition continues at the committed offset of the
group. OFFSET applies only to partitions without one, and the group commits where it starts. Further offsets are committed after the records
were printed, also after a signal. If unread records were deleted, the group warns and continues at the new start. With -e a member stops
at the end of its own partitions, and the last such member reads all that the others have left. At the end it leaves the group.

PROTOCOL is classic, consumer (the broker assigns the partitions) or share (a queue). Without it an existing group keeps its protocol, and a
new one is classic. In a share group each record goes to one member, and is acknowledged after it was printed. There -e stops when the
whole group has reached the current end. Records that were fetched beyond -n are released, which counts as a delivery. A partition that
is added while a share group has members starts where its setting share.auto.offset.reset says.

By default the command also prints the records of open and of aborted transactions, as Kafka's consumers do. With --isolation-level
read_committed it leaves out aborted records, and waits at the first record of an open transaction; -e stops there. Without the flag,
isolation.level in the file of --command-config applies. A share group has its own setting, share.isolation.level.

FORMAT is that of franz-go and rpk: %t topic, %p partition, %o offset, %k key, %v value, %d timestamp, %h{%k=%v } headers, \n newline. With
the prefix kcat:, as in "kcat:%s", it is that of kcat. -J prints the JSON of kcat, one document on a line. There U+FFFD replaces bytes that
are not UTF-8.

` + decodeHelp,
		Example: `  millrace consume greetings -n 1
  millrace consume orders -o @-1h -e -J | jq .payload
  millrace consume orders payments -g audit --protocol consumer -f '%p %o %k=%v\n'
  millrace consume orders -e --decode | jq .customer`,
		Args:              cli.Needs("TOPIC..."),
		ValidArgsFunction: connect.Complete(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	flags.Failover = true
	registry := connect.AddRegistryFlags(c, flags)
	c.Flags().BoolVar(&f.decode, "decode", false, "print keys and values with a schema as JSON (default: on a terminal)")
	c.Flags().StringVarP(&f.offset, "offset", "o", "start", "first position: start, end, N, -N, @TIME")
	c.Flags().StringVarP(&f.group, "group", "g", "", "join this group")
	c.Flags().StringVar(&f.protocol, "protocol", "", "with -g: classic, consumer or share")
	c.Flags().StringVar(&f.isolation, "isolation-level", "", "read_uncommitted (the default) or read_committed")
	c.Flags().BoolVarP(&f.exit, "exit", "e", false, "stop at the current end of the topic")
	c.Flags().Int64VarP(&f.count, "count", "n", 0, "stop after this number of records; 0 means no limit")
	c.Flags().Int32SliceVarP(&f.partitions, "partitions", "p", nil, "only these partitions")
	c.Flags().StringVarP(&f.Format, "format", "f", "", "format of a record")
	c.Flags().BoolVarP(&f.JSON, "json", "J", false, "print the JSON of kcat, one document on a line")
	cli.CompleteFlag(c, "offset", cli.CompleteOneOf("start", "end", "-10", "@-1h"))
	cli.CompleteFlag(c, "group", connect.Complete(connect.EveryGroup))
	cli.CompleteFlag(c, "protocol", cli.CompleteOneOf(protocols...))
	cli.CompleteFlag(c, "isolation-level", cli.CompleteOneOf(readUncommitted, readCommitted))
	cli.CompleteNoFiles(c, "count", "partitions", "format")
	c.RunE = func(c *cobra.Command, topics []string) error {
		topics = slices.Compact(slices.Sorted(slices.Values(topics)))
		from, err := client.ParsePosition(f.offset, time.Now())
		if err != nil {
			wrong := cli.Usage(c, fmt.Errorf("-o %s: %w", f.offset, err))
			if f.offset == "json" {
				wrong.Hint = cli.KafkaHint(c.CommandPath(), "output")
			}
			return wrong
		}
		cli.AnnounceTime(from, time.Now(), false)
		if f.JSON && f.Format != "" {
			return cli.Usage(c, errors.New("-f and -J cannot be used together"))
		}
		if f.group != "" && len(f.partitions) > 0 {
			return cli.Usage(c, errors.New("-g and -p cannot be used together, because the group assigns the partitions"))
		}
		if f.protocol = strings.ToLower(f.protocol); f.protocol != "" && !slices.Contains(protocols, f.protocol) {
			return cli.Usage(c, fmt.Errorf("--protocol %s: expected classic, consumer or share", f.protocol))
		}
		if f.protocol != "" && f.group == "" {
			return cli.Usage(c, errors.New("--protocol needs -g"))
		}
		f.offsetGiven = c.Flags().Changed("offset")
		if len(topics) > 1 && len(f.partitions) > 0 {
			return cli.Usage(c, errors.New("-p needs one topic"))
		}
		if f.count < 0 {
			return cli.Usage(c, fmt.Errorf("-n %d: expected 0 or more", f.count))
		}
		others, err := flags.Security.OtherSettings()
		if err != nil {
			return err
		}
		level := cmp.Or(f.isolation, others["isolation.level"], readUncommitted)
		if f.committed = strings.EqualFold(level, readCommitted); !f.committed && !strings.EqualFold(level, readUncommitted) {
			return cli.Usage(c, fmt.Errorf("isolation level %q: expected %s or %s", level, readUncommitted, readCommitted))
		}
		flushing := flushContext(c.Context())
		out := bufio.NewWriterSize(stream{flushing, os.Stdout}, 64<<10)
		f.Several = len(topics) > 1
		write, err := f.DecodedWriter(out)
		if err != nil {
			return cli.Usage(c, err)
		}
		d := &decoder{flags: registry, required: f.decode, terminal: cli.Interactive(os.Stdout), write: write, flush: out.Flush}
		byDefault := !c.Flags().Changed("decode") && d.terminal && !f.JSON && f.Format == ""
		if d.opened = !f.decode && !byDefault; d.opened {
			registry.WarnIfGiven("--decode")
		}
		defer d.summarize()
		r := &reading{flags: &f, topics: topics, from: from, timeout: flags.Timeout, decoder: d, out: out, running: c.Context(), flushing: flushing,
			ids: map[string][16]byte{}, leaderless: map[readrange.Partition]time.Time{}, joins: membership.Joins{Timeout: flags.Timeout}}
		return r.consume(c.Context(), flags)
	}
	return c
}

// consume prints records until the user stops it, or --count or the end of the topic is reached.
func (r *reading) consume(ctx context.Context, flags *connect.Flags) (err error) {
	r.watched = cli.Interactive(os.Stdout) && cli.Interactive(os.Stderr)
	if r.cluster, err = flags.Dial(ctx, kgo.WithHooks(&r.pulse)); err != nil {
		return err
	}
	defer r.cluster.Close()
	r.brokers = flags.Brokers
	r.checked = time.Now()
	var found []kadm.TopicDetail
	for _, topic := range r.topics {
		t, err := r.cluster.FindTopic(ctx, topic)
		if err != nil {
			return err
		}
		for _, n := range r.flags.partitions {
			if _, ok := t.Partitions[n]; !ok {
				return client.NoSuchPartition(topic, n, len(t.Partitions))
			}
		}
		r.ids[topic] = t.ID
		found = append(found, t)
	}
	if r.decoder.required {
		if err := r.decoder.open(ctx, r.cluster); err != nil {
			return err
		}
	}
	return r.explain(ctx, r.run(ctx, flags, found))
}

func partitionOf(topic string, number int32) readrange.Partition {
	return readrange.Partition{Topic: topic, Number: number}
}

// reading is one run of consume.
type reading struct {
	flags   *consumeFlags
	topics  []string
	ids     map[string][16]byte // the id of each topic at the start of the command
	from    client.Position
	timeout time.Duration
	brokers []string
	cluster *client.Cluster  // for queries
	client  *kgo.Client      // for fetches and the group
	monitor *stall.Monitor   // watches the connections of client
	ranges  *readrange.Table // nil for a share group
	decoder *decoder
	out     *bufio.Writer
	pulse   stall.Pulse
	printed int64
	watched bool                // a user at a terminal reads the output
	told    string              // the last result of waitsFor that the user has seen
	checked time.Time           // time of the last checkTopics
	pinged  time.Time           // the start of the last ping of checkCoordinator
	ping    chan groupinfo.Ping // gets the result of that ping; nil if none is expected

	running    context.Context           // ends with a signal
	flushing   context.Context           // ends when the time for output and commits after a signal is over
	joined     atomic.Bool               // the coordinator of the group has responded, so its address is right
	lostAt     atomic.Pointer[time.Time] // time since which the coordinator is lost, or nil
	joins      membership.Joins
	leaders    readrange.Leaders
	wake       atomic.Pointer[context.CancelFunc] // ends the current poll
	leaderless map[readrange.Partition]time.Time  // time since which each of these partitions has had no leader
	unreadable time.Time                          // time since which a leader cannot read and no record has come; only with -e
}

// run reads the topics alone, or as a member of the group.
func (r *reading) run(ctx context.Context, flags *connect.Flags, topics []kadm.TopicDetail) (err error) {
	if r.flags.group != "" {
		// If the reader of the output ends, this process must still leave the group.
		signal.Ignore(syscall.SIGPIPE)
		if err := r.prepareGroup(ctx); err != nil {
			return err
		}
	}
	if r.flags.protocol == groupinfo.Share {
		return r.consumeShare(ctx, flags)
	}
	r.cluster.ReadCommitted = r.flags.committed
	if r.ranges, err = readrange.Resolve(ctx, r.cluster, r.topics, r.from, r.flags.exit); err != nil {
		return err
	}
	for again := true; again && err == nil; {
		if err := r.readOwnRanges(ctx, flags, topics); err != nil {
			return err
		}
		again, err = r.mustRejoin(ctx)
	}
	return err
}

// readOwnRanges connects, and reads the ranges that the user has chosen or that the group assigns.
func (r *reading) readOwnRanges(ctx context.Context, flags *connect.Flags, topics []kadm.TopicDetail) error {
	options := []kgo.Opt{
		kgo.FetchIsolationLevel(r.flags.isolationLevel()),
		kgo.KeepControlRecords(),                    // a control record can be the last record of a partition
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), // the client must not go to another offset in silence
	}
	if r.flags.group != "" {
		options = append(options, r.memberOptions()...)
	}
	disconnect, err := r.connect(ctx, flags, options)
	if err != nil {
		return err
	}
	defer disconnect()
	if r.flags.group != "" {
		r.client.AddConsumeTopics(r.topics...)
	} else if err := r.follow(ctx, topics...); err != nil {
		return err
	}
	err = r.read(ctx)
	if failed := r.flushAndCommit(); failed != nil && !errors.Is(err, failed) {
		err = errors.Join(err, failed)
	}
	return cmp.Or(err, r.missing(r.ranges.Unread()))
}

// fetchBytes limits a response, because the client returns no record before its last byte. TCP
// rarely has more in flight, so a larger one would not help on a fast link.
const fetchBytes = 4 << 20

// connect creates the client that fetches. disconnect leaves the group and closes the client. It
// gives up on a broker that does not respond.
func (r *reading) connect(ctx context.Context, flags *connect.Flags, options []kgo.Opt) (disconnect func(), err error) {
	lifetime, abort := context.WithCancel(context.WithoutCancel(ctx))
	// The broker responds to each fetch within this time. So an idle topic does not look like a dead
	// broker, and an idle partition does not delay the others.
	maxWait := kgo.FetchMaxWait(min(500*time.Millisecond, r.timeout/2+time.Millisecond))
	r.monitor = flags.NewMonitor()
	r.leaders = readrange.Leaders{Monitor: r.monitor, Ranges: r.ranges}
	kc, err := flags.ConnectWith(ctx, r.monitor, append(options, maxWait, kgo.FetchMaxBytes(fetchBytes), kgo.WithHooks(&r.pulse), kgo.WithContext(lifetime))...)
	if err != nil {
		abort()
		return nil, err
	}
	r.client = kc
	limit := time.Second // without a group the client only closes its fetch sessions
	if r.flags.group != "" {
		limit = min(r.timeout, longestGroupWait)
	}
	return func() { leave.Close(kc, limit, abort) }, nil
}

// counted reports whether --count was reached.
func (r *reading) counted() bool { return r.flags.count > 0 && r.printed >= r.flags.count }

// missing returns an error that lists the partitions that could not be read. It returns nil if
// --count was reached without them.
func (r *reading) missing(unread []error) error {
	if len(unread) == 0 || r.counted() {
		return nil
	}
	var all []string
	for _, err := range unread {
		all = append(all, err.Error())
	}
	return cli.NewFailure(cli.ExitFailed, "not_read", strings.Join(all, "\n          "),
		"millrace topic describe shows the partitions; read the missing ones later with -o and -p")
}

// read prints records until --count or the end of the ranges is reached. A group cannot rebalance
// from the return of a poll until AllowRebalance, so printed records are committed by their owner.
func (r *reading) read(ctx context.Context) error {
	for !r.counted() && !(r.ranges.Done() && r.hasWholeAssignment(ctx)) {
		r.client.AllowRebalance()
		fetches, idle, err := r.poll(ctx)
		if err != nil {
			return err
		}
		if idle {
			if err := r.skipEmptyEnds(ctx); err != nil {
				return err
			}
			continue
		}
		if fetches.NumRecords() > 0 {
			r.unreadable = time.Time{}
		}
		if err := r.printBuffered(ctx, fetches); err != nil {
			return err
		}
		if err := r.flushAndCommit(); err != nil {
			return err
		}
	}
	return nil
}

// commitInterval is the time after which a busy member commits, and allows a rebalance.
const commitInterval = time.Second

// printBuffered prints the records of a poll, and then those that the client has buffered, until a
// commit is due. A commit for each poll would limit the throughput.
func (r *reading) printBuffered(ctx context.Context, fetches kgo.Fetches) error {
	var noWait context.Context // with nil a poll returns at once
	for began := time.Now(); len(fetches) > 0; fetches = r.take(noWait) {
		if err := r.resumeAfterLoss(ctx, fetches); err != nil {
			return err
		}
		if err := r.print(ctx, fetches); err != nil {
			return err
		}
		if err := r.out.Flush(); err != nil {
			return err
		}
		if r.flags.group == "" || r.counted() || time.Since(began) >= commitInterval {
			break
		}
	}
	return nil
}

// take returns the next records of the client.
func (r *reading) take(ctx context.Context) kgo.Fetches {
	if r.flags.group == "" || r.flags.protocol == groupinfo.Share {
		return r.client.PollFetches(ctx)
	}
	return membership.Poll(ctx, r.client)
}

// poll waits for records. idle is true if none came in time, although the brokers respond.
func (r *reading) poll(ctx context.Context) (fetches kgo.Fetches, idle bool, err error) {
	if err := r.checkTopics(ctx); err != nil {
		return nil, false, err
	}
	wait := r.checkInterval()
	if r.flags.exit {
		wait = min(wait, 300*time.Millisecond)
	} else if r.watched {
		wait = min(wait, 2*time.Second)
	}
	poll, cancel := context.WithTimeout(ctx, wait)
	r.wake.Store(&cancel)
	fetches = r.take(poll)
	for client.HasOnlyRetriedErrors(r.monitor, fetches) {
		fetches = r.take(poll)
	}
	cancel()
	if err := ctx.Err(); err != nil {
		return nil, false, err
	}
	if fetches.NumRecords() > 0 {
		r.ping = nil // its result would be out of date at the next idle poll
	}
	if !errors.Is(fetches.Err0(), context.DeadlineExceeded) && !errors.Is(fetches.Err0(), context.Canceled) {
		return fetches, false, nil
	}
	if err := r.checkPulse(); err != nil {
		return nil, false, err
	}
	if err := r.checkCoordinator(ctx); err != nil {
		return nil, false, err
	}
	if waits := r.waitsFor(); r.watched && waits != r.told {
		r.told = waits
		cli.Tell("%s", waits)
	}
	return nil, true, nil
}

// silence returns the time for which no broker has responded, sent a part of a response, or
// throttled the client.
func (r *reading) silence() time.Duration {
	return min(r.pulse.Silence(), time.Since(r.monitor.BusyUntil()))
}

// checkPulse returns an error if no broker has responded within the timeout. The client itself
// retries without a limit.
func (r *reading) checkPulse() error {
	if r.silence() < r.timeout {
		return nil
	}
	return cli.NewFailure(cli.ExitTimeout, "timeout", fmt.Sprintf("no response from %s for %s", strings.Join(r.brokers, ","), r.timeout),
		"use a longer --timeout")
}

// waitsFor returns a message for a user at a terminal that explains why there is no output.
func (r *reading) waitsFor() string {
	// The broker responds at least every 500 ms, even without records.
	if r.silence() > 1500*time.Millisecond {
		return "no response from " + strings.Join(r.brokers, ",") + "; waiting"
	}
	return "waiting for more records of " + cli.Printable(strings.Join(r.topics, ", ")) + "; stop with Ctrl-C"
}

// print prints the fetched records that are in their ranges, including those before an error.
func (r *reading) print(ctx context.Context, fetches kgo.Fetches) error {
	for records := fetches.RecordIter(); !records.Done(); {
		if err := ctx.Err(); err != nil { // a slow reader may need minutes for the rest
			return err
		}
		one := records.Next()
		last, err := r.ranges.Take(one, func() error {
			if one.Attrs.IsControl() {
				return nil
			}
			r.printed++
			return r.decoder.print(ctx, r.cluster, one)
		})
		if err != nil || r.counted() {
			return err
		}
		if last { // otherwise a growing partition would keep each poll busy
			r.client.PauseFetchPartitions(map[string][]int32{one.Topic: {one.Partition}})
		}
	}
	for _, e := range fetches.Errors() {
		if err := r.handleFetchError(ctx, e); err != nil {
			return err
		}
	}
	return nil
}

// flushAndCommit flushes the output, and then commits the offsets of the printed records.
func (r *reading) flushAndCommit() error {
	if err := r.out.Flush(); err != nil || r.flags.group == "" {
		return err
	}
	return r.commitPrinted(r.ranges.TakeUncommitted())
}
