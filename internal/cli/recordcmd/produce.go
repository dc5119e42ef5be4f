// Package recordcmd has the commands produce and consume, which write and read records.
package recordcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/term"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/delivery"
	"github.com/millrace/millrace/meta"
)

type produceFlags struct {
	key, delimiter, codec, acks string
	headers                     []string
	partition                   int32
	tombstones                  bool
	files                       []string
	encoder                     *encoder
}

type produceDocument struct {
	Schema  string `json:"schema"`
	Topic   string `json:"topic"`
	Records int64  `json:"records"` // number of acknowledged records
	Bytes   int64  `json:"bytes"`
	Failed  int64  `json:"failed"`
}

// NewProduce returns the command produce.
func NewProduce() *cobra.Command {
	var f produceFlags
	c := &cobra.Command{
		Use:   "produce TOPIC [FILE...] [-k KEY | -K DELIMITER] [-H key=value]... [-p PARTITION] [-z CODEC] [-Z] [--schema SCHEMA]",
		Short: "Send each line of stdin, or whole files, as records",
		Long: `Send each line of stdin as a record, or each FILE as one record. The key decides the partition, as in the Java client. Without a key the
client fills a batch for one partition, and then goes on to another partition. With -Z an empty value is null. Such a tombstone
deletes its key from a compacted topic. As in kcat, an empty key before the DELIMITER is then null, too.

The command stops at the first record that fails, and names its line. The exit code is 5 if a partition has made no progress for --timeout,
and 1 after other failures. An acknowledgement is progress, and so are a transfer over a slow link and the wait that a quota demands. Each
record that was sent and not acknowledged counts as failed, although it may be stored. Nothing is sent after a record that is too large.
After a signal the command sends the lines that it has read, and waits for at most 10 seconds.

` + schemaHelp,
		Example: `  echo hello | millrace produce greetings
  millrace produce orders -K : < orders.txt          # key:value
  tail -f app.log | millrace produce logs -k web-1 -H env=prod -z zstd
  echo '{"id":7,"item":"tea"}' | millrace produce orders --schema order.avsc`,
		Args: cli.Needs("TOPIC", "[FILE...]"),
		ValidArgsFunction: func(c *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault // files
			}
			return connect.Complete(connect.EveryTopic)(c, args, word)
		},
	}
	flags := connect.AddFlags(c, 30*time.Second)
	flags.Failover = true
	f.encoder = addEncoder(c, flags)
	output := cli.AddOutput(c, "text", "json")
	c.Flags().StringVarP(&f.key, "key", "k", "", "key of every record")
	c.Flags().StringVarP(&f.delimiter, "key-delimiter", "K", "", "separator between key and value on a line; \\t is a tab")
	c.Flags().StringArrayVarP(&f.headers, "header", "H", nil, "header of every record, key=value; repeatable")
	c.Flags().Int32VarP(&f.partition, "partition", "p", -1, "partition of every record; -1 chooses it by the key")
	c.Flags().StringVarP(&f.codec, "compression", "z", "none", "none, gzip, snappy, lz4 or zstd")
	c.Flags().StringVar(&f.acks, "acks", "all", "all, 1 or 0")
	c.Flags().BoolVarP(&f.tombstones, "tombstone", "Z", false, "send empty values as null, which deletes their keys from a compacted topic")
	cli.CompleteFlag(c, "compression", cli.CompleteOneOf("none", "gzip", "snappy", "lz4", "zstd"))
	cli.CompleteFlag(c, "acks", cli.CompleteOneOf("all", "1", "0"))
	for _, flag := range []string{"key", "key-delimiter", "header", "partition"} {
		cli.CompleteFlag(c, flag, cli.CompleteNothing)
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		options, headers, err := f.options(c)
		if err != nil {
			return err
		}
		if f.files = args[1:]; f.delimiter != "" && len(f.files) > 0 {
			return cli.Usage(c, errors.New("-K applies to the lines of stdin and cannot be used with FILE"))
		}
		if err := f.encoder.check(c, f.delimiter != "" || c.Flags().Changed("key"), headers); err != nil {
			return err
		}
		largest := int32(usualBatch)
		monitor := flags.NewMonitor()
		if f.acks == "0" || f.acks == "1" {
			options = append(options, monitor.WithoutEarlyRetries())
		}
		progress := delivery.NewProgress(monitor)
		kc, err := flags.ConnectWith(c.Context(), monitor, append(options, kgo.DefaultProduceTopic(args[0]), kgo.WithHooks(progress),
			kgo.ProducerBatchMaxBytesFn(func(string) int32 { return largest }))...)
		if err != nil {
			return err
		}
		defer kc.Close()
		// The client reads this limit when the first record is sent.
		cl := &client.Cluster{Client: kadm.NewClient(kc), Raw: kc, Timeout: flags.Timeout}
		limits := delivery.Options{Topic: args[0], Progress: progress, Timeout: flags.Timeout, LargestBatch: largestBatch(c.Context(), cl, args[0])}
		largest = int32(max(limits.LargestBatch, smallestBatchLimit))
		before, _ := cl.ListTopicsWithInternal(c.Context(), args[0]) // the topic may not exist yet
		if err := f.encoder.open(c.Context(), cl, args[0]); err != nil {
			return err
		}
		if len(f.files) == 0 && term.IsTerminal(int(os.Stdin.Fd())) {
			cli.Tell("each line is a record; end with Ctrl-D")
		}
		result, err := f.send(c, kc, args[0], headers, limits)
		document := produceDocument{Schema: "millrace.produce/v1", Topic: args[0], Records: result.Records, Bytes: result.Bytes, Failed: result.Failed}
		// Without acknowledgements no response reports that the topic is gone.
		var deleted error
		if id := before[args[0]].ID; errors.Is(result.Err, kerr.UnknownTopicID) || (id != kadm.TopicID{} && (result.Err != nil || f.acks == "0")) {
			deleted = checkSameTopic(c.Context(), cl, args[0], id)
		}
		if result.Err != nil {
			result.Err = cmp.Or(deleted, result.Err)
			err = f.deliveryFailure(args[0], result)
		}
		err = flags.AdviseACL(cmp.Or(err, deleted), meta.OpWrite, args[0])
		if failure, ok := errors.AsType[*cli.Failure](err); ok && failure.Code == codeTooLarge {
			explainTooLarge(c.Context(), cl, args[0], failure)
		} else if err == nil && f.acks == "0" { // no response has reported a fence
			if moved := checkNotMoved(c.Context(), cl, args[0]); moved != nil {
				err = moved
			}
		}
		if *output == "json" {
			if err := cli.PrintJSON(os.Stdout, document); err != nil {
				return err
			}
		}
		return err
	}
	return c
}

