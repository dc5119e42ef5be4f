package share

import "github.com/millrace/millrace/wire"

// The types of an acknowledgement, with Kafka's numbers.
const (
	AckGap     int8 = iota // the log has no record at this offset
	AckAccept              // the record was processed
	AckRelease             // the record should be delivered again
	AckReject              // the record cannot be processed
	AckRenew               // the member needs more time (KIP-1222)
)

// Ack acknowledges the records from First to Last.
type Ack struct {
	First, Last int64
	Types       []int8 // one for all records, or one for each
}

// ValidAcks reports whether the acknowledgements for one partition are well formed. renew says
// whether the request may renew locks.
func ValidAcks(acks []Ack, renew bool) bool {
	last := int64(-1)
	for _, a := range acks {
		if a.First <= last || a.First > a.Last || len(a.Types) == 0 || (len(a.Types) > 1 && a.Last-a.First != int64(len(a.Types)-1)) {
			return false
		}
		for _, t := range a.Types {
			if t < AckGap || t > AckRenew || (t == AckRenew && !renew) {
				return false
			}
		}
		last = a.Last
	}
	return true
}

// Tally has the numbers of acknowledged records by the type of the acknowledgement.
type Tally [AckRenew + 1]int64

// The messages are Kafka's.
var (
	// ErrNotDelivered means that the partition has no record in its window.
	ErrNotDelivered error = &Error{wire.InvalidRecordState, "Batch record not found. The request batch offsets are not found in the cache."}

	errFirstBehind = &Error{wire.InvalidRequest, "Batch record not found. The first offset in request is past acquired records."}
	errLastBehind  = &Error{wire.InvalidRequest, "Batch record not found. The last offset in request is past acquired records."}
	errNotAcquired = &Error{wire.InvalidRecordState, "The batch cannot be acknowledged. The batch is not in the acquired state."}
	errNotOwner    = &Error{wire.InvalidRecordState, "Member is not the owner of batch record"}
	errNoRenewal   = &Error{wire.InvalidRecordState, "Renewing acquisition locks is not enabled for the group."}
)

// Acknowledge applies the acknowledgements of a member, which must have passed ValidAcks. It
// ignores records below the start. After an error, which is an *Error, nothing has changed.
func (p *Partition) Acknowledge(now int64, member string, acks []Ack) (tally Tally, err error) {
	for _, a := range acks {
		if err := p.collectAck(now, member, a, &tally); err != nil {
			p.changes = recycle(p.changes)
			return Tally{}, err
		}
	}
	p.apply()
	return tally, nil
}

// collectAck collects the changes of one acknowledgement.
func (p *Partition) collectAck(now int64, member string, a Ack, tally *Tally) error {
	switch {
	case a.Last < p.start:
		return nil
	case p.start == p.end:
		return ErrNotDelivered
	case a.First >= p.end:
		return errFirstBehind
	case a.Last >= p.end:
		return errLastBehind
	}
	for s := range p.within(a.First, a.Last) {
		if s.State != Acquired {
			return errNotAcquired
		} else if s.member != member {
			return errNotOwner
		}
		for s.size() > 0 {
			run, kind := s, a.Types[0]
			if len(a.Types) > 1 {
				kind, run.Last = a.Types[s.First-a.First], s.First
				for run.Last < s.Last && a.Types[run.Last+1-a.First] == kind {
					run.Last++
				}
			}
			if kind == AckRenew && !p.Settings.Renewable {
				return errNoRenewal
			}
			p.changes = append(p.changes, p.acknowledged(now, run, kind))
			tally[kind] += run.size()
			s.First = run.Last + 1
		}
	}
	return nil
}

// acknowledged returns the acquired span s after an acknowledgement.
func (p *Partition) acknowledged(now int64, s span, kind int8) span {
	switch kind {
	case AckAccept:
		return p.turned(s, Acknowledged)
	case AckRelease:
		return p.released(s)
	case AckReject:
		return p.givenUp(s, true)
	case AckRenew:
		s.until = now + p.Settings.LockMs
		return s
	}
	return p.turned(s, Archived)
}
