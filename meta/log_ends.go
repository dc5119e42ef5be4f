package meta

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/wire"
)

// MaxReportedEpochs limits LogEnd.Epochs, which show whether a log continues a shorter one.
const MaxReportedEpochs = 16

// LogEnd is the report of a replica for a Comparison.
type LogEnd struct {
	Replica
	// Unreadable is true for a log that cannot be opened. Only CommittedTo and LastKnownEnd describe it.
	Unreadable    bool  `json:",omitempty"`
	Start         int64 `json:",omitempty"`
	HighWatermark int64 `json:",omitempty"`
	// StoredTo is the end of the records that the replica would acknowledge. It is -1 for a damaged log.
	StoredTo int64 `json:",omitempty"`
	// Epochs has the last leader epoch with records, and then some earlier ones below
	// Comparison.UncountedFrom, newest first. An empty log has none.
	Epochs []EpochEnd `json:",omitempty"`
	// LostEnd is true if the replica knows that it may lack records which it has acknowledged.
	LostEnd bool `json:",omitempty"`
	// CommittedTo is the last high watermark that a log stored before it became unreadable or lost its end.
	// A log that a recovery has found shorter than its stored high watermark reports that, too.
	CommittedTo int64 `json:",omitempty"`
	// LastKnownEnd is the end that an unreadable log has had. It is -1 if its disk has failed, because the
	// files may then be whole.
	LastKnownEnd int64 `json:",omitempty"`
	// DamagedTo is the end of the last range of offsets that is known to be damaged, or 0.
	DamagedTo int64 `json:",omitempty"`
	// Unverified is the number of offsets at the end of the log that belong to the last batch and to a
	// gap before it, if that gap may be a corrupt base offset.
	Unverified int64 `json:",omitempty"`
	// Restarted is true if the replica has not been in the ISR since its broker started.
	Restarted bool `json:",omitempty"`
}

// EpochEnd is a leader epoch with the offset after its last record in a log.
type EpochEnd struct {
	Epoch int32
	End   int64
}

// LogEnds keeps the reports of replicas until the controller can compare them. None of this is in the
// metadata log, so brokers repeat their reports. LogEnds is not safe for concurrent use. All times are
// in milliseconds.
type LogEnds struct {
	patience int64
	reports  map[reportKey]*report
	sweptAt  int64
	waits    []ElectionWait
}

// These are the waits for a witness that does not report, in multiples of the patience.
const (
	leadWait     = 1  // before a lone witness leads
	commitWait   = 2  // after that, before new records can take the offsets of the absent witness
	longWait     = 4  // leadWait for a witness that is starting, or commitWait beside a Substitute
	recoveryWait = 24 // commitWait for a witness that is starting, and the longest wait of an unclean election
	// forgetAfter is the age at which a report that is not repeated is dropped.
	forgetAfter = 12
)

type reportKey struct {
	topic     wire.UUID
	partition int32
	broker    int32
}

type report struct {
	LogEnd
	brokerEpoch int64
	first, last int64 // times at which the report came in this leader epoch and broker epoch
}

// NewLogEnds returns LogEnds without reports. A lone witness leads after patience.
func NewLogEnds(patience int64) *LogEnds {
	return &LogEnds{patience: patience, reports: map[reportKey]*report{}}
}