// options converts the flags to options of the client.
func (f *produceFlags) options(c *cobra.Command) ([]kgo.Opt, []kgo.RecordHeader, error) {
	options := []kgo.Opt{
		kgo.AllowAutoTopicCreation(),
		// A topic that is created on first use becomes available shortly afterwards.
		kgo.UnknownTopicRetries(40),
		kgo.ProducerLinger(5 * time.Millisecond),
		kgo.MaxBufferedBytes(64 << 20),
	}
	if f.partition >= 0 {
		options = append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	} else {
		// Nil means murmur2, as in the Java client.
		options = append(options, kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	}
	if f.delimiter != "" && c.Flags().Changed("key") {
		return nil, nil, cli.Usage(c, errors.New("-k and -K cannot be used together"))
	}
	codecs := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}
	codec, ok := codecs[f.codec]
	if !ok {
		return nil, nil, cli.Usage(c, fmt.Errorf("-z %s: unknown codec (allowed none, gzip, snappy, lz4, zstd)", f.codec))
	}
	options = append(options, kgo.ProducerBatchCompression(codec))
	switch f.acks {
	case "all", "-1":
		options = append(options, kgo.RequiredAcks(kgo.AllISRAcks()))
	case "1":
		options = append(options, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "0":
		options = append(options, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	default:
		return nil, nil, cli.Usage(c, fmt.Errorf("--acks %s: expected all, 1 or 0", f.acks))
	}
	var headers []kgo.RecordHeader
	for _, h := range f.headers {
		key, value, ok := strings.Cut(h, "=")
		if !ok {
			return nil, nil, cli.Usage(c, fmt.Errorf("-H %s: expected key=value", h))
		}
		headers = append(headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
	}
	f.delimiter = strings.ReplaceAll(f.delimiter, `\t`, "\t")
	return options, headers, nil
}

const (
	usualBatch         = 1_000_000 // the size of the largest batch if the limit of the topic is unknown
	smallestBatchLimit = 512       // the client accepts no lower limit
)

// largestBatch returns the size of the largest batch that a topic accepts. The client does not ask
// for it, and would send larger batches or refuse records that the topic accepts.
func largestBatch(ctx context.Context, cl *client.Cluster, topic string) int {
	const most = 64 << 20 // limits the memory
	n, err := strconv.ParseInt(topicValue(ctx, cl, topic, "max.message.bytes"), 10, 64)
	if err != nil {
		return usualBatch // the topic does not exist yet, or the user may not see its settings
	}
	return int(min(n, most))
}

// send sends the input until its end, a signal or a failed record. It returns the error that has
// ended the input, and the result has that of the records.
func (f *produceFlags) send(c *cobra.Command, kc *kgo.Client, topic string, headers []kgo.RecordHeader, limits delivery.Options) (delivery.Result, error) {
	sender := delivery.NewSender(flushContext(c.Context()), kc, limits)
	go tellWhyWaiting(sender.Failed(), kc, topic, sender, limits.Timeout)
	reading, stop := context.WithCancelCause(c.Context())
	defer stop(nil)
	context.AfterFunc(sender.Failed(), func() { stop(context.Cause(sender.Failed())) })
	input := readLines(stream{reading, os.Stdin})
	if len(f.files) > 0 {
		input = readFiles(reading, f.files)
	}
	var key []byte
	if c.Flags().Changed("key") {
		key = []byte(f.key)
	}
	var err error
	number := 0
	for text, readErr := range input {
		number++
		if err = readErr; errors.Is(err, errInputTooLarge) {
			err = cli.NewFailure(cli.ExitFailed, codeInputTooLarge, fmt.Sprintf("%s: %v", f.origin(number), err), "split it into smaller records")
		}
		if err != nil || sender.Failed().Err() != nil {
			break
		}
		text, ok := f.encoder.text(text, len(f.files) > 0, f.tombstones && f.delimiter == "")
		if !ok {
			continue
		}
		r := &kgo.Record{Key: key, Value: text, Headers: headers, Partition: f.partition}
		if err = f.complete(r, number); err != nil {
			break
		}
		sender.Send(r, number)
	}
	if err == nil {
		err = context.Cause(sender.Failed()) // lines remain if the wait after a signal has ended
	}
	result := sender.Finish()
	if badLine, ok := errors.AsType[*cli.Failure](err); ok && result.Records > 0 {
		badLine.Message += "; sent before it: " + cli.Counted(int(result.Records), "record")
	}
	return result, err
}

// codeInputTooLarge is the code of the failure for a line or a file that no topic accepts.
const codeInputTooLarge = "input_too_large"

// complete turns the line or the file in the value of a record into its key and its value.
func (f *produceFlags) complete(r *kgo.Record, number int) error {
	if number == 1 && bytes.HasSuffix(r.Value, []byte("\r")) && f.encoder.value.schema == nil {
		cli.Tell("note: the lines end with CR LF, as on Windows, and the CR becomes part of the records; tr -d '\\r' removes it")
	}
	if f.delimiter != "" {
		key, value, ok := bytes.Cut(r.Value, []byte(f.delimiter))
		if !ok {
			return cli.NewFailure(cli.ExitFailed, "no_key", fmt.Sprintf("line %d has no separator %q between key and value", number, f.delimiter), "")
		}
		r.Key, r.Value = key, value
		if f.tombstones && len(key) == 0 {
			r.Key = nil
		}
	}
	if f.tombstones && (len(r.Value) == 0 || (f.encoder.value.schema != nil && len(bytes.TrimSpace(r.Value)) == 0)) {
		r.Value = nil
	}
	return f.encoder.encode(r, func() string { return f.origin(number) })
}

// origin names the line or the file of a record. The numbers begin at 1.
func (f *produceFlags) origin(number int) string {
	if len(f.files) > 0 {
		return f.files[number-1]
	}
	return fmt.Sprint("line ", number)
}

// tellWhyWaiting prints one note if records wait because a partition has no leader, or because no
// broker responds. The client waits silently.
func tellWhyWaiting(ctx context.Context, kc *kgo.Client, topic string, sender *delivery.Sender, timeout time.Duration) {
	tick := time.NewTicker(client.ElectionTime / 4)
	defer tick.Stop()
	for last, since := int64(0), time.Now(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if n, waits := sender.Progress(); n != last || !waits {
			last, since = n, time.Now()
			continue
		}
		if time.Since(since) < client.ElectionTime {
			continue
		}
		left := func() time.Duration { return max(timeout-time.Since(since), 0).Round(time.Second) }
		asking, cancel := context.WithTimeout(ctx, client.ElectionTime)
		details, err := kadm.NewClient(kc).ListTopics(asking, topic)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if n, _ := sender.Progress(); n != last { // on a slow link the question has waited behind the records
			continue
		}
		if err != nil {
			cli.Tell("note: no broker responds; waiting for up to %s more", left())
			return
		}
		for _, p := range details[topic].Partitions.Sorted() {
			if p.Leader < 0 {
				cli.Tell("note: %s partition %d: %v; waiting for up to %s more", cli.Printable(topic), p.Partition, client.NoLeader(p), left())
				return
			}
		}
	}
}

// deliveryFailure explains a result with failed records, and says where the input can be resumed.
func (f *produceFlags) deliveryFailure(topic string, result delivery.Result) error {
	err := result.Err
	failure := *cli.Explain(err)
	if errors.Is(err, kgo.ErrRecordTimeout) || errors.Is(err, kgo.ErrRecordRetries) || errors.Is(err, errFlushTooLong) {
		failure.Exit = cli.ExitTimeout
		failure.Code = "timeout"
		failure.Hint = "run millrace doctor --only cluster to find the cause"
	}
	if errors.Is(err, kerr.LeaderNotAvailable) {
		// Kafka's text speaks of an election, but there may be none.
		err = errors.New("LEADER_NOT_AVAILABLE: the partition has no leader")
		failure.Hint = "millrace topic describe " + cli.Printable(topic) + " shows the partitions without a leader"
	}
	if errors.Is(err, kerr.PolicyViolation) { // the client drops the broker's message
		failure.Hint = "the topic may be a read-only copy; millrace link status shows its source, and millrace link promote makes it writable"
	}
	if errors.Is(err, kerr.InvalidTopicException) && failure.Hint == "" { // a response with metadata has no room for the reason
		failure.Hint = "the name may be invalid, reserved, or too close to another one, as on a volume that ignores case; millrace topic create " +
			cli.Printable(topic) + " shows the reason"
	}
	var wanted int32
	var there int
	if n, _ := fmt.Sscanf(err.Error(), "invalid record partitioning choice of %d from %d available", &wanted, &there); n == 2 {
		failure = *cli.Explain(client.NoSuchPartition(topic, wanted, there))
		err = &failure
	}
	later := "later ones may be stored"
	if result.FirstFailed == result.Last {
		later = "nothing was sent after it"
	}
	failure.Message = fmt.Sprintf("%s not acknowledged, %s acknowledged: %v; the first unacknowledged record is %s, and %s",
		cli.Counted(int(result.Failed), "record"), cli.Thousands(result.Records), err, f.origin(result.FirstFailed), later)
	return &failure
}
