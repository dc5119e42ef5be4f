package sim

import "github.com/millrace/millrace/internal/cluster/staleness"

// staleAfter is the time without new metadata after which a broker is fenced, in ms.
const staleAfter = sessionTimeout / 4

// oneWay is the direction from the controllers to one broker. While it is cut, the heartbeats of the
// broker arrive, and it gets neither metadata nor responses. world.cut has the links between brokers.
type oneWay struct {
	until int64 // end of the cut, in ms
	epoch int64 // start of the broker to which the fields below belong
	watch staleness.Watch

	// These fields are for the invariant, and do not depend on the watch.
	index  int64 // image of the broker at its last heartbeat
	since  int64 // time of the first heartbeat that found this image outdated, in ms
	beats  int   // number of heartbeats that found this image outdated
	fenced bool  // one of these heartbeats has fenced the broker
}

func (l *oneWay) isCut(now int64) bool { return now < l.until }

func (q *quorum) cutOneWay(n *node) {
	w := q.w
	w.sum.Quorum.OneWay++
	q.links[n.id].until = w.now + int64(w.r.IntN(8*sessionTimeout))
	w.tell("network from the controllers to broker %d cut until %d", n.id, q.links[n.id].until)
}

// isStale passes a heartbeat to the watch of its broker.
func (q *quorum) isStale(n *node) bool {
	l := &q.links[n.id]
	if l.epoch != n.epoch {
		*l = oneWay{until: l.until, epoch: n.epoch}
	}
	if l.watch.Note(n.known.Index(), q.w.controller.newest().Index(), q.w.now, staleAfter) && l.watch.Stale() {
		q.w.sum.Quorum.Stale++
	}
	return l.watch.Stale()
}

// checkFencedOnce checks the decision on a heartbeat.
func (q *quorum) checkFencedOnce(n *node) {
	const enoughBeats = 30
	l, im := &q.links[n.id], q.w.controller.newest()
	b := im.Broker(n.id)
	if b == nil || l.index != n.known.Index() || l.index == im.Index() {
		l.index, l.fenced = n.known.Index(), false
		l.since, l.beats = q.w.now, 0
		return
	}
	l.beats++
	if !b.Fenced && l.fenced {
		q.w.fail("fenced once: broker %d is let in again with the image %d of %d", n.id, l.index, im.Index())
	} else if !b.Fenced && l.beats > enoughBeats && q.w.now-l.since > 4*staleAfter {
		q.w.fail("fenced once: broker %d serves with the image %d of %d after %d ms", n.id, l.index, im.Index(), q.w.now-l.since)
	}
	l.fenced = l.fenced || (b.Fenced && l.watch.Stale())
}
