package broker

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/internal/cluster/barrier"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// DeleteRecords, versions 0-2: removes the records below an offset.
//
//   - -1 means the high watermark. An offset below the log start changes nothing, and one above
//     the high watermark is refused. The request first waits for the flush of records that were
//     acknowledged before it (package barrier).
//   - The response is sent when the new log start is durable. The next run of retention deletes
//     the files below it. The start of a tiered topic is first moved by the controller.
//   - Clients cannot delete records of internal topics, or of topics that are only compacted or
//     read-only copies of a cluster link (POLICY_VIOLATION).

func (n *Node) handleDeleteRecords(c *call, req *wire.DeleteRecordsRequest) {
	count := 0
	for i := range req.Topics {
		count += 1 + len(req.Topics[i].Partitions)
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	d := &recordsDeletion{n: n, c: c}
	d.resp.Default()
	order, offsets := deletions(req)
	for _, name := range order {
		rt := d.resp.AddTopic()
		rt.Name = name
		for _, index := range slices.Sorted(maps.Keys(offsets[name])) {
			rp := rt.AddPartition()
			rp.Index = index
			d.parts = append(d.parts, deletion{topic: len(d.resp.Topics) - 1, place: len(rt.Partitions) - 1, offset: offsets[name][index]})
		}
	}
	if len(d.parts) == 0 {
		d.respond()
		return
	}
	d.left.Store(int64(len(d.parts)))
	for range min(len(d.parts), deletionsAtOnce) {
		n.workers.AdminIO.Go(d.one)
	}
}

// deletionsAtOnce is the number of partitions of one request that are processed at the same time.
// They wait for the disk, and several can share a flush. The others are not queued yet, so that
// other requests get a worker in between.
const deletionsAtOnce = 8

// recordsDeletion is the state of one request.
type recordsDeletion struct {
	n     *Node
	c     *call
	resp  wire.DeleteRecordsResponse
	parts []deletion
	next  atomic.Int64 // index in parts of the next partition
	left  atomic.Int64 // partitions that are not finished

	deleted events.Tally // partitions whose start has moved
}

// deletion is one partition, with its place in the response and the requested offset.
type deletion struct {
	topic, place int
	offset       int64
}

// one processes the next partition.
func (d *recordsDeletion) one() {
	at := d.parts[d.next.Add(1)-1]
	rt := &d.resp.Topics[at.topic]
	rp := &rt.Partitions[at.place]
	start, err := int64(-1), error(wire.TopicAuthorizationFailed)
	if d.c.allowed(meta.OpDelete, meta.ACLTopic, rt.Name) {
		start, err = d.deleteAndCount(rt.Name, rp.Index, at.offset)
	}
	rp.LowWatermark, rp.ErrorCode = start, codeOf(err)
	switch left := d.left.Add(-1); {
	case left == 0:
		d.respond()
	case left >= deletionsAtOnce: // the running ones continue with the rest
		d.n.workers.AdminIO.Go(d.one)
	}
}

// deleteAndCount is deleteRecords, and counts the records for the event of the request.
func (d *recordsDeletion) deleteAndCount(topic string, index int32, offset int64) (start int64, err error) {
	before := int64(0)
	if p, err := partitionNamed(d.n.broker.table, topic, index); err == nil {
		before = p.LogStart()
	}
	start, err = d.n.deleteRecords(topic, index, offset)
	if err == nil && start > before {
		d.deleted.Add(events.Event{Kind: events.RecordsDeleted, Object: events.Object{Topic: topic}, Records: start - before,
			Cause: "deleted on request"}, index)
	}
	return start, err
}

func (d *recordsDeletion) respond() {
	d.deleted.Drain(d.c.note)
	d.c.respond(func(dst []byte) []byte { return d.resp.Append(d.c.header.Version, dst) })
}

// deletions returns the requested offsets by topic and partition. If a partition is named twice,
// the last offset counts, as in Kafka. So one request cannot cause very many flushes.
func deletions(req *wire.DeleteRecordsRequest) (order []string, offsets map[string]map[int32]int64) {
	offsets = map[string]map[int32]int64{}
	for i := range req.Topics {
		t := &req.Topics[i]
		if offsets[t.Name] == nil {
			offsets[t.Name] = map[int32]int64{}
			order = append(order, t.Name)
		}
		for _, p := range t.Partitions {
			offsets[t.Name][p.Index] = p.Offset
		}
	}
	return order, offsets
}

func (n *Node) deleteRecords(name string, index int32, offset int64) (start int64, err error) {
	t, err := n.broker.topic(name, wire.UUID{}, false)
	if err != nil {
		return -1, err
	}
	p, err := partitionOf(t, index)
	switch {
	case err != nil:
		return -1, err
	case t.Internal:
		return -1, wire.InvalidTopicException
	case offset < replica.HighWatermarkOffset:
		return -1, wire.OffsetOutOfRange
	}
	for {
		var flush barrier.Barrier
		start = -1
		if err = flush.Add(p); err == nil {
			if flush.Needed() && !n.broker.stopping.Load() {
				passed := make(chan struct{})
				flush.Wait(n.fetchTimers.Of(int(index)), n.now(), func() { close(passed) })
				<-passed
			}
			leaderEpoch := p.LeaderEpoch()
			if start, err = p.DeleteRecords(offset); isRemote(err) {
				offset = start
				start = -1
				if err = n.broker.moveRemoteStart(p, leaderEpoch, offset); err == nil {
					continue
				}
			}
		}
		if !isWait(err) || n.broker.stopping.Load() {
			return start, p.Lost(err)
		}
		p.Log().Await(nil)
	}
}
