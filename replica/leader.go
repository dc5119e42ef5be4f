package replica

import (
	"errors"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/wire"
)

// This file has the leader's side of a subscription. The type leading describes the steps.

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
func (sub *subscription) keepEarlyLocked(at *peer.Position, now int64, wake *woken) bool {
	p := sub.p
	if p.mu.early == nil {
		p.mu.early = new([]early)
	}
	list := p.mu.early
	for i, e := range *list {
		if e.sub.sender.o.Follower != sub.sender.o.Follower {
			continue
		}
		if !sub.newer(e.sub.sender.o.BrokerEpoch, e.sub.handle) {
			return false
		}
		wake.call(func() { e.sub.sender.drop(e.sub) })
		(*list)[i] = early{sub, at, now}
		return true
	}
	if len(*list) == maxEarly {
		return false
	}
	*list = append(*list, early{sub, at, now})
	return true
}

// subscribe compares a follower's position with the log and returns the response. If ok is true,
// the follower gets the records from the end of its log on. start and first are the results of
// firstBatch: a follower gets whole batches, also when the log starts inside one.
func (sub *subscription) subscribe(at *peer.Position, start, first, now int64) (response peer.Header, ok bool, err error) {
	p := sub.p
	var wake woken
	p.mu.Lock()
	c := p.Topic.Config()
	if sub.leaderEpoch > p.LeaderEpoch() && !p.removed() && sub.keepEarlyLocked(at, now, &wake) {
		p.mu.Unlock()
		wake.fire()
		return response, false, errEarly
	}
	flush, err := p.openLocked()
	if err != nil {
		p.mu.Unlock()
		return response, false, err
	}
	response, ok, err = sub.compareLocked(at, start, first, &wake)
	var done *AckWaiter
	if ok {
		f := p.mu.leading.follower(sub.sender.o.Follower)
		// The follower acknowledges the response at once, and tells then how much it has written.
		f.sub = sub
		f.subscribed = true
		f.logStart = 0
		f.logEnd = at.LogEnd
		f.writtenTo = at.FlushedTo
		f.flushedTo = at.FlushedTo
		f.updateLag(p.Log().LogEnd(), c, now)
		HealSoon(p)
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
func (sub *subscription) compareLocked(at *peer.Position, start, first int64, wake *woken) (response peer.Header, ok bool, err error) {
	p := sub.p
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
	response.LogStart = p.startForFollowers(start)
	response.HighWatermark = p.highWatermark.Load()
	empty := at.LastFetchedEpoch < 0
	found := at.LastFetchedEpoch
	end := p.Log().LogEnd()
	if !empty {
		found, end, err = endOfEpoch(p.Log(), at.LastFetchedEpoch)
	}
	if err == nil && p.Log().LogStart() != start {
		err = ErrWait // records were deleted since firstBatch
	}
	if err != nil {
		return response, false, err
	}
	// This comes after the last ErrWait, because the same subscription is then tried again.
	f.brokerEpoch, f.handle = sub.sender.o.BrokerEpoch, sub.handle
	limit := p.emptyFollowerLimitLocked(f.id, start)
	if empty { // the first batch may follow a gap, and the follower must not be sent beyond its limit
		first = min(first, limit)
	}
	switch verdict, to := p.placeInList(at, start); {
	case verdict == isPrefix:
	case verdict == mustReset:
		response.Kind = peer.OutOfRange
		response.Code = wire.OffsetMovedToTieredStorage
		response.BaseOffset = to
		return response, false, nil
	case empty && at.LogEnd > limit:
		response.Kind, response.BaseOffset = peer.OutOfRange, limit
		return response, false, nil
	case at.LogEnd < first || (at.LogEnd == first && !empty) || (at.LogEnd > first && at.LogEnd < p.Log().LogEnd() && empty):
		// The log no longer has any of its records, so they may be of another history. Or it has no
		// records and its log ends inside a batch, after an unclean election.
		response.Kind, response.BaseOffset = peer.OutOfRange, first
		if engine.IsLostStart(p.Log(), first) {
			response.Detail = peer.LostStart
		}
		return response, false, nil
	case at.LogEnd > first && at.LogEnd <= start:
		// Its log ends inside a batch of this log, so its last batch is a different one. The epochs
		// in this log do not go back that far.
		response.Kind = peer.Diverge
		response.BaseOffset = first
		response.Detail = max(at.LastFetchedEpoch, 0)
		return response, false, nil
	case found < at.LastFetchedEpoch || end < at.LogEnd:
		response.Kind = peer.Diverge
		response.BaseOffset = end
		response.Detail = max(found, 0)
		if found < at.LastFetchedEpoch && end <= sub.compaction.compactedTo {
			response.Code = wire.OffsetOutOfRange
		}
		return response, false, nil
	}
	if !p.addCompactionLocked(f, &sub.compaction, &response) {
		return response, false, nil
	}
	response.Kind = peer.Subscribed
	response.Code = flushCode(p.Topic.Config())
	response.BaseOffset = p.mu.epochStart
	return response, true, nil
}

// endOfEpoch returns the largest epoch up to epoch that has records in this log, and its end.
// In an empty log every epoch ends at the end of the log.
func endOfEpoch(log *engine.Log, epoch int32) (found int32, end int64, err error) {
	latest, err := log.LatestEpoch()
	if err != nil {
		return -1, -1, err
	}
	if latest < 0 {
		return epoch, log.LogEnd(), nil
	}
	return log.EpochEnd(min(epoch, latest))
}

// acked records the progress that a follower reports. It returns false if the report is impossible.
func (sub *subscription) acked(logEnd, flushedTo int64, buffered bool, now int64) bool {
	p := sub.p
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
	f.acknowledge(logEnd, flushedTo, buffered)
	f.updateLag(p.Log().LogEnd(), c, now)
	p.extendISRLocked(c, &wake)
	done := p.advanceLocked(c, &wake)
	p.mu.Unlock()
	done.finish()
	wake.fire()
	return true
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
func (sub *subscription) leave() {
	p := sub.p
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
// (KIP-392). The follower is in that rack, has the offset and is in sync. It is not fenced, shutting
// down or cut off from this broker, because the consumer would be sent there again and again
// (KAFKA-14372). Of several followers it is the one with the most records, as in Kafka's
// RackAwareReplicaSelector. -1 means that there is none, or that this broker does not lead.
func (p *Partition) Preferred(rack string, offset int64) int32 {
	im := p.table.image.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.leading == nil {
		return -1
	}
	return p.mu.leading.preferred(im, rack, offset, p.table.Reach().Unreachable)
}
