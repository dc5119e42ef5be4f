//go:build compat

package compat

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

var codecs = []string{"none", "gzip", "snappy", "lz4", "zstd"}

// limit is the time limit for one client and its part of the text.
const limit = 3 * time.Minute

// digest is the digest of a topic as a consumer has read it: all values, each followed by a line
// feed.
type digest struct {
	hash.Hash
	bytes int
}

func newDigest() *digest { return &digest{Hash: sha256.New()} }

func (d *digest) Write(p []byte) (int, error) {
	d.bytes += len(p)
	return d.Hash.Write(p)
}

func (d *digest) String() string { return fmt.Sprintf("%d bytes, sha256 %x", d.bytes, d.Sum(nil)) }

func digestOf(p []byte) string {
	d := newDigest()
	_, _ = d.Write(p)
	return d.String()
}

// client is a Kafka client. Both functions use partition 0 of a topic with one record for each
// line.
type client struct {
	name    string
	produce func(t *testing.T, addr, topic, codec string, text []byte)
	consume func(t *testing.T, addr, topic string, lines int, d *digest)
}

var clients = []client{
	{"kcat", kcatProduce, kcatConsume},
	{"franz-go", kgoProduce, kgoConsume},
	{"java", javaProduce, javaConsume},
}

func kcatProduce(t *testing.T, addr, topic, codec string, text []byte) {
	run(t, limit, bytes.NewReader(text), nil, "kcat", "-P", "-b", addr, "-t", topic, "-p", "0", "-X", "compression.codec="+codec, "-X", "linger.ms=5")
}

func kcatConsume(t *testing.T, addr, topic string, _ int, d *digest) {
	run(t, limit, nil, d, "kcat", "-C", "-b", addr, "-t", topic, "-p", "0", "-o", "beginning", "-e", "-q", "-X", "check.crcs=true")
}

func javaProduce(t *testing.T, addr, topic, codec string, text []byte) {
	run(t, limit, bytes.NewReader(text), nil, java(kafkaJars, "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", addr, "--topic", topic,
		"--compression-codec", codec, "--batch-size", "65536", "--request-required-acks", "all")...)
}

// javaConsume assigns the partition directly, without a group.
func javaConsume(t *testing.T, addr, topic string, lines int, d *digest) {
	run(t, limit, nil, d, java(kafkaJars, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", addr, "--topic", topic,
		"--partition", "0", "--offset", "earliest", "--max-messages", itoa(lines), "--timeout-ms", "30000")...)
}

// seeds returns the option for some addresses with commas between them.
func seeds(addr string) kgo.Opt { return kgo.SeedBrokers(strings.Split(addr, ",")...) }

func connect(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	return brokertest.Connect(t, append(append(ownLogin(t), opts...), seeds(addr))...)
}

func kgoCodec(codec string) kgo.CompressionCodec {
	return map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[codec]
}

func kgoProduce(t *testing.T, addr, topic, codec string, text []byte) {
	c := connect(t, addr, kgo.ProducerBatchCompression(kgoCodec(codec)), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic(topic),
		kgo.MaxBufferedRecords(50_000), kgo.ProducerLinger(5*time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	var failed kgo.FirstErrPromise
	for line := range bytes.Lines(text) {
		c.Produce(ctx, &kgo.Record{Value: line[:len(line)-1]}, failed.Promise())
	}
	if err := failed.Err(); err != nil {
		t.Fatal(err)
	}
}

func kgoConsume(t *testing.T, addr, topic string, lines int, d *digest) {
	each(t, addr, topic, lines, func(r *kgo.Record) {
		_, _ = d.Write(r.Value)
		_, _ = d.Write([]byte{'\n'})
	})
}

// each calls f for the first n records of a topic's partition 0.
func each(t *testing.T, addr, topic string, n int, f func(r *kgo.Record), opts ...kgo.Opt) {
	t.Helper()
	c := connect(t, addr, append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))...)
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	for n > 0 {
		fs := c.PollFetches(ctx)
		var bad []error
		fs.EachError(func(_ string, _ int32, err error) { bad = append(bad, err) })
		if err := errors.Join(bad...); err != nil {
			t.Fatalf("%s, %d records missing: %v", topic, n, err)
		}
		fs.EachRecord(func(r *kgo.Record) {
			if n--; n >= 0 {
				f(r)
			}
		})
	}
	if n < 0 {
		t.Errorf("%s has %d records too many", topic, -n)
	}
}

// create creates a topic with one partition.
func create(t *testing.T, addr, topic string, config map[string]string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	settings := map[string]*string{}
	for k, v := range config {
		settings[k] = &v
	}
	admin := kadm.NewClient(connect(t, addr))
	if _, err := admin.CreateTopic(ctx, 1, 1, settings, topic); err != nil {
		t.Fatalf("create %s: %v", topic, err)
	}
	// Kafka answers before all its brokers know the topic.
	awaitTopic(t, admin, topic)
}

// awaitTopic waits until the leaders of all partitions of a topic answer.
func awaitTopic(t testing.TB, admin *kadm.Client, topic string) {
	t.Helper()
	wait.ForNoError(t, "the topic "+topic, func() error {
		ends, err := admin.ListEndOffsets(t.Context(), topic)
		if err != nil {
			return err
		}
		return ends.Error()
	})
}
