package bench

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Limits of the records that clients buffer. A client buffers at most 32 MiB, as Kafka's own
// producer does. The last two limits apply to all clients together.
const (
	kgoBufferBytes    = 32 << 20
	kgoBufferRecords  = 100_000
	kgoBuffersBytes   = 256 << 20
	kgoBuffersRecords = 1_000_000
	kgoFewestRecords  = 16
)

// kgoWindow returns the number of records of the given mean size that a client may buffer.
func kgoWindow(s Spec, mean int) int {
	clients := s.topics() * s.Producers
	bytes, records := min(kgoBufferBytes, kgoBuffersBytes/clients), min(kgoBufferRecords, kgoBuffersRecords/clients)
	window := min(bytes/mean, records)
	if s.Rate == 0 { // without a schedule a deep buffer only adds latency
		window = min(window, s.BatchRecords*(s.InFlight+1)*s.Partitions)
	}
	return max(window, kgoFewestRecords)
}

// recordOverhead is the largest number of bytes that a record adds to its value: the key, the
// header and the lengths.
func (w *workload) recordOverhead() int {
	n := 12
	if !w.keys.None() {
		n += keySize
	}
	if w.lines != nil {
		n += stampHeaderSize
	}
	return n
}

// RecordsIn returns the number of records that fit into a batch of the given size before
// compression, and at least 1. It reads the files that the Spec names.
func (s Spec) RecordsIn(batchBytes int) (int, error) {
	w, err := newWorkload(s.WithDefaults(), 0)
	if err != nil {
		return 0, err
	}
	return max(1, int(float64(batchBytes-kgoBatchOverhead)/(w.sizes.Mean()+float64(w.recordOverhead())))), nil
}

// Bounds of a client's batches, in bytes. franz-go limits a batch only by its size. With records of
// one size, batchBytes yields batches of the requested number of records.
const (
	kgoSmallestBatch = 512
	kgoLargestBatch  = 64 << 20
	kgoBatchOverhead = 70
)

func (p *kgoProducer) batchBytes() int32 {
	sizes, overhead := p.draw.sizes, p.draw.recordOverhead()
	n := max(float64(p.spec.BatchRecords)*(sizes.Mean()+float64(overhead)), float64(sizes.Max()+overhead)) + kgoBatchOverhead
	return int32(min(max(n, kgoSmallestBatch), kgoLargestBatch))
}

func (p *kgoProducer) connect() (*kgo.Client, error) {
	opts := []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(map[string]kgo.Acks{"all": kgo.AllISRAcks(), "1": kgo.LeaderAck(), "0": kgo.NoAck()}[p.spec.Acks]),
		kgo.ProducerLinger(p.spec.Linger),
		kgo.ProducerBatchMaxBytes(p.batchBytes()),
		kgo.ProducerBatchCompression(kgoCodecs[p.spec.Codec]),
		kgo.MaxBufferedRecords(p.window + 1), // never reached, because the window is smaller
		kgo.RecordDeliveryTimeout(responseTimeout),
		// After a retriable error the client reads the metadata again. With the default of five
		// seconds between two reads, one such error of a new topic would stall the start of a run.
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.WithHooks(&p.meter),
	}
	switch {
	case p.spec.Transactions > 0:
		opts = append(opts, kgo.TransactionalID(fmt.Sprintf("bench-%x-%d", p.id, p.sentLog.producer)), kgo.TransactionTimeout(responseTimeout))
	case !p.spec.Idempotent: // idempotent clients always have five
		opts = append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(p.spec.InFlight))
	}
	o := Options{Brokers: p.setup.Target.Brokers, Client: p.setup.Client}
	return o.client(opts...)
}

var kgoCodecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}
