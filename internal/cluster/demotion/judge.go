package demotion

import (
	"fmt"
	"sync"

	"github.com/millrace/millrace/meta"
)

// All times of the Judge are in ms.
const (
	// firstPeriod is the time for which a node must be well after its first demotion. Each further
	// demotion doubles it, at most maxDoublings times.
	firstPeriod  = 30_000
	maxDoublings = 5
	// forgetAfter is the time after its return at which the demotions of a node no longer count.
	forgetAfter = 3_600_000
	// together is the time within which two suspicions count as simultaneous.
	together = 1000
	// A demoted node makes room for another one when it has been well for this part of its period. If
	// the other one is late by stopped, together is enough.
	swapDivisor = 6
	stopped     = 1000
)

// Period returns the time in ms for which a node must be well before its demotion ends.
func Period(d meta.Demotion) int64 { return firstPeriod << min(max(d.Count-1, 0), maxDoublings) }

// Time is a moment in ms, on a monotonic clock and since 1970.
type Time struct{ Now, Wall int64 }

// Judge is the memory of the controller about suspicions. A new controller begins without it, so
// demotions then last longer. Any goroutine may call its methods.
type Judge struct {
	mu        sync.Mutex
	began     int64           // time at which this node became the controller
	suspected map[int32]int64 // time of the last suspicion, by node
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
	if j.suspected == nil {
		j.suspected = map[int32]int64{}
	}
	for node := range j.suspected {
		if EpochOf(im, node) < 0 {
			delete(j.suspected, node)
		}
	}
	j.suspected[s.Node] = now
	return true
}

// Decide returns the records for a suspicion that Note has accepted. One decision covers all partitions
// of the node. Fewer than half of the brokers are demoted at a time, or one of two.
func (j *Judge) Decide(im *meta.Image, s *Suspicion, at Time, rules *meta.Rules) ([]meta.Record, error) {
	d, b := im.Demotion(s.Node), im.Broker(s.Node)
	if im.Level() < meta.DemotionLevel || s.Epoch != EpochOf(im, s.Node) || (d.Step >= s.Step && d.Epoch == s.Epoch) {
		return nil, nil
	}
	if b != nil && (b.Fenced || b.ShutdownOffset > 0 || im.BrokerCount() == 1) {
		return nil, nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	most := max(1, (im.BrokerCount()-1)/2)
	if j.suspectsLocked(im, at.Now) > most {
		return nil, nil // the cause is the load, or something that the nodes share
	}
	var states []meta.Demotion
	if d.Step == 0 {
		if count, best := j.demotedLocked(im); b != nil && count >= most {
			well := j.wellForLocked(best.Node, at.Now)
			if well < Period(best)/swapDivisor && (well < together || s.Late < stopped) {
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

// suspectsLocked returns the number of serving nodes that are suspected at this time.
func (j *Judge) suspectsLocked(im *meta.Image, now int64) (count int) {
	for node, at := range j.suspected {
		if b := im.Broker(node); now-at < together && (b == nil || !b.Fenced) {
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
		if count == 0 || j.suspected[d.Node] < j.suspected[best.Node] {
			best = d
		}
		count++
	}
	return count, best
}

func (j *Judge) wellForLocked(node int32, now int64) int64 {
	return now - max(j.began, j.suspected[node])
}

func ended(d meta.Demotion, wall int64) meta.Demotion {
	return meta.Demotion{Node: d.Node, ByOperator: d.ByOperator, Count: d.Count, At: wall}
}

// Review returns the records that end demotions, and those that apply the others to partitions that have
// changed. The controller calls it regularly. enabled is the value of Setting.
//
// A demotion ends when the node has been well for its period. It also ends with a restart of the node,
// so that a rolling restart does not wait for it.
func (j *Judge) Review(im *meta.Image, enabled bool, at Time, rules *meta.Rules) ([]meta.Record, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	var states []meta.Demotion
	for _, d := range im.Demotions() {
		epoch, b := EpochOf(im, d.Node), im.Broker(d.Node)
		if d.Step > 0 && b != nil && b.Fenced && j.suspected != nil {
			j.suspected[d.Node] = at.Now - together // a node without heartbeats is not well
		}
		switch {
		case epoch < 0:
			states = append(states, meta.Demotion{Node: d.Node})
		case d.Step > 0 && (!enabled || d.Epoch != epoch || j.wellForLocked(d.Node, at.Now) >= Period(d)):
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

// A broker sends a heartbeat every 100 ms. So a pause of 200 ms leaves a gap of 200 to 300 ms.
const (
	pauseGap   = 190    // the smallest gap that counts as a pause
	regularGap = 150    // the largest gap of a broker that runs well
	pausesIn   = 60_000 // the time within which pauses add up
	maxPauses  = 3
)

// pulse has the arrivals of the heartbeats of one start of a broker.
type pulse struct {
	epoch       int64
	first, last int64
	irregular   int64   // end of the last gap above regularGap
	pauses      []int64 // ends of the recent pauses that no other broker has shared
	inherited   bool    // the broker was demoted before its first heartbeat to this controller
}

// Heartbeat notes the arrival of a heartbeat at the controller. It returns a suspicion if this broker
// alone pauses repeatedly. Its clients feel each pause, and its followers cannot tell one from silence.
//
// Three pauses count as repeated. Two do if leaders have found the node late, too.
func (j *Judge) Heartbeat(im *meta.Image, broker int32, epoch, now int64) (s Suspicion, found bool) {
	b, d := im.Broker(broker), im.Demotion(broker)
	if b == nil || b.Epoch != epoch {
		return s, false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	p := j.pulses[broker]
	if p == nil || p.epoch != epoch {
		if j.pulses == nil {
			j.pulses = map[int32]*pulse{}
		}
		j.pulses[broker] = &pulse{epoch: epoch, first: now, last: now, inherited: d.Step > 0}
		return s, false
	}
	from := p.last
	p.last = now
	if now-from > regularGap {
		p.irregular = now
	}
	// A broker sends a new controller fewer heartbeats until it knows of the election.
	if now-from < pauseGap || from-p.first < 300 || b.Fenced || !j.othersRanLocked(im, broker, from, now) {
		return s, false
	}
	for len(p.pauses) > 0 && (now-p.pauses[0] > pausesIn || len(p.pauses) == maxPauses) {
		p.pauses = p.pauses[1:]
	}
	p.pauses = append(p.pauses, now)
	needed := maxPauses
	if d.Step > 0 {
		needed--
	}
	if d.Step > 0 && p.inherited {
		needed--
	}
	evidence := fmt.Sprintf("its heartbeats stopped for %d ms while those of the other brokers arrived; pauses in the last minute: %d", now-from, len(p.pauses))
	s = Suspicion{Node: broker, Epoch: epoch, Step: meta.DemotedFromLeading, Cause: CausePause, Evidence: evidence, Late: now - from}
	return s, len(p.pauses) >= needed
}

// othersRanLocked reports whether the heartbeats of all other serving brokers were regular from a second
// before a gap until now. Demoted brokers do not count, and one other broker at least must serve.
func (j *Judge) othersRanLocked(im *meta.Image, broker int32, from, now int64) bool {
	witnesses := 0
	for id, p := range j.pulses {
		switch b := im.Broker(id); {
		case b == nil:
			delete(j.pulses, id)
		case id == broker || b.Fenced || im.Demotion(id).Step > 0:
		case now-p.last > regularGap || (p.irregular > 0 && from-p.irregular < together):
			return false
		default:
			witnesses++
		}
	}
	return witnesses > 0
}
