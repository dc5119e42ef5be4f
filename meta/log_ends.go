package meta

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/wire"
)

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
	// A suspect also reports one that was ahead of its flush.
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
}

// These are the waits for a witness that does not report, in multiples of the patience.
const (
	// leadWait passes before a lone witness leads.
	leadWait = 1
	// commitWait passes after that before other replicas follow it. New records are committed from
	// then on, and the absent witness can no longer restore its own at these offsets.
	commitWait = 2
	// longWait replaces leadWait for a witness that runs and may be recovering its log. It replaces
	// commitWait if the log of the lone witness has turned out to be short.
	longWait = 4
	// recoveryWait replaces commitWait while the second witness runs. An unclean election waits as long
	// for a replica that runs.
	recoveryWait = 24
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
	broker      int32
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
		e.store(key, &report{LogEnd: end, broker: broker, brokerEpoch: brokerEpoch, first: now, last: now})
		c := newChange(im, t, end.Partition, topics(t))
		c.useReports(rules)
		x := &contest{change: c, reports: e.validReports(c), now: now, patience: e.patience}
		if !x.decide() {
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

func (e *LogEnds) store(key reportKey, r *report) {
	if old := e.reports[key]; old != nil && old.brokerEpoch == r.brokerEpoch && old.LeaderEpoch == r.LeaderEpoch {
		r.first = old.first
	}
	e.reports[key] = r
}

// validReports returns the reports of the present epochs from replicas that may lead, in the order of
// the replicas.
func (e *LogEnds) validReports(c *change) (list []*report) {
	for _, id := range c.replicas {
		r := e.reports[reportKey{c.topic.ID, c.number, id}]
		if r != nil && r.LeaderEpoch == c.was.LeaderEpoch && c.canLead(id) && c.im.Broker(id).Epoch == r.brokerEpoch {
			list = append(list, r)
		}
	}
	return list
}

// end returns the last epoch of the log with its end.
func (r *report) end() EpochEnd { return r.endBefore(0) }

// endBefore returns the last epoch below limit with its end. The epoch is -1 if the log has no such
// record. The limit 0 stands for none.
func (r *report) endBefore(limit int32) EpochEnd {
	for _, e := range r.Epochs {
		if limit == 0 || e.Epoch < limit {
			return e
		}
	}
	return EpochEnd{-1, r.Start}
}

// verified limits an end of this log to the offsets that do not depend on an unverified gap.
func (r *report) verified(end EpochEnd) EpochEnd {
	end.End = min(end.End, r.end().End-r.Unverified)
	return end
}

// reachesGapOf reports whether another log ends with an unverified gap, and this log reaches that gap
// without having the same doubt.
func (r *report) reachesGapOf(other *report) bool {
	own, gap := r.verified(r.end()).End, other.verified(other.end()).End
	return other.Unverified > 0 && (own > gap || (own == gap && r.Unverified == 0))
}

// has reports whether the log has or has deleted all records of another log that ends there.
func (r *report) has(end EpochEnd) bool {
	return end.End <= r.Start || slices.ContainsFunc(r.Epochs, func(e EpochEnd) bool {
		return (e.Epoch == end.Epoch || end.Epoch < 0) && e.End >= end.End
	})
}

// compareEnds orders logs by their last epoch, and then by their length. An empty log has no epoch.
// It competes with its offset, because retention may have emptied it.
func compareEnds(a, b EpochEnd) int {
	if a.Epoch < 0 || b.Epoch < 0 || a.Epoch == b.Epoch {
		return cmp.Compare(a.End, b.End)
	}
	return cmp.Compare(a.Epoch, b.Epoch)
}
