package demotion

import (
	"fmt"

	"github.com/millrace/millrace/meta"
)

// A broker sends a heartbeat every 100 ms. So a pause of 200 ms leaves a gap of 200 to 300 ms.
const (
	pauseGap   = 190 // the smallest gap that counts as a pause
	regularGap = 150 // the largest gap of a broker that runs well
	manyPauses = 3
)

// pulse has the arrivals of the heartbeats of one start of a broker.
type pulse struct {
	epoch       int64
	first, last int64
	sentAt      int64 // meta.Heartbeat.SentAt of the last one
	irregular   int64 // end of the last gap above regularGap
	inherited   bool  // the broker was demoted before its first heartbeat to this controller
}

// Heartbeat notes the arrival of a heartbeat at the controller. It returns a suspicion if this broker
// alone pauses repeatedly. Its clients feel each pause, and its followers cannot tell one from silence.
//
// Three pauses within seconds of each other count as repeated. Two do if the node is demoted already.
func (j *Judge) Heartbeat(im *meta.Image, h *meta.Heartbeat, now int64) (s Suspicion, found bool) {
	broker, epoch := h.Broker, h.Epoch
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
		j.pulses[broker] = &pulse{epoch: epoch, first: now, last: now, sentAt: h.SentAt, inherited: d.Step > 0}
		return s, false
	}
	from := p.last
	p.last = now
	p.inherited = p.inherited && d.Step > 0
	if now-from > regularGap {
		p.irregular = now
	}
	sentInTime := h.SentAt != 0 && h.SentAt-p.sentAt <= regularGap
	p.sentAt = h.SentAt
	if sentInTime {
		return s, false // a gap was the network's, as for a retransmission
	}
	// A broker sends a new controller fewer heartbeats until it knows of the election.
	if now-from < pauseGap || from-p.first < 300 || b.Fenced || !j.othersRanLocked(im, broker, from, now) {
		return s, false
	}
	pauses := j.pauses.of(broker)
	pauses.add(from, now, false)
	needed := manyPauses
	if d.Step > 0 {
		needed--
	}
	if d.Step > 0 && p.inherited {
		needed--
	}
	evidence := fmt.Sprintf("its heartbeats stopped for %d ms while those of the other brokers arrived; pauses in a row: %d", now-from, pauses.series)
	s = Suspicion{Node: broker, Epoch: epoch, Step: meta.DemotedFromLeading, Cause: CausePause, Evidence: evidence, Late: now - from}
	return s, j.pauses.repeats(broker, needed, now)
}

// IsSilent reports whether the heartbeats of a broker have stopped. The leaders report no delay of
// a broker that is fenced or has nothing to copy, so its demotion may end although it is not well.
func (j *Judge) IsSilent(broker int32, now int64) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	last := j.began
	if p := j.pulses[broker]; p != nil {
		last = p.last
	}
	return now-last >= delayEndsAfter/2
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
