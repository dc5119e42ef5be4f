package shareleader

import (
	"sync/atomic"

	"github.com/millrace/millrace/share"
)

// metrics has the counters of a Leader.
type metrics struct {
	waiting                  atomic.Int64 // fetches; the others count records
	first, repeated, expired atomic.Int64
	acknowledged             [len(share.Tally{})]atomic.Int64
}

// Stats has the counters of a Leader since its start, and its present size.
type Stats struct {
	Sessions, Partitions int
	Waiting              int64 // fetches that wait for records
	Bytes                int64 // memory of the share partitions

	First, Repeated int64       // delivered records
	Expired         int64       // records whose lock has timed out
	Acknowledged    share.Tally // records by the type of the acknowledgement
}

// Stats returns the counters.
func (l *Leader) Stats() Stats {
	m := &l.metrics
	s := Stats{Waiting: m.waiting.Load(), Bytes: l.bytes.Load(), First: m.first.Load(), Repeated: m.repeated.Load(), Expired: m.expired.Load()}
	for i := range s.Acknowledged {
		s.Acknowledged[i] = m.acknowledged[i].Load()
	}
	l.mu.Lock()
	s.Sessions, s.Partitions = l.sessions.Len(), len(l.partitions)
	l.mu.Unlock()
	return s
}

func (m *metrics) countDelivery(d *share.Delivery) {
	for _, r := range d.Ranges {
		if r.Deliveries > 1 {
			m.repeated.Add(r.Last - r.First + 1)
		} else {
			m.first.Add(r.Last - r.First + 1)
		}
	}
}

func (m *metrics) countAcks(tally *share.Tally) {
	for i, n := range tally {
		if n > 0 {
			m.acknowledged[i].Add(n)
		}
	}
}
