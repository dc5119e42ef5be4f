package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	testbinary "github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire/record"
)

// codecNode is a node that compacts at once, with the runtime's limit for 256 MiB of memory.
type codecNode struct {
	*brokertest.Node
	t     *testing.T
	data  string
	admin *kadm.Client
	first int64 // the timestamp of the record at offset 0; each further one is a millisecond later
}

func startCodecNode(t *testing.T) *codecNode {
	n := &codecNode{t: t, data: t.TempDir(), first: time.Now().Add(-time.Hour).UnixMilli()}
	n.Node = brokertest.NewNode(t, testbinary.Path(t), "--port", "0", "--data-dir", n.data).Set("log.cleaner.backoff.ms=50", "log.cleaner.min.cleanable.ratio=0")
	n.Env = append(os.Environ(), "GOMEMLIMIT=192MiB", "GOGC=100")
	n.admin = kadm.NewClient(n.StartAndAwait().Client())
	return n
}

func (n *codecNode) create(topic string, settings ...string) {
	configs := map[string]*string{}
	for i := 0; i < len(settings); i += 2 {
		configs[settings[i]] = &settings[i+1]
	}
	if _, err := n.admin.CreateTopic(n.t.Context(), 1, 1, configs, topic); err != nil {
		n.t.Fatal(err)
	}
}

// stream sends records that differ little, and lets franz-go fill its batches with compressed
// bytes. The last record has the key of the first.
func (n *codecNode) stream(t *testing.T, topic string, count, size int, options ...kgo.Opt) {
	client := n.Client(append(options, kgo.StreamingCompression(), kgo.ManualFlushing(), kgo.MaxBufferedRecords(count), kgo.DefaultProduceTopic(topic))...)
	values := bytes.Repeat([]byte(`{"state":"unchanged"},`), size)
	var failed kgo.FirstErrPromise
	for i := range count {
		r := &kgo.Record{Key: fmt.Append(nil, i%(count-1)), Value: values[i%2:][:size], Timestamp: time.UnixMilli(n.first + int64(i))}
		client.Produce(t.Context(), r, failed.Promise())
	}
	if err := client.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := failed.Err(); err != nil {
		t.Fatal(err)
	}
}

func (n *codecNode) send(topic string, b record.Batch) error {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 60_000
	details, err := n.admin.ListTopics(n.t.Context(), topic)
	if err != nil {
		return err
	}
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, TopicID: details[topic].ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}}}
	resp, err := req.RequestWith(n.t.Context(), n.Client().SeedBrokers()[0])
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func (n *codecNode) wantFound(t *testing.T, topic string, offset int64) {
	t.Helper()
	listed, err := n.admin.ListOffsetsAfterMilli(t.Context(), n.first+offset, topic)
	if got, _ := listed.Lookup(topic, 0); err != nil || got.Err != nil || got.Offset != offset || got.Timestamp != n.first+offset {
		t.Fatalf("the search for offset %d finds %+v, %v", offset, got, err)
	}
}

// awaitCompaction waits until the record at offset 0 is gone. It searches for last before and
// afterwards.
func (n *codecNode) awaitCompaction(t *testing.T, topic string, last int64) {
	client := n.Client(kgo.DefaultProduceTopic(topic))
	n.wantFound(t, topic, last)
	wait.For(t, "the compaction", func() bool {
		brokertest.Produce(t, client, &kgo.Record{Key: []byte("roll"), Value: []byte("the segment")})
		listed, _ := n.admin.ListOffsetsAfterMilli(t.Context(), 0, topic)
		first, _ := listed.Lookup(topic, 0)
		return first.Offset == 1
	})
	n.wantFound(t, topic, last)
}

