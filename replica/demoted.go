package replica

import (
	"math"
	"slices"

	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// This file has the leader's part in demotions. The leader measures its replicas for Options.Watch. It
// keeps a demoted follower out of the ISR, and waits for that follower again when the ISR needs it.

// probe is the measurement of one record of a partition. It is guarded by Partition.mu.
type probe struct {
	demotion.Probe
	watch   *demotion.Watch
	end     int64   // the offset after the record
	nodes   []int32 // the measured replicas; the first reached of them have the record
	reached int
}

// measureLocked reports the progress of the replicas to the open probe, and begins the next one if a
// request waits.
func (p *Partition) measureLocked(c *config.TopicConfig) {
	l := p.mu.leading
	if l == nil {
		return
	}
	if l.probe != nil && l.probe.Open() {
		p.noteReachedLocked(c)
	}
	if p.mu.acks.last != nil && (l.probe == nil || !l.probe.Open()) && p.table.o.Watch.Enabled() && p.beginProbeLocked() {
		p.noteReachedLocked(c)
	}
}

func (p *Partition) noteReachedLocked(c *config.TopicConfig) {
	l := p.mu.leading
	m := l.probe
	least := int64(math.MaxInt64)
	for i, id := range m.nodes {
		has := p.ownLocked(c)
		if f := l.follower(id); f != nil {
			has = f.progress(c)
		}
		if p.mu.state.AllowsLate && l.inSync(id) { // no request has waited for a flush that was allowed to be late
			has = max(has, p.highWatermark.Load())
		}
		if has < m.end {
			continue
		}
		least = min(least, has)
		if i >= m.reached {
			m.nodes[i], m.nodes[m.reached] = m.nodes[m.reached], id
			m.reached++
			m.watch.Reached(&m.Probe, id)
		}
	}
	m.NoteOthers(least, least < p.Log().LogEnd())
}

// beginProbeLocked measures the newest record for which a request waits. It leaves out the first records
// of a log, for which the replicas create files at different times.
func (p *Partition) beginProbeLocked() bool {
	l, im := p.mu.leading, p.table.image.Load()
	self := im.Broker(p.table.o.NodeID)
	if self == nil || len(l.followers) < 2 || p.highWatermark.Load() == 0 {
		return false
	}
	var room [5]demotion.Replica
	replicas := append(room[:0], demotion.Replica{Node: self.ID, Epoch: self.Epoch, Awaited: true})
	for i := range l.followers {
		f := &l.followers[i]
		awaited := l.inSync(f.id)
		if awaited && !f.subscribed {
			return false // the follower may not know this leader yet
		}
		if awaited || (f.subscribed && isDemotedCopy(im, p.mu.state, f.id)) {
			replicas = append(replicas, demotion.Replica{Node: f.id, Epoch: f.brokerEpoch, Awaited: awaited})
		}
	}
	if l.probe == nil {
		l.probe = &probe{watch: p.table.o.Watch}
	}
	if !l.probe.watch.Begin(&l.probe.Probe, replicas) {
		return false
	}
	l.probe.end = p.mu.acks.last.end
	l.probe.nodes, l.probe.reached = l.probe.nodes[:0], 0
	for _, r := range replicas {
		l.probe.nodes = append(l.probe.nodes, r.Node)
	}
	return true
}

// cancelProbe ends the measurement, because the replicas or their roles have changed.
func (l *leading) cancelProbe() {
	if l.probe != nil && l.probe.Open() {
		l.probe.watch.Cancel(&l.probe.Probe)
	}
}

// reportBehindLocked reports the demoted followers that lack records which the log had at the previous Tick.
func (p *Partition) reportBehindLocked(c *config.TopicConfig) {
	l, im := p.mu.leading, p.table.image.Load()
	for i := range l.followers {
		f := &l.followers[i]
		if f.sub != nil && f.progress(c) < l.endAtTick && p.table.o.Watch.Enabled() && isDemotedCopy(im, p.mu.state, f.id) {
			p.table.o.Watch.StillBehind(demotion.Replica{Node: f.id, Epoch: f.brokerEpoch})
		}
	}
	l.endAtTick = p.Log().LogEnd()
}

// isDemotedCopy reports whether a replica would probably be in the ISR but for a demotion.
func isDemotedCopy(im *meta.Image, m *meta.Partition, id int32) bool {
	if im.Demotion(id).Step == 0 || im.Offline(m, id) || (m.Reassignment != nil && slices.Contains(m.Reassignment.Adding, id)) {
		return false
	}
	b := im.Broker(id)
	return b != nil && !b.Fenced && b.ShutdownOffset == 0
}

// staysOut reports whether a follower that has caught up stays out of the ISR, because it is demoted.
func staysOut(im *meta.Image, m *meta.Partition, id int32, c *config.TopicConfig) bool {
	return im.Demotion(id).Step > 0 && !im.NeedsDemoted(m, id, int(c.MinInsyncReplicas))
}

// recallLocked makes the high watermark wait for demoted followers while the ISR is too small or in
// one rack without them. So a demotion never leaves a record with fewer copies than it would have had. A
// follower that lags for LagMax would have left the ISR anyway. now is in ms, or 0 if it is unknown.
func (p *Partition) recallLocked(c *config.TopicConfig, now int64) {
	l := p.mu.leading
	if l == nil {
		return
	}
	im, m := p.table.image.Load(), p.mu.state
	short := len(m.ISR) < m.ISRFloor(int(c.MinInsyncReplicas))
	for i := range l.followers {
		f := &l.followers[i]
		if now > 0 {
			f.lagging = now-f.caughtUp > p.table.o.LagMax || p.table.cannotReach(f.id)
		}
		// The end of a demotion does not end the wait, because the follower is not back in the ISR yet.
		returning := f.recalled && f.isEligible(im) && !im.Offline(m, f.id)
		needed := short || (!l.inSync(f.id) && im.AddsSecondRack(m.ISR, f.id))
		f.recalled = needed && !f.lagging && !l.inSync(f.id) && (returning || isDemotedCopy(im, m, f.id))
	}
}

// awaitsRecalledLocked reports whether the ISR will have min.insync.replicas members with the recalled
// followers. A request with acks=all then waits for them instead of failing.
func (p *Partition) awaitsRecalledLocked(c *config.TopicConfig) bool {
	return len(p.mu.state.ISR)+p.mu.leading.recalled() >= p.mu.state.MinISR(int(c.MinInsyncReplicas))
}

// recalled returns the number of recalled followers. l is nil without followers.
func (l *leading) recalled() (count int) {
	for i := 0; l != nil && i < len(l.followers); i++ {
		if l.followers[i].recalled {
			count++
		}
	}
	return count
}

// Backlog returns the number of committed records that a follower outside the ISR lacks, in all
// partitions that this broker leads. A follower that has not reported its progress counts as lacking
// the records of this leader epoch.
func (t *Table) Backlog(follower int32) (records int64) {
	t.Each(func(p *Partition) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		l := p.mu.leading
		if l == nil || l.inSync(follower) || !p.mu.epochStartSet {
			return true
		}
		if f := l.follower(follower); f != nil && f.subscribed {
			records += max(p.highWatermark.Load()-f.progress(p.Topic.Config()), 0)
		} else if f != nil {
			records += max(p.highWatermark.Load()-p.mu.epochStart, 0)
		}
		return true
	})
	return records
}
