package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/internal/node/telemetry"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// metrics has the counters of the node that belong to no other package. On the hot path, a request
// costs one Observe on the recorder of its event loop, and one or two additions for each partition
// (replica.Partition.CountProduce). All other counters change only after errors.
type metrics struct {
	recorder  *recorder.Recorder
	telemetry *telemetry.Collector
	loops     [netio.MaxLoops]atomic.Pointer[recorder.Loop]
	workers   [numLanes]recorder.Occupancy // see occupancyOf
	closed    []atomic.Int64               // requests that closed the connection, by api.row
	// unknown counts invalid requests, and those with an unsupported API or version.
	unknown atomic.Int64

	produceErrors, fetchErrors codeCounts // responses with an error, by the first error code

	rejectedBytes [len(rejections)]atomic.Int64

	// Requests for partitions that do not exist.
	unknownPartitions struct{ produces, fetches, failedProduces, failedFetches atomic.Int64 }

	left, joined, elected atomic.Int64 // see ReplicaChanges
}

func newMetrics(r *recorder.Recorder) *metrics {
	return &metrics{recorder: r, closed: make([]atomic.Int64, len(apis))}
}

// recorderOf returns the histograms of an event loop. It creates them for the first connection. It
// runs on that event loop.
func (m *metrics) recorderOf(loop int) *recorder.Loop {
	l := m.loops[loop].Load()
	if l == nil {
		l = m.recorder.NewLoop()
		m.loops[loop].Store(l)
	}
	return l
}

// codeCounts counts error codes.
type codeCounts [160]atomic.Int64

const leastCode = wire.UnknownServerError

// add counts an error code. It ignores None.
func (c *codeCounts) add(code wire.Code) {
	if code == wire.None {
		return
	}
	i := int(code - leastCode)
	if i < 0 || i >= len(c) {
		i = 0 // unknown codes count as UNKNOWN_SERVER_ERROR
	}
	c[i].Add(1)
}

// byName returns the counts by the name of the code.
func (c *codeCounts) byName() map[string]int64 {
	counts := map[string]int64{}
	for i := range c {
		if n := c[i].Load(); n > 0 {
			counts[(wire.Code(i) + leastCode).String()] = n
		}
	}
	return counts
}

// count counts the request and its partitions. The caller is the only owner of the produce.
func (s *produce) count() {
	m, first := s.n.metrics, wire.None
	for i := range s.items {
		it := &s.items[i]
		failed := false
		if it.err != nil {
			code := codeOf(it.err)
			failed = !expectedOfProduce(code)
			m.countRejected(it, code)
			if first == wire.None {
				first = code
			}
		}
		if it.p != nil {
			it.p.CountProduce(failed)
			continue
		}
		m.unknownPartitions.produces.Add(1)
		if failed {
			m.unknownPartitions.failedProduces.Add(1)
		}
	}
	m.produceErrors.add(first)
	s.trace(first)
}

// count counts the fetch and its partitions. It runs on the event loop, before the reply takes over
// the slices.
func (s *fetch) count() {
	m, first := s.n.metrics, wire.None
	for _, part := range s.parts {
		failed := false
		if part.err != nil {
			code := s.codeOf(part.err)
			failed = !expectedOfFetch(code)
			if first == wire.None {
				first = code
			}
		}
		if part.p != nil {
			part.p.CountFetch(part.got.Slice.Length, failed)
			continue
		}
		m.unknownPartitions.fetches.Add(1)
		if failed {
			m.unknownPartitions.failedFetches.Add(1)
		}
	}
	m.fetchErrors.add(first)
	s.trace(first)
}

// expectedOfProduce reports whether Kafka does not count an error as a failed request. Such errors
// are caused by the client or by a change in the cluster.
func expectedOfProduce(code wire.Code) bool {
	switch code {
	case wire.UnknownTopicOrPartition, wire.UnknownTopicID, wire.NotLeaderOrFollower, wire.MessageTooLarge, wire.RecordListTooLarge,
		wire.CorruptMessage, wire.KafkaStorageError:
		return true
	}
	return false
}

// rejections has the errors that refuse a batch for its size or its content.
var rejections = [...]wire.Code{
	wire.MessageTooLarge, wire.RecordListTooLarge, wire.CorruptMessage, wire.InvalidRecord, wire.InvalidTimestamp, wire.UnsupportedCompressionType,
}

// countRejected counts the bytes of an item with an error. Like Kafka, a partition counts only the
// batches above max.message.bytes.
func (m *metrics) countRejected(it *produceItem, code wire.Code) {
	if i := slices.Index(rejections[:], code); i >= 0 {
		m.rejectedBytes[i].Add(int64(it.sentBytes))
	}
	if code == wire.MessageTooLarge && it.p != nil {
		it.p.CountRejected(it.sentBytes)
	}
}

// rejectedByName returns the bytes of rejected batches by the name of the error.
func (m *metrics) rejectedByName() map[string]int64 {
	bytes := map[string]int64{}
	for i, code := range rejections {
		bytes[code.String()] = m.rejectedBytes[i].Load()
	}
	return bytes
}

// expectedOfFetch is expectedOfProduce for fetches.
func expectedOfFetch(code wire.Code) bool {
	switch code {
	case wire.UnknownTopicOrPartition, wire.UnknownTopicID, wire.NotLeaderOrFollower, wire.FencedLeaderEpoch, wire.UnknownLeaderEpoch,
		wire.ReplicaNotAvailable, wire.KafkaStorageError, wire.OffsetOutOfRange:
		return true
	}
	return false
}

// unknownPartitionCounts returns the counts of requests for partitions that do not exist.
func (m *metrics) unknownPartitionCounts() replica.Counts {
	return replica.Counts{
		Produces: m.unknownPartitions.produces.Load(), FailedProduces: m.unknownPartitions.failedProduces.Load(),
		Fetches: m.unknownPartitions.fetches.Load(), FailedFetches: m.unknownPartitions.failedFetches.Load(),
	}
}
