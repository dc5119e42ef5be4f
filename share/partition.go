package share

import (
	"fmt"
	"iter"
	"math"
	"sort"
	"strings"
	"unsafe"
)

// Settings are the settings of a group that a Partition uses.
type Settings struct {
	LockMs        int64 // share.record.lock.duration.ms
	DeliveryLimit int16 // share.delivery.count.limit
	MaxLocks      int64 // share.partition.max.record.locks
	Renewable     bool  // share.renew.acknowledge.enable
	DeadLetters   bool  // the group has a dead letter topic
}

// Partition is a share partition at the leader. It tracks the window of records from the first one
// that is not final to the last one that was delivered:
//
//	final | acquired | available | acknowledged | acquired | never delivered
//	      ^ start                                          ^ end
//
// A change is valid in memory at once, and nothing is rolled back. The caller passes the result of
// TakeWrite to the share coordinator. It holds each response back until the Version at the time of
// the request is durable. If a write fails for good, the caller drops the partition and loads it
// again.
//
// Unlike Kafka, a partition stores a delivery before the records are sent: an acquired record is
// written as available, with its new delivery count. So no crash makes a record exceed its limit,
// and a release needs no write. One write covers the acknowledgements and the deliveries of a
// fetch. A leader that gives the partition up takes the open deliveries back with HandOver.
//
// One goroutine at a time may call a Partition. now is in ms and does not go back.
type Partition struct {
	Settings Settings // the caller may change them between calls

	stateEpoch int32
	start, end int64
	spans      []span // the spans cover [start, end) without gaps
	changes    []span // collected for apply: ascending, without overlap, not below start
	spare      []span // memory for the next value of spans

	firstAvailable int64 // end if no record of the window is available
	deadline       int64 // time at which the first lock expires; -1: none
	counts         Counts

	version int64 // rises with each change that has to be stored
	taken   int64 // version of the last write
	durable int64 // version of the last write that has succeeded
}

// span has neighbouring records that are equal in all respects.
type span struct {
	Range
	rejected bool   // in the state Archiving: an acknowledgement was the cause, not the delivery limit
	member   string // Acquired: the holder of the lock
	until    int64  // Acquired: the end of the lock
	version  int64  // version of the partition when the stored form changed last
}

func (s span) size() int64 { return s.Last - s.First + 1 }

// Counts has the numbers of records in the window by their states.
type Counts struct{ Available, Acquired, Archiving, Complete int64 }

// maxOffset is above the offsets of every log, and so low that sums with it do not overflow.
const maxOffset = math.MaxInt64 / 2

// Load returns a partition with a stored state. If that has no start offset, the partition begins
// at reset.
func Load(stored State, reset int64, settings Settings) *Partition {
	p := &Partition{Settings: settings, stateEpoch: stored.StateEpoch, start: stored.Start}
	if p.start < 0 {
		p.start, p.version = max(reset, 0), 1
	}
	p.start = min(p.start, maxOffset)
	p.end = p.start
	for _, r := range Merge(nil, stored.Ranges, p.start) {
		if r.First > p.end {
			p.changes = append(p.changes, span{Range: Range{First: p.end, Last: r.First - 1}})
		}
		s := span{Range: r, rejected: r.State == Archiving && r.Deliveries < settings.DeliveryLimit}
		if r.State == Available || r.State == Acquired {
			s = p.released(s)
		}
		p.changes, p.end = append(p.changes, s), r.Last+1
	}
	p.apply()
	return p
}

// StateEpoch returns the state epoch with which the partition was loaded.
func (p *Partition) StateEpoch() int32 { return p.stateEpoch }

// Start returns the first offset that is not final.
func (p *Partition) Start() int64 { return p.start }

// Counts returns the numbers of records in the window.
func (p *Partition) Counts() Counts { return p.counts }

// Bytes returns the approximate memory of the window.
func (p *Partition) Bytes() int {
	return (cap(p.spans) + cap(p.changes) + cap(p.spare)) * int(unsafe.Sizeof(span{}))
}

