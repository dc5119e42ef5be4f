package elections

import (
	"slices"

	"github.com/millrace/millrace/meta"
)

// This file models the leader and its followers.

func (c *cluster) hasMinISR() bool {
	p := c.partition()
	return len(p.ISR) >= p.MinISR(c.minISR)
}

// produce appends a record if the leader accepts it.
func (c *cluster) produce(acksAll bool) {
	leader := c.leader()
	if leader == nil || (!c.hasMinISR() && (acksAll || c.comparison().RefusesProducers)) {
		return
	}
	leader.log = append(slices.Clip(leader.log), len(c.epochOf))
	c.epochOf = append(c.epochOf, c.leaderEpoch)
	c.isCommitted = append(c.isCommitted, false)
	if c.mode == cached {
		leader.flushed = len(leader.log)
	}
}

func samePrefix(a, b []int) (length int) {
	for length < len(a) && length < len(b) && a[length] == b[length] {
		length++
	}
	return length
}

// replicate lets a follower truncate what its leader lacks, and fetch the rest.
func (c *cluster) replicate(id int32) {
	p := c.partition()
	n, leader := &c.nodes[id], c.leader()
	if leader == nil || leader == n || !c.serves(id) || !slices.Contains(p.Replicas, id) || slices.Contains(c.comparison().Pending, id) {
		return
	}
	agreed := samePrefix(n.log, leader.log)
	if agreed < n.highWatermark && p.LastUncleanEpoch <= c.epochOf[n.log[len(n.log)-1]] {
		c.Finding = true // the replica halts
		return
	}
	if agreed < len(n.log) && (slices.Contains(c.comparison().AtRisk, id) || p.LastUncleanEpoch > c.epochOf[n.log[len(n.log)-1]]) {
		c.Finding = true // the replica keeps a copy
	}
	if n.damagedTo > agreed {
		n.damagedTo = 0
	}
	n.log = leader.log
	if leader.damagedTo > agreed {
		n.log = leader.log[:leader.damagedTo-1]
	}
	n.flushed = min(n.flushed, agreed)
	n.stored = min(n.stored, agreed)
	n.highWatermark = max(min(n.highWatermark, agreed), min(leader.highWatermark, len(n.log)))
	if c.mode == cached {
		n.flushed = len(n.log)
	}
	if n.damagedTo == 0 {
		n.ackedLog, n.ackedFlush = len(n.log), n.flushed
	}
}

func (c *cluster) flush(id int32) {
	n := &c.nodes[id]
	if c.serves(id) {
		n.flushed = len(n.log)
		if n.ackedLog >= 0 {
			n.ackedFlush = n.flushed
		}
	}
}

// repair replaces a corrupt record by the copy of another replica.
func (c *cluster) repair(id int32) {
	n := &c.nodes[id]
	hasCopy := func(other int32) bool {
		return other != id && c.serves(other) && samePrefix(n.log, c.nodes[other].log) >= n.damagedTo
	}
	if n.damagedTo > 0 && c.serves(id) && c.leader() != nil && slices.ContainsFunc(c.partition().Replicas, hasCopy) {
		n.damagedTo = 0
	}
}

// progress returns the flushed end of the slowest member of the ISR, and the end that is reached if
// that member needs the records only in its log.
func (c *cluster) progress() (flushedByAll, withOneLate int) {
	var members [][2]int
	for _, id := range c.partition().ISR {
		if n := &c.nodes[id]; n == c.leader() {
			members = append(members, [2]int{n.flushed, len(n.log)})
		} else {
			members = append(members, [2]int{n.ackedFlush, n.ackedLog})
		}
	}
	slices.SortFunc(members, func(a, b [2]int) int { return a[0] - b[0] })
	return members[0][0], min(members[0][1], members[min(1, len(members)-1)][0])
}

func (c *cluster) wantsLate() bool {
	return c.mode == allButOne && meta.OneMayBeLate(c.partition().SettledISRSize(), c.minISR)
}

func (c *cluster) commit() {
	leader := c.leader()
	if leader == nil || !c.hasMinISR() {
		return
	}
	to, withOneLate := c.progress()
	if c.partition().AllowsLate && c.wantsLate() && to >= c.epochStart {
		to = withOneLate
	}
	for ; leader.highWatermark < to; leader.highWatermark++ {
		c.isCommitted[leader.log[leader.highWatermark]] = true
	}
}

// alter sends a request of the leader. The controller may refuse it.
func (c *cluster) alter(isr []int32, ask meta.ISRChange) {
	p := c.partition()
	ask.TopicID = topicID
	ask.LeaderEpoch, ask.PartitionEpoch = p.LeaderEpoch, p.PartitionEpoch
	for _, id := range isr {
		ask.ISR = append(ask.ISR, meta.Member{ID: id, Epoch: c.im.Broker(id).Epoch})
	}
	rs, _, err := meta.AlterPartition(c.im, p.Leader, c.im.Broker(p.Leader).Epoch, []meta.ISRChange{ask}, &c.rules)
	c.decided(rs, err)
}

func (c *cluster) join(id int32) {
	p, leader := c.partition(), c.leader()
	if leader != nil && c.serves(id) && !slices.Contains(p.ISR, id) && c.nodes[id].ackedFlush >= max(leader.highWatermark, c.epochStart) {
		c.alter(append(slices.Clone(p.ISR), id), meta.ISRChange{})
	}
}

func without(ids []int32, id int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(other int32) bool { return other == id })
}

// shrink removes a follower from the ISR.
func (c *cluster) shrink(id int32) {
	if p := c.partition(); c.leader() != nil && id != p.Leader && slices.Contains(p.ISR, id) {
		c.alter(without(p.ISR, id), meta.ISRChange{})
	}
}

// tick lets the leader complete a handover, and ask for or give back the permission for a late replica.
func (c *cluster) tick() {
	p, leader := c.partition(), c.leader()
	if leader == nil {
		return
	}
	flushedByAll, _ := c.progress()
	mayGiveBack := (len(p.ELR) == 0 || p.Reassignment != nil) && flushedByAll >= max(leader.highWatermark, c.epochStart)
	switch {
	case p.Handover != meta.NoHandover && flushedByAll == len(leader.log):
		c.alter(p.ISR, meta.ISRChange{HandsOver: true})
	case p.Handover != meta.NoHandover:
	case c.wantsLate() && !p.AllowsLate:
		c.alter(p.ISR, meta.ISRChange{AllowsLate: new(true)})
	case !c.wantsLate() && p.AllowsLate && mayGiveBack:
		c.alter(p.ISR, meta.ISRChange{AllowsLate: new(false)})
	}
}

// work lets all running nodes do what they can without the passing of time.
func (c *cluster) work() {
	for index := int64(-1); index != c.im.Index(); {
		index = c.im.Index()
		c.reportAll()
		for _, action := range [...]func(int32){c.repair, c.replicate, c.flush, c.join} {
			for _, id := range c.ids() {
				action(id)
			}
		}
		c.commit()
		c.tick()
	}
}
