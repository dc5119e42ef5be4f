package demotion

import (
	"sync"

	"github.com/millrace/millrace/meta"
)

// All times of the Judge are in ms.
const (
	// Period is the time for which a node with repeated delays must be well before its demotion ends.
	Period = 5000
	// delayEndsAfter is the silence after which a delay is over. Leaders report a demoted follower that has
	// not caught up at least twice a second.
	delayEndsAfter = 800
	// After its return, an isolated delay below stopped does not demote a node again for leastRest, or for
	// restPerPartition times the partitions. A demotion and its end write two records for each partition,
	// so this bounds both the metadata and the share of the time with fewer copies.
	leastRest        = 10_000
	restPerPartition = 5
	// forgetAfter is the time after its return at which the demotions of a node no longer count.
	forgetAfter = 3_600_000
	// together is the time within which two suspicions count as simultaneous.
	together = 1000
	// stopped is the delay from which a node takes the place of a demoted one that is well at the moment.
	stopped = 1000
)

// Time is a moment in ms, on a monotonic clock and since 1970.
type Time struct{ Now, Wall int64 }

// Judge is the memory of the controller about suspicions. Each voter keeps one, because it may be the
// next controller. Any goroutine may call its methods.
//
// The time out of the ISRs follows the evidence. A short isolated delay has no effect. A long one demotes
// the node until it has caught up. Delays that repeat keep it demoted until it has been well for Period.
type Judge struct {
	mu        sync.Mutex
	began     int64           // time at which this node became the controller
	delays    delaysByNode    // the delays that suspicions have reported
	pauses    delaysByNode    // the gaps between heartbeats
	demotedAt map[int32]int64 // the last time at which a node was seen demoted
	pulses    map[int32]*pulse
	enforced  *meta.Image // the last image in which Review found nothing to enforce
}

// Reset forgets the heartbeats. It is called when the controller has changed.
func (j *Judge) Reset(now int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.began = now
	j.pulses = nil
	j.enforced = nil
}