// Next returns the offset from which the next fetch reads. ok is false while the window is full and
// none of its records is available.
func (p *Partition) Next() (offset int64, ok bool) {
	return p.firstAvailable, p.firstAvailable < p.end || p.end-p.start < p.Settings.MaxLocks
}

// Holds reports whether a member has locked a record.
func (p *Partition) Holds(member string) bool {
	for i := range p.spans {
		if s := &p.spans[i]; s.State == Acquired && s.member == member {
			return true
		}
	}
	return false
}

// Release ends all locks of a member.
func (p *Partition) Release(member string) {
	p.releaseIf(func(s *span) bool { return s.member == member })
}

// Deadline returns the time at which Expire has work, or -1.
func (p *Partition) Deadline() int64 { return p.deadline }

// Expire ends the locks whose time is over, and returns the number of their records.
func (p *Partition) Expire(now int64) int64 {
	if p.deadline < 0 || now < p.deadline {
		return 0
	}
	return p.releaseIf(func(s *span) bool { return s.until <= now })
}

func (p *Partition) releaseIf(ends func(*span) bool) (records int64) {
	for i := range p.spans {
		if s := &p.spans[i]; s.State == Acquired && ends(s) {
			p.changes = append(p.changes, p.released(*s))
			records += s.size()
		}
	}
	if records > 0 {
		p.apply()
	}
	return records
}

// released returns s without its lock. Records that have reached the delivery limit are given up.
func (p *Partition) released(s span) span {
	if s.Deliveries >= p.Settings.DeliveryLimit {
		return p.givenUp(s, false)
	}
	s.State = Available
	s.member = ""
	s.until = 0
	return s
}

// givenUp returns s as records that no member gets again.
func (p *Partition) givenUp(s span, rejected bool) span {
	if !p.Settings.DeadLetters {
		return p.turned(s, Archived)
	}
	s = p.turned(s, Archiving)
	s.rejected = rejected
	return s
}

// turned returns s in another state, marked for the next write.
func (p *Partition) turned(s span, to RecordState) span {
	s.State, s.version = to, p.taken+1
	s.member = ""
	s.until = 0
	s.rejected = false
	return s
}

// SkipTo archives the available records below offset, because the log does not have them any more.
// Members may still acknowledge the records that they hold.
func (p *Partition) SkipTo(offset int64) {
	p.skip(p.start, min(offset, maxOffset)-1)
	p.apply()
}

// skip collects the changes that archive the available records from first to last.
func (p *Partition) skip(first, last int64) {
	for s := range p.within(first, last) {
		if s.State == Available {
			p.changes = append(p.changes, p.turned(s, Archived))
		}
	}
}

// within returns the parts of the spans from first to last. The records behind the window are one
// available span.
func (p *Partition) within(first, last int64) iter.Seq[span] {
	return func(yield func(span) bool) {
		if first > last {
			return
		}
		i := sort.Search(len(p.spans), func(i int) bool { return p.spans[i].Last >= first })
		for ; i < len(p.spans) && p.spans[i].First <= last; i++ {
			s := p.spans[i]
			s.First, s.Last = max(s.First, first), min(s.Last, last)
			if !yield(s) {
				return
			}
		}
		if last >= p.end {
			yield(span{Range: Range{First: max(first, p.end), Last: last}})
		}
	}
}

// apply puts the collected changes in place of the spans that they cover, in one pass. Changes
// behind the window must follow it without a gap.
func (p *Partition) apply() {
	out, rest := p.spare[:0], p.spans
	keepBelow := func(offset int64) {
		for ; len(rest) > 0 && rest[0].First < offset; rest = rest[1:] {
			s := rest[0]
			s.Last = min(s.Last, offset-1)
			out = p.join(out, s)
			if rest[0].Last >= offset {
				return
			}
		}
	}
	for _, c := range p.changes {
		keepBelow(c.First)
		out = p.join(out, c)
		for len(rest) > 0 && rest[0].Last <= c.Last {
			rest = rest[1:]
		}
		if len(rest) > 0 {
			rest[0].First = c.Last + 1
		}
		p.end, p.version = max(p.end, c.Last+1), max(p.version, c.version)
	}
	keepBelow(p.end)
	p.spare = recycle(p.spans)
	p.spans = out
	p.changes = recycle(p.changes)
	p.summarize()
}

