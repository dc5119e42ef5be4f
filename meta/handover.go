package meta

import (
	"fmt"

	"github.com/millrace/millrace/wire"
)

// HandoverLevel is the level from which a planned leader change is a handover.
const HandoverLevel int16 = 8

// HandoverTimeoutMs is the time that a leader has to complete a handover.
const HandoverTimeoutMs = 5000

// Handover marks a partition whose leader is running and is to be replaced. An immediate election would
// lose the acks=1 records that the successor lacks, and would fail requests whose records survive, so
// that their retries become duplicates. A planned leader change therefore has three steps:
//
//  1. A decision that would replace a running leader sets the mark instead (planHandover).
//  2. The leader stops appending and waits until its followers have the whole log. Then it sends an
//     ISRChange with HandsOver.
//  3. The controller holds the election, with the state of the cluster at that time (completeHandover).
//
// Each change of the mark raises the partition epoch. A leader that sees the mark removed may therefore
// append again: the controller refuses its earlier request. Handovers enforces the deadline.
type Handover int8

const (
	// NoHandover is the state of a partition whose leader stays.
	NoHandover Handover = iota
	// HandoverAway replaces a leader that is demoted, stopping, reassigned or on a full disk.
	HandoverAway
	// HandoverToPreferred returns the leadership to the preferred replica.
	HandoverToPreferred
)

func (h Handover) String() string {
	switch h {
	case NoHandover:
		return "none"
	case HandoverAway:
		return "away"
	case HandoverToPreferred:
		return "preferred"
	}
	return fmt.Sprintf("Handover(%d)", int8(h))
}

func (d *decoder) handover() Handover {
	h := Handover(d.byte())
	if d.err == nil && (h < NoHandover || h > HandoverToPreferred) {
		d.err = fmt.Errorf("meta: a partition has the unknown state %s", h)
	}
	return h
}

// canHandOver reports whether the present leader is able to take part in a handover. A decision about a
// failure has removed it from the ISR of the change.
func (c *change) canHandOver() bool {
	id := c.was.Leader
	b := c.im.Broker(id)
	return !c.handedOver && b != nil && !b.Fenced && contains(c.isr, id) && c.lost != id && !c.im.Offline(c.was, id) &&
		c.im.Level() >= HandoverLevel
}

// planHandover sets the mark if the change would replace a running leader by a member of the ISR. If it
// returns true, the leader stays for now, and a reassignment is not completed yet.
func (c *change) planHandover() bool {
	if !c.canHandOver() {
		return false
	}
	trial := *c
	trial.completeReassignment()
	trial.elr = trial.eligible()
	successor, dirty := trial.elect()
	if successor == c.was.Leader || dirty || !contains(trial.isr, successor) {
		return false
	}
	c.handover = max(c.handover, HandoverAway)
	if c.election == preferred {
		c.handover = HandoverToPreferred
	}
	return true
}

// completeHandover makes the change hold the election for which the partition is marked. If the reason
// for the handover has gone, the leader stays.
func (c *change) completeHandover() {
	leader := c.was.Leader
	c.handedOver = true
	c.handover = NoHandover
	if c.im.stopping(leader) {
		leaveISR(c.im, leader)(c)
	}
	switch {
	case c.im.Demotion(leader).LeadsNothing() || c.full.holds(c.was, leader):
		c.election = withRoom
	case c.was.Handover == HandoverToPreferred:
		c.election = preferred
	default:
		c.election = online
	}
	successor, _ := c.elect()
	if successor == NoLeader && !c.im.stopping(leader) {
		c.isr = c.was.ISR // the leader has offered to leave the ISR, but no other member may lead
		return
	}
	c.removeDemoted(successor)
}

// changedHandover returns the mark for the record, or nil if it has not changed.
func (c *change) changedHandover(leader int32) *Handover {
	if leader != c.was.Leader {
		c.handover = NoHandover
	}
	if c.handover == c.was.Handover {
		return nil
	}
	return new(c.handover)
}

func (im *Image) stopping(id int32) bool {
	b := im.Broker(id)
	return b != nil && b.ShutdownOffset > 0
}

// ForceHandovers replaces a broker in the partitions that it is to hand over, without waiting for it.
// This is a failover, for a broker that is blocked and cannot take part.
func ForceHandovers(im *Image, broker int32, rules *Rules) []Record {
	marked := func(p *Partition) bool { return p.Leader == broker && p.Handover != NoHandover }
	return im.sweep(rules, noLimit, marked, (*change).completeHandover)
}

// PendingHandover identifies a handover in progress.
type PendingHandover struct {
	TopicID   wire.UUID
	Partition int32
	Leader    int32
}

// PendingHandovers returns the handovers in progress, ordered by topic name.
func (im *Image) PendingHandovers() (all []PendingHandover) {
	im.EachTopic(func(t *Topic) bool {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Handover != NoHandover {
				all = append(all, PendingHandover{t.ID, int32(i), p.Leader})
			}
		}
		return true
	})
	return all
}

// PendingIn reports whether the handover is still in progress in an image.
func (h PendingHandover) PendingIn(im *Image) bool {
	t := im.TopicByID(h.TopicID)
	if t == nil {
		return false
	}
	p := t.Partition(h.Partition)
	return p != nil && p.Handover != NoHandover && p.Leader == h.Leader
}

// Handovers is the controller's memory of when each handover began. A new controller starts with the zero
// value, and so gives each leader the full time again. It is not safe for concurrent use.
type Handovers struct {
	began map[PendingHandover]int64 // ms
}

// Waiting reports whether the last Review has seen a handover. If not, Review has nothing to do until
// the image changes.
func (hs *Handovers) Waiting() bool { return len(hs.began) > 0 }

// Review ends the handovers that have passed their deadline. A stopping leader is replaced by a failover.
// All other moves are optional and are cancelled, and the decision that wanted one may ask again. Review
// itself does that for reassignments. now is in ms, and the function should run several times a second.
func (hs *Handovers) Review(im *Image, now int64, rules *Rules) []Record {
	leavesReplicas := func(p *Partition) bool { return p.Handover == NoHandover && contains(p.moving().Removing, p.Leader) }
	rs := im.sweep(rules, maxMoves, leavesReplicas, func(*change) {})
	topics := rules.topics(im)
	before := hs.began
	hs.began = map[PendingHandover]int64{}
	for _, h := range im.PendingHandovers() {
		began, known := before[h]
		if !known {
			began = now
		}
		if now-began < HandoverTimeoutMs || len(rs) >= MaxPartitionsPerRequest {
			hs.began[h] = began
			continue
		}
		r := PartitionChangeRecord{TopicID: h.TopicID, Number: h.Partition, Leader: LeaderUnchanged, Handover: new(NoHandover)}
		if im.stopping(h.Leader) {
			t := im.TopicByID(h.TopicID)
			c := newChange(im, t, h.Partition, topics(t))
			c.useReports(rules)
			c.completeHandover()
			r, _ = c.record()
		}
		rs = append(rs, r)
	}
	return rs
}
