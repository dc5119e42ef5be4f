package meta

import "slices"

// When most brokers go silent at once, the cause is more likely the network of the controllers than a
// failure of each broker, and the brokers probably keep serving. Fencing them one by one would move
// all leaderships to the last one. So their sessions are extended, those that stay silent are fenced
// in one decision, and they are also unfenced in one decision.

// Times in ms.
const (
	// sharedSilenceTimeout is the session timeout of such brokers. It is Kafka's default.
	sharedSilenceTimeout = 9000
	// returnWithin is the time for which the first broker that returns waits for the others. TCP
	// repeats an attempt to connect after a second.
	returnWithin = 1500
)

// sharedSilence is the part of Sessions for the brokers that have gone silent together.
type sharedSilence struct {
	deadlines map[int32]int64 // ends of the extended sessions; a heartbeat removes the entry
	// returning has the brokers that were fenced together. The value is true once a broker has asked
	// to be unfenced, and firstReturn is the time of the first such request.
	returning   map[int32]bool
	firstReturn int64
}

// AllExpired returns the brokers that should be fenced now, with one call of Fence. Unlike
// Expired, it extends the sessions to 9 s when most brokers go silent at once.
func (s *Sessions) AllExpired(im *Image, now int64) (expired []*Broker) {
	s.excuseOwnPause(now)
	s.noteSharedSilence(im, now)
	im.EachBroker(func(b *Broker) bool {
		deadline, shared := s.shared.deadlines[b.ID]
		if !b.Fenced {
			delete(s.shared.returning, b.ID) // another controller may have unfenced it
		}
		if b.Fenced || now < deadline || !s.expire(b, now) {
			return true
		}
		expired = append(expired, b)
		if shared {
			s.shared.returning[b.ID] = false
			s.shared.firstReturn = 0
		}
		return true
	})
	return expired
}

// noteSharedSilence extends the sessions of the silent brokers if these are the majority. It looks
// before any session expires, because the last heartbeats have arrived at different times. A
// broker whose session has just expired still counts, because a fault may reach the brokers in turn.
func (s *Sessions) noteSharedSilence(im *Image, now int64) {
	var silent []int32
	var running, justFenced int
	deadline := now + sharedSilenceTimeout
	im.EachBroker(func(b *Broker) bool {
		if x := s.brokers[b.ID]; b.Fenced && x != nil && x.expired > 0 && now-x.expired < s.timeout/2 {
			justFenced++
		}
		if b.Fenced || s.ended[b.ID] {
			return true
		}
		running++
		if contact := s.lastContact(b); now-contact >= s.timeout*2/3 {
			silent = append(silent, b.ID)
			deadline = min(deadline, contact+sharedSilenceTimeout)
		}
		return true
	})
	if count := len(silent) + justFenced; count < 2 || 2*count <= running+justFenced {
		return
	}
	for _, id := range silent {
		// A longer configured session ends at the same time for all of them, too.
		deadline = max(deadline, s.lastContact(im.Broker(id))+s.timeout)
	}
	for _, id := range silent {
		if _, extended := s.shared.deadlines[id]; !extended {
			s.shared.deadlines[id] = deadline
		}
	}
}

// FenceBrokers fences several brokers in one decision, so that none of them inherits the leaderships
// of another. It skips those that are fenced or have registered again.
func FenceBrokers(im *Image, brokers []*Broker, rules *Rules) []Record {
	return fenceBrokers(im, brokers, rules, func(*change, []int32) {})
}

// Fence is FenceBrokers for a controller that knows which other brokers it has heard. After a crash
// of all nodes it keeps the members of an ISR eligible, also with min.insync.replicas=1.
func (s *Sessions) Fence(im *Image, brokers []*Broker, rules *Rules) []Record {
	return fenceBrokers(im, brokers, rules, func(c *change, ids []int32) { c.keepEligible(ids, s) })
}

func fenceBrokers(im *Image, brokers []*Broker, rules *Rules, adjust func(c *change, ids []int32)) []Record {
	var ids []int32
	var fences []Record
	for _, was := range brokers {
		if b := im.Broker(was.ID); b != nil && b.Epoch == was.Epoch && !b.Fenced {
			ids = append(ids, b.ID)
			fences = append(fences, BrokerFenceRecord{b.ID, b.Epoch, true})
		}
	}
	if len(ids) == 0 {
		return nil
	}
	fenced := func(id int32) bool { return contains(ids, id) }
	mayLead := func(id int32) bool { return !fenced(id) && im.active(id) }
	concerns := func(p *Partition) bool {
		return overlap(p.ISR, ids) || (len(p.ISR) == 0 && len(p.comparison().Suspects) > 0 && overlap(p.ELR, ids))
	}
	rs := im.sweep(rules, noLimit, concerns, func(c *change) {
		c.isr = minus(c.isr, ids...)
		c.mayLead = mayLead
		adjust(c, ids)
	})
	return append(rs, fences...)
}

// readyToReturn notes that a fenced broker is ready to lead, and returns the brokers to unfence now.
// The list is empty while the broker waits for those that were fenced with it.
func (s *Sessions) readyToReturn(im *Image, b *Broker) (ids []int32) {
	shared, now := &s.shared, s.lastContact(b)
	if _, together := shared.returning[b.ID]; !together {
		return []int32{b.ID}
	}
	shared.returning[b.ID] = true
	if shared.firstReturn == 0 {
		shared.firstReturn = now
	}
	for id, ready := range shared.returning {
		switch other := im.Broker(id); {
		case other == nil || !other.Fenced || other.ShutdownOffset > 0:
		case ready && s.live(other, now):
			ids = append(ids, id)
		case now-shared.firstReturn < returnWithin:
			return nil
		}
	}
	clear(shared.returning)
	slices.Sort(ids)
	return ids
}