// Decide stores the reports of a broker, and decides the comparisons that they complete. A report for
// an earlier leader epoch is ignored. The log of a replica does not change in an epoch without a
// leader, and neither does that of a pending replica.
func (e *LogEnds) Decide(im *Image, broker int32, brokerEpoch int64, ends []LogEnd, now int64, rules *Rules) (rs []Record, err error) {
	e.waits = nil
	if b := im.Broker(broker); b == nil || b.Epoch != brokerEpoch {
		return nil, wire.StaleBrokerEpoch
	}
	if age := forgetAfter * e.patience; now-e.sweptAt > age {
		e.sweptAt = now
		maps.DeleteFunc(e.reports, func(_ reportKey, r *report) bool { return now-r.last > age })
	}
	topics := rules.topics(im)
	seen := make(map[reportKey]bool, len(ends))
	for _, end := range ends {
		key := reportKey{end.TopicID, end.Partition, broker}
		t := im.TopicByID(end.TopicID)
		if t == nil || t.Partition(end.Partition) == nil || seen[key] {
			continue
		}
		p := t.Partition(end.Partition)
		if p.LeaderEpoch != end.LeaderEpoch || !contains(p.Replicas, broker) || !im.AwaitsLogEnd(p, broker) {
			continue
		}
		seen[key] = true
		fresh := &report{LogEnd: end, brokerEpoch: brokerEpoch, first: now, last: now}
		if old := e.reports[key]; old != nil && old.brokerEpoch == brokerEpoch && old.LeaderEpoch == end.LeaderEpoch {
			fresh.first = old.first
		}
		e.reports[key] = fresh
		c := newChange(im, t, end.Partition, topics(t))
		c.useReports(rules)
		if !e.compare(c, e.ballot(c, now)) {
			continue
		}
		if r, ok := c.record(); ok {
			rs = append(rs, r)
		}
		for _, id := range p.Replicas {
			if p.Leader == NoLeader || !contains(c.comparison.Pending, id) {
				delete(e.reports, reportKey{end.TopicID, end.Partition, id})
			}
		}
	}
	return rs, nil
}

// ballot returns the input of a comparison. Only reports of the present epochs count, from replicas
// that may lead.
func (e *LogEnds) ballot(c *change, now int64) *ballot {
	p, x := c.was, c.comparison
	b := &ballot{Partition: p, state: x, copy: c.topic.Copy, level: c.im.Level(), unclean: c.uncleanCause(NoLeader)}
	for _, id := range p.Replicas {
		r := e.reports[reportKey{c.topic.ID, c.number, id}]
		if r == nil || r.LeaderEpoch != p.LeaderEpoch || !c.canLead(id) || c.im.Broker(id).Epoch != r.brokerEpoch {
			b.silent = append(b.silent, id)
			continue
		}
		log := &candidate{LogEnd: r.LogEnd, id: id, waited: (now - r.first) / e.patience,
			eligible: contains(p.ISR, id) || contains(p.ELR, id), short: (r.LostEnd || r.Unreadable) && b.level >= bestCopyLevel,
			intact: contains(x.Intact, id), pending: contains(x.Pending, id),
			full: c.full.holds(p, id), demoted: c.im.demoted(id)}
		log.unrestarted = contains(x.Unrestarted, id)
		log.suspect = contains(x.Suspects, id) && !log.unrestarted
		log.counted = log.endBefore(x.UncountedFrom)
		b.logs = append(b.logs, log)
	}
	b.starting = pick(b.silent, c.canLead)
	b.writtenOff = !p.AllowsLate && len(x.Suspects) == 0 && !slices.ContainsFunc(b.silent, func(id int32) bool { return c.im.Broker(id) != nil })
	return b
}

// compare puts the result of a ballot into the change. It returns false if nothing changes yet.
func (e *LogEnds) compare(c *change, b *ballot) bool {
	if b.Leader != NoLeader {
		var isDeposed bool
		if c.comparison, isDeposed = b.review(); isDeposed {
			c.isr = nil
		}
		return isDeposed || !c.comparison.equal(b.state)
	}
	v := b.decide()
	switch {
	case v.leader == nil:
		if v.reason == WitnessMayBeLate && c.minISR() == 1 { // these suspects were never late: see unheard.go
			v.reason = NoEligibleReplica
		}
		e.waits = append(e.waits, ElectionWait{c.topic.ID, c.number, v.reason, v.awaited, v.isLimited})
	case v.unclean:
		c.uncleanWinner = v.leader
	default:
		c.isr = []int32{v.leader.id}
		c.comparison, c.lost = b.stateAfter(v.leader)
	}
	return v.leader != nil
}

// ElectionWait says why a partition has no leader yet.
type ElectionWait struct {
	TopicID   wire.UUID
	Partition int32
	Reason    ElectionReason
	Awaited   []int32
	IsLimited bool `json:",omitempty"` // the wait ends by itself
}

// Waits returns the partitions that the last call of Decide has left without a leader.
func (e *LogEnds) Waits() []ElectionWait { return e.waits }
