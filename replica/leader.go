package replica

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// leading is the state of a leader with followers, in one leader epoch. It is guarded by
// Partition.mu.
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
	doubts []doubt
}

// follower is the progress of one other replica, as it has reported it.
type follower struct {
	id int32
	// brokerEpoch and handle identify the newest subscription. Older ones are ignored.
	brokerEpoch int64
	handle      uint32
	sub         *subscription // nil: no stream
	subscribed  bool          // in this leader epoch: its log is a prefix of the leader's
	logEnd      int64
	writtenTo   int64 // the records below it survive kill -9
	flushedTo   int64
	caughtUp    int64 // ms: the last time at which it had all records of the leader
	// lagAt is a time in ms at which it acknowledged records, and lagEnd the end of the leader's
	// log at that time: see updateLagLocked.
	lagAt   int64
	lagEnd  int64
	refused bool // the controller has refused it as a member of the ISR since the last Tick
	copying bool // it has asked for records in this leader epoch: see keepFrom
	// damagedAt is the offset of the last batch from this broker that it found damaged, or -1.
	damagedAt int64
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
	return l.inSync(id) || l.change != nil && l.change.has(id) || slices.ContainsFunc(l.doubts, func(d doubt) bool { return d.change.has(id) })
}

func (l *leading) inSync(id int32) bool {
	return slices.ContainsFunc(l.isr, func(m meta.Member) bool { return m.ID == id })
}

