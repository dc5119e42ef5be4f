package replica

import (
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// leading is the state of a leader with followers, in one leader epoch. It is guarded by
// Partition.mu. Its methods need neither the partition nor its log.
//
// A follower gets records and joins the ISR in these steps:
//
//  1. It subscribes on the stream that a Sender serves. compareLocked compares its last leader
//     epoch and the end of its log with this log. If they differ, the response says where it has to
//     cut its log, and it subscribes again.
//  2. If the follower's log is a prefix of this one, the Sender sends the records from its end on,
//     without a wait for the acknowledgements.
//  3. Each acknowledgement moves the progress of the follower (acked), and may raise the high
//     watermark.
//  4. When the follower has caught up, extendISRLocked asks the controller for an ISR with it. tick
//     asks for an ISR without it when it has been behind for longer than LagMax.
//
// While the outcome of such a request is unknown, the high watermark waits for the members of both
// ISRs, because either may be valid.
type leading struct {
	followers []follower // all replicas except this broker, in the order of Replicas
	// isr is the ISR of Partition.mu.state with the broker epochs of that image. A broker that
	// registers again leaves the ISR, so these are the epochs that are in sync.
	isr []meta.Member
	// change is the ISR that was asked for, or nil. While it may still be accepted, its members
	// count as in sync, too.
	change *ISRChange
	// doubts are refused changes of which an earlier copy may still be accepted. Their members
	// count as well.
	doubts    []doubt
	probe     *probe    // nil before the first measurement
	handover  *handover // nil unless the leadership is about to move
	endAtTick int64     // the log end at the last Tick
	late      lateState
}

// follower is the progress of one other replica, as it has reported it.
type follower struct {
	id int32
	// brokerEpoch and handle identify the newest subscription. Older ones are ignored.
	brokerEpoch int64
	handle      uint32
	sub         *subscription // nil: no stream
	subscribed  bool          // the follower has subscribed in this leader epoch: its log is a prefix of the leader's
	logStart    int64         // 0 until it reports one; see follower_start.go
	logEnd      int64
	writtenTo   int64 // the records below this offset survive kill -9
	flushedTo   int64
	caughtUp    int64 // ms: the last time at which it had all records of the leader
	// lagAt is a time in ms at which it acknowledged records, and lagEnd the end of the leader's
	// log at that time: see updateLag.
	lagAt   int64
	lagEnd  int64
	refused bool // the controller has refused it as a member of the ISR since the last Tick
	copying bool // the follower has asked for records in this leader epoch: see keepFrom
	// recalled is set while the high watermark waits for a demoted follower outside the ISR, and
	// lagging if it was unreachable or behind for LagMax at the last Tick. See recallLocked.
	recalled, lagging bool
	// damagedAt is the offset of the last batch from this broker that it found damaged, or -1.
	damagedAt      int64
	progressAtTick int64 // its progress at the last Tick
}

// progress returns the offset below which the replica counts as having the records. On a durable
// topic that is the part of its log that it has flushed. Otherwise it is the part that it has
// written: a follower keeps records in buffers until it, too, knows that the mode has changed.
func (f *follower) progress(c *config.TopicConfig) int64 {
	if c.Durability == config.Fsync {
		return f.flushedTo
	}
	return f.writtenTo
}

// flushCode returns the Code of the frames that tell a follower how progress counts its records.
func flushCode(c *config.TopicConfig) wire.Code {
	if c.Durability == config.Fsync {
		return peer.AwaitsFlush
	}
	return wire.None
}

// update applies the replicas and the ISR of the cluster image. A newer partition epoch shows the
// outcome of the changes that were asked for: they are part of it, or can never succeed.
func (l *leading) update(self int32, m *meta.Partition, im *meta.Image, wake *woken) {
	l.cancelProbe()
	old := l.followers
	for i := range old {
		if !slices.Contains(m.Replicas, old[i].id) {
			old[i].end(wake)
		}
	}
	l.followers = make([]follower, 0, len(m.Replicas)-1)
	for _, id := range m.Replicas {
		if id == self {
			continue
		}
		i := slices.IndexFunc(old, func(f follower) bool { return f.id == id })
		if i < 0 {
			l.followers = append(l.followers, follower{id: id, damagedAt: -1})
		} else {
			l.followers = append(l.followers, old[i])
		}
	}
	l.isr = make([]meta.Member, 0, len(m.ISR))
	for _, id := range m.ISR {
		member := meta.Member{ID: id}
		if b := im.Broker(id); b != nil {
			member.Epoch = b.Epoch
		}
		l.isr = append(l.isr, member)
	}
	l.late.update(m, im)
	if l.change != nil && m.PartitionEpoch > l.change.PartitionEpoch {
		l.change = nil
	}
	l.doubts = slices.DeleteFunc(l.doubts, func(d doubt) bool { return m.PartitionEpoch > d.change.PartitionEpoch })
}

// end stops all streams from sending the partition.
func (l *leading) end(wake *woken) {
	if l == nil {
		return
	}
	l.cancelProbe()
	for i := range l.followers {
		l.followers[i].end(wake)
	}
}

// end stops the follower's stream from sending the partition.
func (f *follower) end(wake *woken) {
	if sub := f.sub; sub != nil {
		f.sub = nil
		wake.call(func() { sub.sender.drop(sub) })
	}
}

func (l *leading) follower(id int32) *follower {
	for i := range l.followers {
		if l.followers[i].id == id {
			return &l.followers[i]
		}
	}
	return nil
}

// inMaximalISR reports whether a replica is in the ISR, or would be if a change that was asked for
// has succeeded (KIP-497). The high watermark waits for all these replicas.
func (l *leading) inMaximalISR(id int32) bool {
	return l.inSync(id) || (l.change != nil && l.change.has(id)) || slices.ContainsFunc(l.doubts, func(d doubt) bool { return d.change.has(id) })
}

// isAwaited reports whether the high watermark waits for a follower.
func (l *leading) isAwaited(f *follower) bool { return l.inMaximalISR(f.id) || f.recalled }

func (l *leading) inSync(id int32) bool {
	return slices.ContainsFunc(l.isr, func(m meta.Member) bool { return m.ID == id })
}

// replicatedTo returns the first offset that some replica of the maximal ISR does not have. own is
// the progress of the leader itself. The result is -1 while one of the followers has not yet
// reported its progress in this leader epoch. slowest is the follower that is furthest behind the
// leader, or NoFollower. l is nil without followers.
func (l *leading) replicatedTo(own int64, c *config.TopicConfig) (to int64, slowest int32) {
	to, slowest = own, NoFollower
	if l == nil {
		return to, slowest
	}
	for i := range l.followers {
		f := &l.followers[i]
		if !l.isAwaited(f) {
			continue
		}
		if !f.subscribed {
			return -1, f.id
		}
		if has := f.progress(c); has < to {
			to, slowest = has, f.id
		}
	}
	return to, slowest
}

// notifyRecords tells the streams of the followers that there are more records.
func (l *leading) notifyRecords(wake *woken) {
	for i := range l.followers {
		if sub := l.followers[i].sub; sub != nil {
			sub.sender.notify(sub, wake)
		}
	}
}

// notifyHighWatermark tells the streams that the high watermark has moved. They send it with the
// next records, or by itself a little later.
func (l *leading) notifyHighWatermark(wake *woken) {
	for i := range l.followers {
		if sub := l.followers[i].sub; sub != nil {
			sub.sender.later(sub, wake)
		}
	}
}

// acknowledge records a report of the follower. buffered means that the records above flushedTo may
// be only in the buffers of its process.
func (f *follower) acknowledge(logEnd, flushedTo int64, buffered bool) {
	f.logEnd = max(f.logEnd, logEnd)
	f.flushedTo = max(f.flushedTo, flushedTo)
	f.writtenTo = max(f.writtenTo, flushedTo)
	if !buffered {
		f.writtenTo = max(f.writtenTo, logEnd)
	}
}

// updateLag records when a follower was last caught up. It keeps a time and the end of the
// log at that time. When the follower has reached that end, it was caught up at that time, and the
// current time takes its place. Kafka uses the time of the last fetch request. Here that does not
// work, because a later batch is always on its way.
func (f *follower) updateLag(end int64, c *config.TopicConfig, now int64) {
	has := f.progress(c)
	if has < f.lagEnd && has < end {
		return
	}
	f.caughtUp = max(f.caughtUp, f.lagAt)
	if has >= end {
		f.caughtUp = now
	}
	f.lagAt, f.lagEnd = now, end
}

// preferred makes the choice of Partition.Preferred.
func (l *leading) preferred(im *meta.Image, rack string, offset int64, unreachable []int32) int32 {
	var best *follower
	for i := range l.followers {
		f := &l.followers[i]
		b := im.Broker(f.id)
		if b == nil || b.Rack != rack || b.Fenced || b.ShutdownOffset != 0 || !f.subscribed || !l.inSync(f.id) {
			continue
		}
		if offset < f.logStart || offset > f.logEnd {
			continue
		}
		if f.sub == nil || slices.Contains(unreachable, f.id) { // without a controller, such a follower stays in the ISR
			continue
		}
		if best == nil || f.logEnd > best.logEnd || (f.logEnd == best.logEnd && f.caughtUp > best.caughtUp) {
			best = f
		}
	}
	if best == nil {
		return -1
	}
	return best.id
}
