package shareleader

import (
	"time"

	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// A delivery that the broker itself ends does not count as an attempt. So a dropped partition hands
// over: it takes the deliveries of its locked records back (share.Partition.HandOver).
//
// Both leaders learn of a planned move at the same time, and the first read of the new one fences
// the old one. So the new leader waits until the share coordinator has its leader epoch, which the
// old leader stores after its last write:
//
//	old leader:  last write --> read with the new leader epoch
//	new leader:  summary, summary, ... until it has that epoch --> read
//
// A broker that stops hands over before its leaderships move, and loads no partition afterwards.

// Times in ms.
const (
	// handOverWait limits the wait for a handover, by the next leader and by a broker that stops. A
	// leader that has not loaded the share partition stores no epoch.
	handOverWait = 2_000
	// handOverPatience limits the repetitions of a handover. It covers a restart of the coordinator.
	handOverPatience = 60_000
	maxSummaryPause  = 50
)

// LeadersChanging must be called before the partitions of this broker get a new image. It notes the
// partitions that a running broker hands over to this one.
func (l *Leader) LeadersChanging(old, new *meta.Image) {
	if new.TopicByName(meta.ShareStateTopic) == nil {
		return
	}
	now := l.o.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if now >= l.expectedUntil {
		l.expected = nil
	}
	meta.EachTopicChange(old, new, func(was, is *meta.Topic) {
		if was == nil || is == nil {
			return
		}
		for index := range int32(min(len(was.Partitions), len(is.Partitions))) {
			before, after := was.Partition(index), is.Partition(index)
			if after.Leader != l.o.NodeID || after.LeaderEpoch == before.LeaderEpoch {
				continue
			}
			if b := new.Broker(before.Leader); b == nil || b.Fenced || b.ShutdownOffset != 0 {
				continue
			}
			if l.expected == nil {
				l.expected = map[share.TopicPartition]int64{}
			}
			l.expectedUntil = now + handOverWait
			l.expected[share.TopicPartition{Topic: is.ID, Index: index}] = l.expectedUntil
		}
	})
}

// LeadersChanged must be called when the partitions of this broker have a new image. It hands over
// the share partitions whose leader epoch has ended.
func (l *Leader) LeadersChanged(old, new *meta.Image) {
	if !changesLeaders(old, new) {
		return // the search holds a lock that the requests of share consumers need
	}
	for _, p := range l.partitionsWhere(func(p *partition) bool { return (!p.leads() && !p.log.Removed()) || p.nextLeaderEpoch() >= 0 }) {
		p.giveUp()
	}
}

// changesLeaders reports whether the leader epoch of some partition ends between two images.
func changesLeaders(old, new *meta.Image) bool {
	changes := new.SkipsRecordsAfter(old)
	meta.EachTopicChange(old, new, func(was, is *meta.Topic) {
		if was == nil || is == nil {
			return
		}
		for i := range min(len(was.Partitions), len(is.Partitions)) {
			changes = changes || was.Partitions[i].LeaderEpoch != is.Partitions[i].LeaderEpoch
		}
	})
	return changes
}

// HandOver gives all share partitions up, because the broker is about to stop. It returns when their
// last writes are durable, or after handOverWait. Later fetches get no records, and further calls do
// nothing.
func (l *Leader) HandOver() {
	if l.leaving.Swap(true) {
		return
	}
	all := l.partitionsWhere(func(*partition) bool { return true })
	if len(all) == 0 {
		return
	}
	ended := make(chan struct{}, len(all))
	for _, p := range all {
		p.giveUp()
		p.afterHandOver(func() { ended <- struct{}{} })
	}
	late := time.NewTimer(handOverWait * time.Millisecond)
	defer late.Stop()
	for left := len(all); left > 0; left-- {
		select {
		case <-ended:
		case <-late.C:
			l.o.Log.Warn("the share coordinator is not available, so the deliveries that this stop ends count as attempts", "sharePartitions", left)
			return
		}
	}
}

func (l *Leader) partitionsWhere(selects func(*partition) bool) (some []*partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.partitions {
		if selects(p) {
			some = append(some, p)
		}
	}
	return some
}

// handOver is the part of a partition that ends it. partition.mu guards it.
type handOver struct {
	follows  bool // the last partition with this key has not ended its handover
	writing  bool // a write is in progress
	obsolete bool // the stored state is not that of this partition, so nothing may be written
	begun    bool
	ended    bool
	atEnd    calls
}

// giveUp drops the partition. Locks whose time is over still count.
func (p *partition) giveUp() {
	p.lock(p.l.o.Now(), nil)
	p.dropLocked(wire.NotLeaderOrFollower)
	p.unlock()
}

// afterHandOver calls f when a dropped partition sends no further request.
func (p *partition) afterHandOver(f func()) {
	p.mu.Lock()
	if p.ended {
		p.later.add(f)
	} else {
		p.atEnd.add(f)
	}
	p.unlock()
}

// handOverLocked begins the handover of a dropped partition. It waits for the write in progress,
// which would raise the counts again.
func (p *partition) handOverLocked() {
	if p.begun || p.writing || p.follows {
		return
	}
	p.begun = true
	if p.state == nil || p.obsolete {
		p.endLocked()
		return
	}
	change, ok := p.state.HandOver()
	if !ok {
		p.later.add(p.admitNextLeader)
		return
	}
	change.LeaderEpoch = p.leaderEpoch
	p.later.add(func() { p.insist(share.OpWrite, change, p.admitNextLeader) })
}

func (p *partition) endLocked() {
	p.ended = true
	p.later = append(p.later, p.atEnd...)
	p.atEnd = nil
}

// admitNextLeader ends the wait of the next leader, if there is one, and then the handover.
func (p *partition) admitNextLeader() {
	end := func() {
		p.mu.Lock()
		p.endLocked()
		p.unlock()
	}
	if epoch := p.nextLeaderEpoch(); epoch >= 0 {
		p.insist(share.OpRead, share.State{LeaderEpoch: epoch}, end)
	} else {
		end()
	}
}

// nextLeaderEpoch returns the newest leader epoch if it is later than that of the partition, or -1.
func (p *partition) nextLeaderEpoch() int32 {
	if t := p.l.o.Image().TopicByID(p.key.Topic); t != nil {
		if now := t.Partition(p.key.Index); now != nil && now.LeaderEpoch > p.leaderEpoch {
			return now.LeaderEpoch
		}
	}
	return -1
}

// insist repeats a request of a dropped partition while the coordinator is not available. It calls
// then after any outcome.
func (p *partition) insist(op share.Op, arg share.State, then func()) {
	l, pause := p.l, int64(0)
	over, call := l.o.Now()+handOverPatience, &sharelink.Call{TopicPartition: p.key.TopicPartition, Arg: arg}
	var send func()
	send = func() {
		if l.stopping.Load() {
			then()
			return
		}
		l.o.Ask(op, p.key.Group, []*sharelink.Call{call}, func() {
			if !call.Retriable() || l.o.Now() >= over {
				then()
				return
			}
			pause = min(max(2*pause, firstPause), maxPause)
			l.after(pause, send)
		})
	}
	send()
}

// loadAfter is loadAfterHandOver for a partition that replaces a dropped one on this broker.
// previous may be nil.
func (p *partition) loadAfter(previous *partition, until int64) {
	if previous == nil {
		p.loadAfterHandOver(until, 0)
		return
	}
	previous.afterHandOver(func() {
		p.mu.Lock()
		p.follows = false
		p.unlock()
		p.loadAfterHandOver(until, 0)
	})
}

// loadAfterHandOver loads the partition when the last leader has handed it over, or at the time
// until. pause is the last pause.
func (p *partition) loadAfterHandOver(until, pause int64) {
	if p.leaderEpoch == 0 { // the first leader
		p.read(p.compareWithLogEnd)
		return
	}
	p.ask(share.OpSummarize, share.State{}, func(stored share.State) {
		if stored.Start < 0 || stored.LeaderEpoch >= p.leaderEpoch || p.l.o.Now() >= until {
			p.load(stored)
			return
		}
		pause = min(2*pause+1, maxSummaryPause)
		p.l.after(pause, func() { p.loadAfterHandOver(until, pause) })
	})
}
