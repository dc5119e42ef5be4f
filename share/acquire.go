package share

import "iter"

const (
	// maxWindow limits the window, which otherwise grows to the end of a batch. With it the state
	// of a partition always fits into one record of 1 MB.
	maxWindow = 32 << 10
	// maxPassedBytes limits the batches of a response in which the member gets no record. They are
	// sent when they lie between acquired ones, because a response has one piece of the log.
	maxPassedBytes = 256 << 10
)

// Batch describes a record batch of the log.
type Batch struct {
	First, Last int64
	Bytes       int
	// Hidden means that no member gets records of the batch. It is a marker of a transaction, is
	// empty after compaction, or was aborted and the group reads only committed records.
	Hidden bool
}

// Demand says which records a fetch wants.
type Demand struct {
	Member     string
	MaxRecords int64
	// Exact means that MaxRecords also holds within a batch (KIP-1206). Otherwise the member gets
	// the rest of the last batch, too.
	Exact bool
}

// Delivery is the result of Acquire.
type Delivery struct {
	Ranges  []Range // the records that the member has locked
	Records int64   // number of records in Ranges
	// From and To are the positions in the batches between which these records lie.
	From, To int
}

// Acquire locks records for a member. batches are those of the log, from the one that contains the
// offset of Next. Acquire archives the offsets that they leave out, and the records of hidden
// batches. So Next may have moved although the member gets nothing.
//
// The last attempt of a record is the only record of its delivery.
func (p *Partition) Acquire(now int64, d Demand, batches iter.Seq[Batch]) Delivery {
	a := acquisition{p: p, Demand: d, until: now + p.Settings.LockMs}
	a.run(batches)
	return a.Delivery
}

// AcquireMore is Acquire for a response that has records of other partitions. It delivers no last
// attempt. withheld reports that the member got nothing because such an attempt is next.
func (p *Partition) AcquireMore(now int64, d Demand, batches iter.Seq[Batch]) (got Delivery, withheld bool) {
	a := acquisition{p: p, Demand: d, until: now + p.Settings.LockMs, besideOthers: true}
	a.run(batches)
	return a.Delivery, a.withheld
}

// IsLastAttempt reports whether a release archives the record of a delivery. The response must have
// no other record then, because a member may release all records of a response for a bad one.
func (p *Partition) IsLastAttempt(d *Delivery) bool {
	return len(d.Ranges) > 0 && d.Ranges[0].Deliveries >= p.Settings.DeliveryLimit
}

func (a *acquisition) run(batches iter.Seq[Batch]) {
	p := a.p
	next := p.firstAvailable
	bytes := 0
	passed := 0
	for b := range batches {
		if b.Last >= maxOffset {
			break
		}
		p.skip(next, b.First-1)
		first, before := max(next, b.First), a.Records
		if b.Hidden {
			p.skip(first, b.Last)
		} else {
			a.takeFrom(first, b.Last)
		}
		next, bytes = max(next, b.Last+1), bytes+b.Bytes
		if a.Records > before {
			a.To = bytes
			if before == 0 {
				a.From = bytes - b.Bytes
			}
		} else {
			passed += b.Bytes
		}
		if a.full || a.Records >= a.MaxRecords || passed > maxPassedBytes {
			break
		}
	}
	if len(p.changes) > 0 {
		p.apply()
	}
}

// acquisition is the state of one call of Acquire.
type acquisition struct {
	Demand
	Delivery
	p     *Partition
	until int64
	// suspect is the delivery count of the records that are delivered apart from others, or 0.
	suspect int16
	full    bool // no later record may be added
	// besideOthers means that the response has records of other partitions, and withheld that a last
	// attempt was left out for that reason.
	besideOthers, withheld bool
}

// takeFrom locks the available records of a batch, from first to last.
func (a *acquisition) takeFrom(first, last int64) {
	p := a.p
	for s := range p.within(first, last) {
		if s.State != Available {
			continue
		}
		if s.Deliveries >= p.Settings.DeliveryLimit { // the limit was lowered
			p.changes = append(p.changes, p.givenUp(s, false))
			continue
		}
		n := a.allowance(s)
		a.full = n < s.size()
		if n <= 0 {
			return
		}
		s = p.turned(s, Acquired)
		s.Last = s.First + n - 1
		s.Deliveries = s.Deliveries + 1
		s.member = a.Member
		s.until = a.until
		p.changes = append(p.changes, s)
		a.Ranges, a.Records = appendRange(a.Ranges, s.Range), a.Records+n
		if a.full {
			return
		}
	}
}

// allowance returns how many records of an available span the member may get.
func (a *acquisition) allowance(s span) int64 {
	p, n := a.p, s.size()
	switch {
	case a.suspect > 0 && s.Deliveries != a.suspect:
		return 0
	case a.suspect == 0 && s.Deliveries >= p.firstSuspectCount():
		if a.Records > 0 {
			return 0
		}
		if a.withheld = a.besideOthers && s.Deliveries >= p.Settings.DeliveryLimit-1; a.withheld {
			return 0
		}
		a.suspect = s.Deliveries
		a.Exact = true
		a.MaxRecords = min(a.MaxRecords, p.suspectsAtOnce(s))
	}
	if s.First >= p.end { // the window grows
		room := p.start + p.Settings.MaxLocks - s.First
		if !a.Exact && room > 0 {
			room = p.start + maxWindow - s.First
		}
		n = min(n, room)
	}
	if a.Exact {
		n = min(n, a.MaxRecords-a.Records)
	}
	return n
}

// firstSuspectCount returns the delivery count from which records are delivered apart from others.
// With a limit of 2 the second attempt is the last one.
func (p *Partition) firstSuspectCount() int16 { return max(1, (p.Settings.DeliveryLimit+1)/2) }

// suspectsAtOnce returns the size of a delivery that begins with records which have used half of
// their attempts. Each further attempt halves it, and the last attempt has one record. So a record
// that makes its consumer fail does not take its neighbours to the archive.
func (p *Partition) suspectsAtOnce(s span) int64 {
	limit := p.Settings.DeliveryLimit
	if s.Deliveries >= limit-1 {
		return 1
	}
	for whole := range p.within(s.First, p.end-1) {
		s = whole // s may have ended with its batch
		break
	}
	return max(s.size()>>(s.Deliveries-p.firstSuspectCount()+1), 1)
}