// recycle empties a list for its next use. It drops the memory of an unusually long one.
func recycle(list []span) []span {
	if cap(list) > 256 {
		return nil
	}
	clear(list)
	return list[:0]
}

// join appends s to the spans of the new window. Final records at its start leave the window.
func (p *Partition) join(out []span, s span) []span {
	if len(out) == 0 {
		if s.State.final() {
			p.start = s.Last + 1
			return out
		}
		return append(out, s)
	}
	last := &out[len(out)-1]
	// Dead letters wait for the write of their own version, so later ones must not delay them.
	if last.State != s.State || last.Deliveries != s.Deliveries || last.member != s.member || last.until != s.until ||
		last.rejected != s.rejected || (s.State == Archiving && last.version != s.version) {
		return append(out, s)
	}
	last.Last, last.version = s.Last, max(last.version, s.version)
	return out
}

// summarize computes the fields that are derived from the spans.
func (p *Partition) summarize() {
	p.firstAvailable = p.end
	p.deadline = -1
	p.counts = Counts{}
	for i := range p.spans {
		switch s := &p.spans[i]; s.State {
		case Available:
			p.firstAvailable = min(p.firstAvailable, s.First)
			p.counts.Available += s.size()
		case Acquired:
			if p.deadline < 0 || s.until < p.deadline {
				p.deadline = s.until
			}
			p.counts.Acquired += s.size()
		case Archiving:
			p.counts.Archiving += s.size()
		default:
			p.counts.Complete += s.size()
		}
	}
}

// Version returns the version that has to be durable before a response may report the present
// state.
func (p *Partition) Version() int64 { return p.version }

// Durable returns the version of the last write that has succeeded.
func (p *Partition) Durable() int64 { return p.durable }

// TakeWrite returns the changes since the last write. ok is false if there are none, or if the last
// write is still in progress. The caller repeats a write until it succeeds, and then calls Written.
func (p *Partition) TakeWrite() (change State, ok bool) {
	if p.version == p.taken || p.durable < p.taken {
		return State{}, false
	}
	change = p.emptyChange()
	for i := range p.spans {
		if s := p.spans[i]; s.version > p.taken {
			if s.State == Acquired {
				s.State = Available
			}
			change.Ranges = appendRange(change.Ranges, s.Range)
		}
	}
	p.taken = p.version
	return change, true
}

func (p *Partition) emptyChange() State {
	return State{StateEpoch: p.stateEpoch, Start: p.start, Complete: int32(min(p.counts.Complete, math.MaxInt32))}
}

// Written reports that the last write is durable.
func (p *Partition) Written() { p.durable = p.taken }

// DeadLetter has records that wait for their dead letters.
type DeadLetter struct {
	Range
	Rejected bool // a member has rejected the records; otherwise they have reached the delivery limit
}

// DeadLetters returns the records that are durably in the state Archiving, in ascending order.
func (p *Partition) DeadLetters() (letters []DeadLetter) {
	if p.counts.Archiving == 0 {
		return nil
	}
	for i := range p.spans {
		if s := &p.spans[i]; s.State == Archiving && s.version <= p.durable {
			letters = append(letters, DeadLetter{s.Range, s.rejected})
		}
	}
	return letters
}

// Archive ends the wait of a result of DeadLetters.
func (p *Partition) Archive(letters []DeadLetter) {
	for _, l := range letters {
		for s := range p.within(l.First, l.Last) {
			if s.State == Archiving {
				p.changes = append(p.changes, p.turned(s, Archived))
			}
		}
	}
	p.apply()
}

// String returns the window as text, such as "[5,10) 5-7 acquired x1 by a, 8-9 available x2".
func (p *Partition) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "[%d,%d)", p.start, p.end)
	for i, s := range p.spans {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, " %s", s.Range)
		if s.State == Acquired {
			fmt.Fprintf(&b, " by %s", s.member)
		}
	}
	return b.String()
}
