package meta

import (
	"cmp"
	"slices"
)

// PathLevel is the level from which brokers report the nodes that they cannot reach.
const PathLevel int16 = 8

// steadyAfter is the time in ms for which both ends of a path must have sent heartbeats before a report
// about it counts. After a pause or an outage of either end, the probes need that long to succeed again.
const steadyAfter = 2000

// gatherFor is the time in ms for which the first report waits for others. One fault often breaks several
// paths, and a decision about only the first of them could remove the wrong replica.
const gatherFor = 600

// Path is the report of the broker From that it cannot reach the node To.
type Path struct{ From, To int32 }

func comparePaths(a, b Path) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) }

// BrokenPaths lists broken network paths in ascending order. It comes from heartbeats and is not in
// the metadata log. A value is never changed.
type BrokenPaths []Path

func (all BrokenPaths) reported(from, to int32) bool {
	_, found := slices.BinarySearchFunc(all, Path{from, to}, comparePaths)
	return found
}

func (all BrokenPaths) between(a, b int32) bool { return all.reported(a, b) || all.reported(b, a) }

// separates reports whether a broker cannot reach one of the others.
func (all BrokenPaths) separates(id int32, others []int32) bool {
	return len(all) > 0 && slices.ContainsFunc(others, func(other int32) bool { return all.between(id, other) })
}

// ReportedPaths returns the broken paths in the last heartbeats of the brokers with a live session.
func (s *Sessions) ReportedPaths(im *Image, now int64) (all BrokenPaths) {
	for id, x := range s.brokers {
		if b := im.Broker(id); b != nil && s.live(b, now) {
			for _, to := range x.unreachable {
				all = append(all, Path{id, to})
			}
		}
	}
	slices.SortFunc(all, comparePaths)
	return all
}

// BrokenPaths returns the reported paths between unfenced brokers that both keep sending heartbeats. A
// broker that is silent towards the controller, too, is left to the expiry of its session. The
// controller calls it several times a second.
func (s *Sessions) BrokenPaths(im *Image, now int64) BrokenPaths {
	steady := func(id int32) bool {
		b, x := im.Broker(id), s.brokers[id]
		return b != nil && !b.Fenced && s.live(b, now) && now-x.contact < s.timeout && now-x.steadySince >= steadyAfter
	}
	broken := slices.DeleteFunc(s.ReportedPaths(im, now), func(p Path) bool { return p.From == p.To || !steady(p.From) || !steady(p.To) })
	if len(broken) == 0 {
		s.pathsWorkedAt = now
	}
	if now-s.pathsWorkedAt <= gatherFor {
		return nil
	}
	return broken
}

// AvoidBrokenPaths changes the partitions whose leader cannot reach a member of the ISR, so that they
// commit again. A leader that reaches a majority of the replicas, and min.insync.replicas, stays and
// loses the other members. Otherwise the member that reaches the most replicas takes over. That is a
// failover, because the old leader may be unable to send it the rest of its log.
//
// The function should run after each change of the image or of rules.Paths, while there are any.
func AvoidBrokenPaths(im *Image, rules *Rules) []Record {
	stalls := func(p *Partition) bool { return rules.Paths.separates(p.Leader, p.ISR) }
	return im.sweep(rules, MaxPartitionsPerRequest, stalls, (*change).avoidBrokenPaths)
}

func (c *change) avoidBrokenPaths() {
	leader, floor := c.was.Leader, c.was.ISRFloor(c.rules.MinISR)
	if c.reachedBy(leader) < floor {
		for _, id := range minus(c.isr, c.removing...) {
			if c.canLead(id) && c.reachedBy(id) > c.reachedBy(leader) {
				leader = id
			}
		}
	}
	if c.reachedBy(leader) < c.minISR() {
		return // a smaller ISR would commit nothing either, and would leave fewer candidates
	}
	isr := pick(c.isr, func(id int32) bool { return !c.paths.between(leader, id) })
	if leader != c.was.Leader {
		c.handedOver = true
		c.mayLead = func(id int32) bool { return id == leader }
	} else if len(isr) < floor {
		// The leader may be about to report that it reaches no replica at all. Until its own report has
		// arrived, the other members must remain candidates.
		isr = pick(c.isr, func(id int32) bool { return !c.paths.reported(leader, id) })
	}
	c.isr = isr
}

// reachedBy returns the number of working replicas that a leader would reach, including itself.
func (c *change) reachedBy(leader int32) (count int) {
	for _, id := range c.replicas {
		if id == leader || (c.canLead(id) && !c.paths.between(leader, id)) {
			count++
		}
	}
	return count
}
