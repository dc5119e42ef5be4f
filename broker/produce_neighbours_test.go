package broker

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// blockWorkers keeps all goroutines of a pool busy until the returned func is called.
func blockWorkers(t *testing.T, pool *work.Pool) (release func()) {
	released := make(chan struct{})
	for range pool.Load().Limit {
		busy := make(chan struct{})
		pool.Go(func() {
			close(busy)
			select {
			case <-released:
			case <-t.Context().Done():
			}
		})
		<-busy
	}
	return func() { close(released) }
}

func TestBatchesAreCheckedWhereTheirCostBelongs(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startNode(t)
	small, large := &n.workers.Check, &n.workers.Large
	huge := &n.workers.Huge
	noise := make([]byte, 1<<20)
	_, _ = rand.Read(noise)
	for i, c := range []struct {
		name, topicCodec string
		codec            record.Codec
		value            string
		pool             *work.Pool // nil: the event loop
	}{
		{"small gzip", "producer", record.Gzip, "order", nil},
		{"gzip beyond the limit of the loop", "producer", record.Gzip, strings.Repeat("x", 100<<10), small},
		{"lz4 beyond the limit of the loop", "producer", record.LZ4, strings.Repeat("x", 1<<20), small},
		{"a few MiB of gzip that expands a thousandfold", "producer", record.Gzip, strings.Repeat("x", 3<<20), huge},
		{"large gzip", "producer", record.Gzip, string(noise), large},
		{"small recompression", "gzip", record.None, "order", small},
		{"recompression of much output", "gzip", record.Zstd, strings.Repeat("x", smallRewriteRaw), large},
		{"large recompression", "gzip", record.None, string(noise), large},
		{"long append", "producer", record.None, strings.Repeat("x", 3<<20), large},
		{"gzip that expands a thousandfold", "producer", record.Gzip, strings.Repeat("x", 10<<20), huge},
		{"recompression of such a batch", "gzip", record.Zstd, strings.Repeat("x", 10<<20), huge},
	} {
		t.Run(c.name, func(t *testing.T) {
			topic := fmt.Sprint("t", i)
			id := createTopic(t, n, topic, 1, "compression.type", c.topicCodec, "max.message.bytes", "8000000")
			client := dial(t, n)
			releaseHuge := blockWorkers(t, huge)
			releaseLarge := blockWorkers(t, large)
			releaseSmall := blockWorkers(t, small)
			correlation := client.send(produceRequest(9, -1, topic, id, 0, batchOf(t, c.codec, c.value)))
			if c.pool == small {
				wait.For(t, "a small job", func() bool { return small.Load().Queued > 0 })
			}
			if c.pool != nil {
				releaseSmall()
			}
			if c.pool == large || c.pool == huge {
				wait.For(t, "a large job", func() bool { return large.Load().Queued > 0 })
				releaseLarge()
			}
			if c.pool == huge {
				wait.For(t, "a huge job", func() bool { return huge.Load().Queued > 0 })
				if n.broker.recompressions.Len() != 0 {
					t.Error("the huge job counts among the ordinary recompressions")
				}
				releaseHuge()
			}
			resp := kmsg.NewPtrProduceResponse()
			client.receive(resp, 9, correlation)
			wantCode(t, resp.Topics[0].Partitions[0].ErrorCode, wire.None)
			if values, _ := valuesOf(t, stored(client, topic, id, 0)[0]); len(values) != 1 || values[0] != c.value {
				t.Errorf("the log has %d other records", len(values))
			}
		})
	}
}

// The request needs many turns, and the next one of its connection is in the same read.
func TestAProduceOfManyTopicsKeepsItsOrderOverTurns(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	const entries = 30_000
	n := startNode(t)
	id := createTopic(t, n, "t", 1, "millrace.durability", "os")
	c := dial(t, n)
	next := produceRequest(9, -1, "t", id, 0, batchOf(t, record.None, "x"))
	wantCode(t, c.produce(next).ErrorCode, wire.None)
	many := produceRequest(9, -1, "unknown", id, 0, batchOf(t, record.None, "x"))
	for range entries {
		many.Topics = append(many.Topics, next.Topics[0])
	}
	first, second := c.send(many), c.send(next)
	resp := kmsg.NewPtrProduceResponse()
	c.receive(resp, 9, first)
	if got := resp.Topics[0]; got.Topic != "unknown" || wire.Code(got.Partitions[0].ErrorCode) != wire.UnknownTopicOrPartition {
		t.Errorf("the first topic: %+v", got)
	}
	for i, topic := range resp.Topics[1:] {
		if p := topic.Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != int64(i+1) {
			t.Fatalf("batch %d: %+v", i, p)
		}
	}
	c.receive(resp, 9, second)
	if got := resp.Topics[0].Partitions[0].BaseOffset; got != entries+1 {
		t.Errorf("the next request has offset %d", got)
	}
}

func TestSearchesByTimeLeaveWorkersForFetches(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := createTopic(t, n, "t", 1)
	wantCode(t, dial(t, n).produce(produceRequest(9, -1, "t", id, 0, batchOf(t, record.Gzip, "x"))).ErrorCode, wire.None)
	cold := &n.workers.Cold
	release := blockWorkers(t, cold)
	searches := cold.Load().Limit
	for range searches {
		dial(t, n).send(listRequest(7, "t", 0, 1))
	}
	wait.For(t, "the searches", func() bool { return n.broker.timeSearches.Len() == searches })
	if queued := cold.Load().Queued; queued > searches/2 {
		t.Errorf("%d searches wait for the %d workers", queued, searches)
	}
	release()
	wait.For(t, "the end of the searches", func() bool { return n.broker.timeSearches.Len() == 0 })
}

func TestTheCheckOfManyBatchesTakesTurnsWithOtherJobs(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	n := startNode(t)
	id := createTopic(t, n, "t", 1, "millrace.durability", "os")
	req := produceRequest(9, -1, "t", id, 0, batchOf(t, record.Gzip, strings.Repeat("x", 7<<20)))
	req.Topics = slices.Repeat(req.Topics, 40)
	before := n.workers.Huge.Wait()
	for i, topic := range ask[*kmsg.ProduceResponse](dial(t, n), req).Topics {
		if p := topic.Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != int64(i) {
			t.Fatalf("batch %d: %+v", i, p)
		}
	}
	if jobs := n.workers.Huge.Wait() - before; jobs < 2 {
		t.Errorf("%d jobs have decompressed 280 MiB", jobs)
	}
}
