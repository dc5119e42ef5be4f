package meta

import (
	"slices"

	"github.com/millrace/millrace/wire"
)

// ISRChange is the request of a partition's leader for another ISR, or to end the state Recovering.
type ISRChange struct {
	TopicID        wire.UUID
	Partition      int32
	LeaderEpoch    int32
	PartitionEpoch int32
	ISR            []Member
	Recovering     bool
	// HandsOver completes a Handover: the leader has stopped appending, and the members of ISR have its
	// whole log. ISR may then lack the leader.
	HandsOver bool `json:",omitempty"`
	// AllowsLate replaces Partition.AllowsLate, and nil leaves it. With false, the leader states that all
	// members of ISR have flushed the committed records.
	AllowsLate *bool `json:",omitempty"`
}

// Member is a replica in the incarnation that has caught up. A later incarnation may have lost
// records (KIP-903).
type Member struct {
	ID int32
	// Epoch is the broker epoch. -1 stands for the incarnation that is already in the ISR.
	Epoch int64
}

// ISRResult is the partition after the change, or the error code. MinISR is the number of replicas
// in sync that the controller requires. The leader's own image may be older. It must not commit
// with fewer replicas, because the high watermark could then pass the end of an eligible replica.
type ISRResult struct {
	Code           wire.Code
	Leader         int32
	LeaderEpoch    int32
	PartitionEpoch int32
	ISR            []int32
	MinISR         int
	Recovering     bool
}

// AlterPartition decides on the requests of a leader for its partitions, each on its own (KIP-497).
// Each has a result. A change that completes a reassignment or a handover may replace the leader.
// Then the change is made, and its result is NEW_LEADER_ELECTED, as in Kafka.
func AlterPartition(im *Image, broker int32, brokerEpoch int64, changes []ISRChange, rules *Rules) ([]Record, []ISRResult, error) {
	if b := im.Broker(broker); b == nil || b.Epoch != brokerEpoch {
		return nil, nil, wire.StaleBrokerEpoch
	}
	var rs []Record
	results := make([]ISRResult, len(changes))
	topics := rules.topics(im)
	var pool listPool
	type partition struct {
		topic  wire.UUID
		number int32
	}
	done := make(map[partition]bool, len(changes))
	for i := range changes {
		ask := &changes[i]
		t := im.TopicByID(ask.TopicID)
		code := checkISRChange(im, broker, t, ask)
		of := partition{ask.TopicID, ask.Partition}
		if code == wire.None && done[of] {
			// The earlier change of this request has raised the partition epoch.
			code = wire.InvalidUpdateVersion
		}
		if code == wire.None && ask.addsAcross(rules.Paths, t.Partition(ask.Partition)) {
			code = wire.IneligibleReplica
		}
		if code != wire.None {
			results[i].Code = code
			continue
		}
		p := t.Partitions[ask.Partition]
		c := newChange(im, t, ask.Partition, topics(t))
		c.isr = pick(p.Replicas, func(id int32) bool { return ask.has(id) })
		c.recovered = !ask.Recovering
		if len(c.isr) == len(p.ISR) && covers(c.isr, p.ISR) { // the same ISR in another order
			c.isr = p.ISR
		}
		if ask.AllowsLate != nil {
			c.setAllowsLate(*ask.AllowsLate)
		}
		if ask.HandsOver {
			c.useReports(rules)
			c.completeHandover()
		}
		if r, ok := c.record(); ok {
			rs, done[of] = append(rs, r), true
			p = pool.apply(p, &r)
		}
		if p.Leader != broker {
			results[i].Code = wire.NewLeaderElected
			continue
		}
		results[i] = ISRResult{Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, ISR: p.ISR,
			MinISR: p.MinISR(c.rules.MinISR), Recovering: p.Recovering}
	}
	if len(rs) > 0 && im.stopping(broker) {
		rs = append(rs, BrokerShutdownRecord{broker, brokerEpoch})
	}
	return rs, results, nil
}

func (c *ISRChange) has(id int32) bool {
	return slices.ContainsFunc(c.ISR, func(m Member) bool { return m.ID == id })
}

// addsAcross reports whether the change adds a replica to which the leader's path is broken. Such a
// replica can catch up if the path drops only large packets, but would stall the next large batch.
func (c *ISRChange) addsAcross(broken BrokenPaths, p *Partition) bool {
	return slices.ContainsFunc(c.ISR, func(m Member) bool { return broken.between(p.Leader, m.ID) && !contains(p.ISR, m.ID) })
}

// checkISRChange returns the reason for which the change is refused, or None. The order of the
// checks is Kafka's: the epochs, then the form of the ISR, then whether its members may be in sync
// (KIP-841, KIP-903).
func checkISRChange(im *Image, broker int32, t *Topic, ask *ISRChange) wire.Code {
	if t == nil {
		return wire.UnknownTopicID
	}
	p := t.Partition(ask.Partition)
	switch {
	case p == nil:
		return wire.UnknownTopicOrPartition
	case ask.LeaderEpoch > p.LeaderEpoch, ask.PartitionEpoch > p.PartitionEpoch:
		return wire.NotController // the leader has the higher epoch from a newer controller
	case ask.LeaderEpoch < p.LeaderEpoch:
		return wire.FencedLeaderEpoch
	case broker != p.Leader:
		return wire.InvalidRequest
	case ask.PartitionEpoch < p.PartitionEpoch:
		return wire.InvalidUpdateVersion
	case ask.HandsOver && (p.Handover == NoHandover || len(ask.ISR) == 0):
		return wire.InvalidRequest
	case ask.AllowsLate != nil && im.Level() < LateReplicaLevel:
		return wire.InvalidRequest
	case !ask.has(p.Leader) && !ask.HandsOver, ask.Recovering && len(ask.ISR) > 1, ask.Recovering && !p.Recovering:
		return wire.InvalidRequest
	}
	for i, m := range ask.ISR {
		if !contains(p.Replicas, m.ID) || slices.ContainsFunc(ask.ISR[:i], func(other Member) bool { return other.ID == m.ID }) {
			return wire.InvalidRequest
		}
	}
	for _, m := range ask.ISR {
		b := im.Broker(m.ID)
		// During a handover, a stopping broker may stay in the ISR until the controller removes it.
		mayStop := p.Handover != NoHandover && contains(p.ISR, m.ID)
		if b == nil || b.Fenced || (b.ShutdownOffset > 0 && !mayStop) || im.Offline(p, m.ID) {
			return wire.IneligibleReplica
		}
		// A member without epoch may stay in the ISR. A new incarnation would have left it when it
		// registered.
		if stays := m.Epoch == -1 && contains(p.ISR, m.ID); m.Epoch != b.Epoch && !stays {
			return wire.IneligibleReplica
		}
	}
	return wire.None
}
