package meta

import (
	"slices"

	"github.com/millrace/millrace/wire"
)

// Heartbeat is the regular report of a broker to the controller.
type Heartbeat struct {
	Broker       int32
	Epoch        int64 // epoch of its registration
	Offset       int64 // offset of the last metadata record that it has applied
	WantFence    bool  // the broker is not ready to lead
	WantShutdown bool  // the broker is about to stop
	Level        int16 `json:",omitempty"` // newest level that the broker knows; 0 in release 0.1.0
	// Failed lists the directories that have failed in this incarnation.
	Failed []wire.UUID `json:",omitempty"`
	// Full lists the directories that refuse producers because they are nearly full. A controller of
	// an earlier release ignores it.
	Full []wire.UUID `json:",omitempty"`
	// Damaged lists replicas that lack records which were synced to disk. The broker repeats them
	// as long as other brokers rely on these replicas.
	Damaged []Replica `json:",omitempty"`
	// SentAt is the time in ms on the broker's monotonic clock. It is 0 below level 8.
	SentAt int64 `json:",omitempty"`
	// Unreachable lists the nodes that do not respond to the broker's probes. It is empty below level 8.
	Unreachable []int32 `json:",omitempty"`
}

// Replica names a replica of the broker, with the leader epoch that the broker knows.
type Replica struct {
	TopicID     wire.UUID
	Partition   int32
	LeaderEpoch int32
}

// HeartbeatAnswer is the response to a heartbeat. Send it only after the records that were returned
// with it are in the log.
type HeartbeatAnswer struct {
	CaughtUp bool // the broker has applied its own registration
	Fenced   bool
	ShutDown bool // the broker may stop now
}

// BrokerHeartbeat decides on a heartbeat that has already been passed to Sessions.Touch. A fenced
// broker that has caught up and is ready to lead is unfenced.
//
// A broker that wants to stop hands over its leaderships, one batch at each heartbeat. It may stop
// when it leads nothing and every active broker has applied that.
func BrokerHeartbeat(im *Image, s *Sessions, h *Heartbeat, rules *Rules) ([]Record, HeartbeatAnswer, error) {
	b := im.Broker(h.Broker)
	if b == nil || b.Epoch != h.Epoch {
		return nil, HeartbeatAnswer{}, wire.StaleBrokerEpoch
	}
	a := HeartbeatAnswer{CaughtUp: h.Offset >= b.Epoch, Fenced: b.Fenced}
	if rs := FailDirectories(im, b, h.Failed, rules); rs != nil {
		return rs, a, nil
	}
	if rs := failReplicas(im, b, h.Damaged, rules); rs != nil {
		return rs, a, nil
	}
	stopping := b.ShutdownOffset > 0
	switch {
	case b.Fenced && stopping: // a shutdown cannot be taken back
		a.ShutDown = true
		return nil, a, nil
	case b.Fenced && h.WantShutdown: // no broker treats it as a leader
		a.ShutDown = true
		return []Record{BrokerShutdownRecord{b.ID, b.Epoch}}, a, nil
	case b.Fenced && (h.WantFence || !a.CaughtUp):
		return nil, a, nil
	case b.Fenced:
		returning := s.readyToReturn(im, b)
		a.Fenced = !contains(returning, b.ID)
		return unfence(im, returning, rules), a, nil
	case !h.WantShutdown && h.WantFence && !stopping:
		a.Fenced = true
		return fence(im, b, rules), a, nil
	case !h.WantShutdown && !stopping:
		return nil, a, nil
	}
	// A broker that also wants the fence cannot wait, and stops at once.
	if !h.WantFence || stopping {
		if im.leads(b.ID) {
			return handOver(im, b, rules), a, nil
		}
		if stopping && s.applied(im) < b.ShutdownOffset {
			return nil, a, nil
		}
	}
	a.Fenced, a.ShutDown = true, true
	return append([]Record{BrokerShutdownRecord{b.ID, b.Epoch}}, fence(im, b, rules)...), a, nil
}

// FenceBroker removes a broker from every ISR and elects new leaders for the partitions that it
// leads. It leads nothing until a heartbeat lifts the fence.
func FenceBroker(im *Image, id int32, epoch int64, rules *Rules) ([]Record, error) {
	b := im.Broker(id)
	if b == nil || b.Epoch != epoch {
		return nil, wire.StaleBrokerEpoch
	}
	if b.Fenced {
		return nil, nil
	}
	return fence(im, b, rules), nil
}

func fence(im *Image, b *Broker, rules *Rules) []Record {
	rs := im.sweep(rules, noLimit, inSync(b.ID), leaveISR(im, b.ID))
	return append(rs, BrokerFenceRecord{b.ID, b.Epoch, true})
}

// unfence lets brokers lead, beginning with the partitions that have no leader. Among several of them
// the last leader comes first, because it may have kept serving without knowing of its fence.
func unfence(im *Image, ids []int32, rules *Rules) (rs []Record) {
	for _, id := range ids {
		rs = append(rs, BrokerFenceRecord{id, im.Broker(id).Epoch, false})
	}
	returns := func(id int32) bool { return contains(ids, id) }
	leaderless := func(p *Partition) bool { return p.Leader == NoLeader && slices.ContainsFunc(p.Replicas, returns) }
	return append(rs, im.sweep(rules, noLimit, leaderless, func(c *change) {
		c.mayLead = func(id int32) bool { return returns(id) || im.active(id) }
		c.elr = c.eligible()
		if last := c.was.LastKnownELR; len(ids) > 1 && len(last) > 0 && c.canLeadWell(last[0]) {
			c.mayLead = func(id int32) bool { return id == last[0] }
		}
	})...)
}

// maxMoves limits the leader changes of one decision that can be spread over several decisions. The
// number is Kafka's. It limits the time that other decisions wait.
const maxMoves = 1000

// handOver removes a broker that is about to stop from ISRs, beginning with the partitions that it
// leads. Those with a successor in the ISR are only marked, and the broker then completes each Handover.
func handOver(im *Image, b *Broker, rules *Rules) []Record {
	leave := leaveISR(im, b.ID)
	rs := im.sweep(rules, maxMoves, func(p *Partition) bool { return p.Leader == b.ID }, func(c *change) {
		c.mayLead = func(id int32) bool { return id != b.ID && im.active(id) }
		if !c.planHandover() {
			leave(c)
		}
	})
	if more := maxMoves - len(rs); more > 0 {
		follows := func(p *Partition) bool { return p.Leader != b.ID && contains(p.ISR, b.ID) }
		rs = append(rs, im.sweep(rules, more, follows, leave)...)
	}
	if len(rs) == 0 && b.ShutdownOffset > 0 {
		return nil
	}
	return append(rs, BrokerShutdownRecord{b.ID, b.Epoch})
}

// leads reports whether the broker leads any partition.
func (im *Image) leads(id int32) (leads bool) {
	im.EachTopic(func(t *Topic) bool {
		for i := range t.Partitions {
			leads = leads || t.Partitions[i].Leader == id
		}
		return !leads
	})
	return leads
}