// Note remembers a suspicion when it arrives, and reports whether Decide has to see it. A controller
// that waits for its disk thus knows all suspicions of that time before it decides on the first one.
func (j *Judge) Note(im *meta.Image, s *Suspicion, now int64) bool {
	if !s.valid() || s.Epoch < 0 || s.Epoch != EpochOf(im, s.Node) {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for node := range j.delays {
		if EpochOf(im, node) < 0 {
			delete(j.delays, node)
			delete(j.pauses, node)
			delete(j.demotedAt, node)
		}
	}
	d, demoted := j.delays.of(s.Node), im.Demotion(s.Node).Step > 0
	from := now - s.Late
	switch {
	case s.Late == 0 && !demoted:
		return false
	case s.Late == 0 || (d.series > 0 && (from <= d.to || (demoted && now-d.to < delayEndsAfter))):
		d.from = min(d.from, from)
		d.to = now
	default:
		d.add(from, now, demoted)
	}
	return true
}

// Decide returns the records for a suspicion that Note has accepted. One decision covers all partitions
// of the node. Fewer than half of the brokers are demoted at a time, or one of two.
func (j *Judge) Decide(im *meta.Image, s *Suspicion, at Time, rules *meta.Rules) ([]meta.Record, error) {
	rs, err := j.demote(im, s, at, rules)
	if err != nil || !s.Blocked || s.Epoch != EpochOf(im, s.Node) {
		return rs, err
	}
	next, err := im.Apply(rs, im.Index()+1)
	if err != nil || next.Demotion(s.Node).Step < meta.DemotedFromLeading {
		return rs, err
	}
	return append(rs, meta.ForceHandovers(next, s.Node, rules)...), nil
}

func (j *Judge) demote(im *meta.Image, s *Suspicion, at Time, rules *meta.Rules) ([]meta.Record, error) {
	d, b := im.Demotion(s.Node), im.Broker(s.Node)
	if im.Level() < meta.DemotionLevel || s.Epoch != EpochOf(im, s.Node) || (d.Step >= s.Step && d.Epoch == s.Epoch) {
		return nil, nil
	}
	if b != nil && (b.Fenced || b.ShutdownOffset > 0 || im.BrokerCount() == 1) {
		return nil, nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if s.Step == meta.DemotedFromISRs && !j.convincedLocked(im, s, at.Now) {
		return nil, nil
	}
	most := max(1, (im.BrokerCount()-1)/2)
	if j.suspectsLocked(im, at.Now) > most {
		return nil, nil // the cause is the load, or something that the nodes share
	}
	var states []meta.Demotion
	if d.Step == 0 {
		if count, best := j.demotedLocked(im); b != nil && count >= most {
			if j.wellForLocked(best.Node, at.Now) < together || s.Late < stopped {
				return nil, nil
			}
			states = append(states, ended(best, at.Wall))
		}
		d.Count = min(d.Count, 1<<20) + 1
		d.At = at.Wall
	}
	d.Step, d.Epoch = s.Step, s.Epoch
	d.Cause, d.Evidence = s.Cause, s.Evidence
	return change(im, rules, append(states, d)...)
}

// convincedLocked reports whether the delays that leaders have seen of a follower justify its demotion.
// The network may cause these. The evidence for the second step has passed its own test already.
func (j *Judge) convincedLocked(im *meta.Image, s *Suspicion, now int64) bool {
	node, long := s.Node, longDelayAt(s.RoundTrip)
	if at, known := j.demotedAt[node]; known && now-at < max(leastRest, restPerPartition*int64(im.PartitionCount())) {
		long = stopped
	}
	d := j.delays.of(node)
	return d.to-d.from >= long || j.delays.repeats(node, 2, now)
}

// isWellLocked reports whether the evidence against a demoted node has ended.
func (j *Judge) isWellLocked(node int32, now int64) bool {
	if j.delays.repeats(node, 2, now) {
		return j.wellForLocked(node, now) >= Period
	}
	return j.wellForLocked(node, now) >= delayEndsAfter
}

// suspectsLocked returns the number of serving nodes that are suspected at this time.
func (j *Judge) suspectsLocked(im *meta.Image, now int64) (count int) {
	for node, d := range j.delays {
		if b := im.Broker(node); d.series > 0 && now-d.to < together && (b == nil || !b.Fenced) {
			count++
		}
	}
	return count
}

// demotedLocked returns the number of automatically demoted brokers, and the one that has been well for
// the longest time.
func (j *Judge) demotedLocked(im *meta.Image) (count int, best meta.Demotion) {
	for _, d := range im.Demotions() {
		if b := im.Broker(d.Node); d.Step == 0 || b == nil || b.Fenced {
			continue
		}
		if count == 0 || j.delays.of(d.Node).to < j.delays.of(best.Node).to {
			best = d
		}
		count++
	}
	return count, best
}

func (j *Judge) wellForLocked(node int32, now int64) int64 {
	return now - max(j.began, j.delays.of(node).to)
}

func ended(d meta.Demotion, wall int64) meta.Demotion {
	return meta.Demotion{Node: d.Node, ByOperator: d.ByOperator, Count: d.Count, At: wall}
}

// Review returns the records that end demotions, and those that apply the others to partitions that have
// changed. The controller calls it regularly. enabled is the value of Setting.
//
// A demotion ends when the node is well again. It also ends with a restart of the node, so
// that a rolling restart does not wait for it.
func (j *Judge) Review(im *meta.Image, enabled bool, at Time, rules *meta.Rules) ([]meta.Record, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.demotedAt == nil {
		j.demotedAt = map[int32]int64{}
	}
	var states []meta.Demotion
	for _, d := range im.Demotions() {
		epoch := EpochOf(im, d.Node)
		if d.Step > 0 {
			j.demotedAt[d.Node] = at.Now
		}
		switch {
		case epoch < 0:
			states = append(states, meta.Demotion{Node: d.Node})
		case d.Step > 0 && (!enabled || d.Epoch != epoch || j.isWellLocked(d.Node, at.Now)):
			states = append(states, ended(d, at.Wall))
		case d.Step == 0 && d.Count > 0 && at.Wall-d.At >= forgetAfter:
			states = append(states, meta.Demotion{Node: d.Node, ByOperator: d.ByOperator})
		}
	}
	if len(states) == 0 && j.enforced == im {
		return nil, nil
	}
	rs, err := change(im, rules, states...)
	if len(rs) == 0 {
		j.enforced = im
	}
	return rs, err
}