// batch returns a zstd batch with two records for one key. The value of the second has the given
// number of MiB. Its zeros are repeated frames, so that the test need not hold them.
func (n *codecNode) batch(mebibytes int) record.Batch {
	var w record.Builder
	w.Reset(record.BuildOptions{})
	w.Add(n.first, []byte("k"), []byte("replaced"))
	firstEnd := w.Size()
	w.Add(n.first+1, nil, nil)
	_, plain, err := w.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		n.t.Fatal(err)
	}
	size := int64(mebibytes) << 20
	fields := binary.AppendVarint([]byte{0, 2, 2, 2, 'k'}, size) // attributes, both deltas, the key and the length of the value
	start := slices.Concat(plain[record.HeaderSize:firstEnd], binary.AppendVarint(nil, int64(len(fields))+size+1), fields)
	b := slices.Concat(plain[:record.HeaderSize], encoder.EncodeAll(start, nil),
		bytes.Repeat(encoder.EncodeAll(make([]byte, 1<<20), nil), mebibytes), encoder.EncodeAll([]byte{0}, nil))
	b[22] = byte(record.Zstd)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[17:], record.CRC32C(b[21:]))
	return b
}

func (n *codecNode) tool() brokertest.Tool {
	return brokertest.Tool{T: n.t, Program: testbinary.Path(n.t)}
}

func TestZstdBatchesWithFlushesAreStoredAndAreNoDamage(t *testing.T) {
	t.Parallel()
	n := startCodecNode(t)
	for _, validation := range []string{"header", "full"} {
		t.Run(validation, func(t *testing.T) {
			n.create(validation, "millrace.batch.validation", validation)
			n.stream(t, validation, 4000, 1000, kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(100_000))
			n.wantFound(t, validation, 3999)
		})
	}
	n.Stop()
	n.tool().Must(0, "log verify "+n.data, "no damage")
}

func TestALargeRecordIsCompactedAndSearched(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startCodecNode(t)
	b := n.batch(80)
	n.create("default")
	if err := n.send("default", b); err != kerr.MessageTooLarge {
		t.Errorf("a topic with the default limit: %v", err)
	}
	n.create("large", "cleanup.policy", "compact", "max.message.bytes", "104857600", "segment.ms", "100")
	if err := n.send("large", b); err != nil {
		t.Fatal(err)
	}
	n.awaitCompaction(t, "large", 1)
}

func TestASmallNodeTakesCompactsAndSearchesBatchesThatExpandFar(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startCodecNode(t)
	count := effort.Pick(10_000, 50_000)
	t.Run("codecs", func(t *testing.T) {
		for topic, codec := range map[string]kgo.CompressionCodec{"gzip": kgo.GzipCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()} {
			n.create(topic, "cleanup.policy", "compact", "segment.ms", "100")
			t.Run(topic, func(t *testing.T) {
				t.Parallel()
				n.stream(t, topic, count, 8000, kgo.ProducerBatchCompression(codec))
				n.awaitCompaction(t, topic, int64(count-1))
			})
		}
	})
	peak := brokertest.Status(t, n.Pid(), "VmHWM") >> 10
	t.Logf("the node has used at most %d MiB", peak)
	if peak > 256 {
		t.Error("that is more than 256 MiB")
	}
}

func TestASearchFindsABatchThatCameWithoutItsLargestTimestamp(t *testing.T) {
	t.Parallel()
	n := startCodecNode(t)
	n.create("t", "millrace.batch.validation", "header")
	b := n.batch(1)
	b.SetMaxTimestamp(record.NoTimestamp, false)
	if err := n.send("t", b); err != nil {
		t.Fatal(err)
	}
	n.wantFound(t, "t", 1)
}

func TestABatchBeyondTheLimitsIsNoDamage(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startCodecNode(t)
	b := n.batch(1 << 10)
	n.create("t", "millrace.batch.validation", "header")
	if err := n.send("t", b); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	listed, err := n.admin.ListOffsetsAfterMilli(ctx, n.first+1, "t")
	if got, _ := listed.Lookup("t", 0); got.Err != kerr.MessageTooLarge {
		t.Errorf("the search finds %+v, %v", got, err)
	}
	n.Stop()
	n.tool().Must(1, "log verify "+n.data, "not checked", "offsets 0-1", "no damage")
	n.tool().Must(0, "log repair --yes "+n.data, "not checked", "no damage")
	if stored, err := os.ReadFile(filepath.Join(n.data, "t-0", "00000000000000000000.log")); err != nil || !bytes.Contains(stored, b[17:]) {
		t.Errorf("the batch is gone: %v", err)
	}
}