// replicatedTo returns the first offset that some replica of the maximal ISR does not have. own is
// the progress of the leader itself. The result is -1 while one of the followers has not yet
// reported its progress in this leader epoch. slowest is the follower that is furthest behind the
// leader, or NoFollower. l is nil without followers.
func (l *leading) replicatedTo(own int64, c *config.TopicConfig) (to int64, slowest int32) {
	if to, slowest = own, NoFollower; l == nil {
		return to, slowest
	}
	for i := range l.followers {
		f := &l.followers[i]
		if !l.inMaximalISR(f.id) {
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

// early is a subscription that arrived before the image that makes this broker the leader. It is
// completed when the image arrives, so that no follower has to ask again after an election.
type early struct {
	sub *subscription
	at  *peer.Position
	now int64
}

// maxEarly is larger than the number of replicas. Further subscriptions are refused.
const maxEarly = 16

// errEarly means that the next image decides the subscription.
var errEarly = errors.New("replica: a subscription in a leader epoch that is not known yet")

// keepEarlyLocked keeps a subscription that arrived early. It replaces an older one of the same
// follower.
func (p *Partition) keepEarlyLocked(sub *subscription, at *peer.Position, now int64, wake *woken) bool {
	for i, e := range p.mu.early {
		if e.sub.sender.o.Follower != sub.sender.o.Follower {
			continue
		}
		if !sub.newer(e.sub.sender.o.BrokerEpoch, e.sub.handle) {
			return false
		}
		wake.call(func() { e.sub.sender.drop(e.sub) })
		p.mu.early[i] = early{sub, at, now}
		return true
	}
	if len(p.mu.early) == maxEarly {
		return false
	}
	p.mu.early = append(p.mu.early, early{sub, at, now})
	return true
}

// subscribe compares a follower's position with the log and returns the response. If ok is true,
// the follower gets the records from the end of its log on. start and first are the results of
// firstBatch: a follower gets whole batches, also when the log starts inside one.
func (p *Partition) subscribe(sub *subscription, at *peer.Position, start, first, now int64) (response peer.Header, ok bool, err error) {
	var wake woken
	p.mu.Lock()
	c := p.Topic.Config()
	if sub.leaderEpoch > p.LeaderEpoch() && !p.removed() && p.keepEarlyLocked(sub, at, now, &wake) {
		p.mu.Unlock()
		wake.fire()
		return response, false, errEarly
	}
	flush, err := p.openLocked()
	if err != nil {
		p.mu.Unlock()
		return response, false, err
	}
	response, ok, err = p.compareLocked(sub, at, start, first, &wake)
	var done *AckWaiter
	if ok {
		f := p.mu.leading.follower(sub.sender.o.Follower)
		// The follower acknowledges the response at once, and tells then how much it has written.
		f.sub, f.subscribed, f.logEnd, f.writtenTo, f.flushedTo = sub, true, at.LogEnd, at.FlushedTo, at.FlushedTo
		p.updateLagLocked(f, c, now)
		p.extendISRLocked(c, &wake)
		done = p.advanceLocked(c, &wake)
	}
	p.mu.Unlock()
	p.flushUnlocked(flush)
	done.finish()
	wake.fire()
	return response, ok, err
}

// compareLocked is the leader's part of the truncation by leader epochs (KIP-101, KIP-279). The
// records of a follower do not count until its last epoch ends where it ends in this log.
func (p *Partition) compareLocked(sub *subscription, at *peer.Position, start, first int64, wake *woken) (response peer.Header, ok bool, err error) {
	epoch := p.LeaderEpoch()
	response = peer.Header{Kind: peer.Refused, Handle: sub.handle, LeaderEpoch: epoch}
	switch {
	case p.removed():
		response.Code = wire.UnknownTopicID
	case sub.leaderEpoch < epoch:
		response.Code = wire.FencedLeaderEpoch
	case sub.leaderEpoch > epoch:
		response.Code = wire.UnknownLeaderEpoch
	case !p.leads() || p.mu.leading == nil || !p.mu.epochStartSet:
		response.Code = wire.NotLeaderOrFollower
	}
	if response.Code != wire.None {
		return response, false, nil
	}
	f := p.mu.leading.follower(sub.sender.o.Follower)
	if f == nil {
		// A newer image, which this broker does not have yet, may have made it a replica.
		response.Code = wire.UnknownLeaderEpoch
		return response, false, nil
	}
	if !sub.newer(f.brokerEpoch, f.handle) {
		response.Code = wire.StaleBrokerEpoch
		return response, false, nil
	}
	// Its earlier reports are void: its log may have been cut or lost since.
	f.end(wake)
	f.subscribed = false
	response.LogStart = logStartOf(p.RemoteList(), start)
	response.HighWatermark = p.highWatermark.Load()
	empty, found, end := at.LastFetchedEpoch < 0, at.LastFetchedEpoch, p.Log().LogEnd()
	if !empty {
		found, end, err = p.epochEndLocked(at.LastFetchedEpoch)
	}
	if err == nil && p.Log().LogStart() != start {
		err = ErrWait // records were deleted since firstBatch
	}
	if err != nil {
		return response, false, err
	}
	// This comes after the last ErrWait, because the same subscription is then tried again.
	f.brokerEpoch, f.handle = sub.sender.o.BrokerEpoch, sub.handle
	switch verdict, to := p.placeInList(at, start); {
	case verdict == isPrefix:
	case verdict == mustReset:
		response.Kind, response.Code, response.BaseOffset = peer.OutOfRange, wire.OffsetMovedToTieredStorage, to
		return response, false, nil
	case at.LogEnd < first || at.LogEnd == first && !empty || at.LogEnd > first && at.LogEnd < p.Log().LogEnd() && empty:
		// The log no longer has any of its records, so they may be of another history. Or it has no
		// records and its log ends inside a batch, after an unclean election.
		response.Kind, response.BaseOffset = peer.OutOfRange, first
		return response, false, nil
	case at.LogEnd > first && at.LogEnd <= start:
		// Its log ends inside a batch of this log, so its last batch is a different one. The epochs
		// in this log do not go back that far.
		response.Kind, response.BaseOffset, response.Detail = peer.Diverge, first, max(at.LastFetchedEpoch, 0)
		return response, false, nil
	case found < at.LastFetchedEpoch || end < at.LogEnd:
		response.Kind, response.BaseOffset, response.Detail = peer.Diverge, end, max(found, 0)
		if found < at.LastFetchedEpoch && end <= sub.compaction.compactedTo {
			response.Code = wire.OffsetOutOfRange
		}
		return response, false, nil
	}
	if !p.addCompactionLocked(f, &sub.compaction, &response) {
		return response, false, nil
	}
	response.Kind, response.Code, response.BaseOffset = peer.Subscribed, flushCode(p.Topic.Config()), p.mu.epochStart
	return response, true, nil
}

// epochEndLocked returns the largest epoch up to epoch that has records in this log, and its end.
// In an empty log every epoch ends at the end of the log.
func (p *Partition) epochEndLocked(epoch int32) (found int32, end int64, err error) {
	latest, err := p.Log().LatestEpoch()
	if err != nil {
		return -1, -1, err
	}
	if latest < 0 {
		return epoch, p.Log().LogEnd(), nil
	}
	return p.Log().EpochEnd(min(epoch, latest))
}

// acked records the progress that a follower reports. It returns false if the report is impossible.
func (p *Partition) acked(sub *subscription, logEnd, flushedTo int64, buffered bool, now int64) bool {
	var wake woken
	p.mu.Lock()
	c := p.Topic.Config()
	l := p.mu.leading
	if l == nil || !p.leads() || p.LeaderEpoch() != sub.leaderEpoch {
		p.mu.Unlock()
		return true // the report belongs to an earlier leader epoch
	}
	f := l.follower(sub.sender.o.Follower)
	if f == nil || f.sub != sub {
		p.mu.Unlock()
		return true
	}
	if logEnd > p.Log().LogEnd() {
		p.mu.Unlock()
		return false
	}
	f.logEnd, f.flushedTo = max(f.logEnd, logEnd), max(f.flushedTo, flushedTo)
	if f.writtenTo = max(f.writtenTo, flushedTo); !buffered {
		f.writtenTo = max(f.writtenTo, logEnd)
	}
	p.updateLagLocked(f, c, now)
	p.extendISRLocked(c, &wake)
	done := p.advanceLocked(c, &wake)
	p.mu.Unlock()
	done.finish()
	wake.fire()
	return true
}

// updateLagLocked records when a follower was last caught up. It keeps a time and the end of the
// log at that time. When the follower has reached that end, it was caught up at that time, and the
// current time takes its place. Kafka uses the time of the last fetch request. Here that does not
// work, because a later batch is always on its way.
func (p *Partition) updateLagLocked(f *follower, c *config.TopicConfig, now int64) {
	end, has := p.Log().LogEnd(), f.progress(c)
	if has < f.lagEnd && has < end {
		return
	}
	f.caughtUp = max(f.caughtUp, f.lagAt)
	if has >= end {
		f.caughtUp = now
	}
	f.lagAt, f.lagEnd = now, end
}

// noteDiskFull removes a follower whose disk is full from the ISR at once: it sets its lag above
// LagMax.
func (p *Partition) noteDiskFull(id int32, now int64) {
	p.mu.Lock()
	if p.mu.leading != nil {
		if f := p.mu.leading.follower(id); f != nil {
			f.caughtUp = now - p.table.o.LagMax - 1
			f.lagAt = f.caughtUp
		}
	}
	p.mu.Unlock()
	p.tick(now)
}

// noteDamaged records that a follower has found a batch of this broker damaged. It returns false if
// the follower has reported the same batch before, because it does so on each attempt.
func (p *Partition) noteDamaged(id int32, offset int64) (news bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.leading == nil {
		return false
	}
	f := p.mu.leading.follower(id)
	if f == nil || f.damagedAt == offset {
		return false
	}
	f.damagedAt = offset
	return true
}

// leave ends the stream of a follower. Its acknowledgements stay valid, and its lag grows.
func (p *Partition) leave(sub *subscription) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.leading == nil {
		return
	}
	if f := p.mu.leading.follower(sub.sender.o.Follower); f != nil && f.sub == sub {
		f.sub = nil
	}
}

// Preferred returns the follower from which a consumer in a rack should continue at an offset
// (KIP-392). The follower is in that rack, has the offset and is in sync. It is neither fenced nor
// shutting down, because the consumer would be sent there again and again (KAFKA-14372). Of several
// followers it is the one with the most records, as in Kafka's RackAwareReplicaSelector. -1 means
// that there is none, or that this broker does not lead.
func (p *Partition) Preferred(rack string, offset int64) int32 {
	im := p.table.image.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.leading == nil {
		return -1
	}
	var best *follower
	for i := range p.mu.leading.followers {
		f := &p.mu.leading.followers[i]
		b := im.Broker(f.id)
		if b == nil || b.Rack != rack || b.Fenced || b.ShutdownOffset != 0 || !f.subscribed || f.logEnd < offset || !p.mu.leading.inSync(f.id) {
			continue
		}
		if best == nil || f.logEnd > best.logEnd || f.logEnd == best.logEnd && f.caughtUp > best.caughtUp {
			best = f
		}
	}
	if best == nil {
		return -1
	}
	return best.id
}
