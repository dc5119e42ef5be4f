// Package readrange decides which offsets a consumer reads in each partition.
//
// The first offset and the end of each partition are resolved once, from one query, when the Table
// is created. The fetches, the offset commits and the decision to stop all follow from that range,
// so they agree even while the topic grows or the group rebalances. A range moves only if the group
// has a committed offset, or if the log has lost the offset at which the consumer would continue.
package readrange

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
)

// Partition is a partition of a topic.
type Partition struct {
	Topic  string
	Number int32
}

func (p Partition) String() string { return fmt.Sprintf("%s partition %d", p.Topic, p.Number) }

// Range has the offsets of a partition that have not been read yet. End is exclusive.
type Range struct{ Next, End int64 }

// Unknown stands for an offset that could not be resolved, because the partition had no leader. The
// client then resolves the position when there is one.
const Unknown = -1

// state says whether this consumer reads a partition.
type state uint8

const (
	foreign  state = iota // another member reads it, or the user has not chosen it
	assigned              // the committed offset has not arrived yet
	reading
)

// entry is the state of one partition.
type entry struct {
	Range
	first  int64 // the offset of the user's position; it may be outside of the log
	state  state
	passed bool  // this consumer has once reached the end
	err    error // the reason why the range cannot be read
}

// Table has the range of each partition. The callbacks of a group use it concurrently with the
// consumer.
type Table struct {
	cl    *client.Cluster
	from  client.Position
	toEnd bool

	mu          sync.Mutex
	entries     map[Partition]*entry
	settled     bool // there is an assignment, and no rebalance has begun since
	unread      []error
	uncommitted client.Partitions[kgo.EpochOffset]
}

// Resolve returns the ranges of all partitions of the topics. They begin at from. With toEnd they
// stop at the current end of each partition, and otherwise never.
func Resolve(ctx context.Context, cl *client.Cluster, topics []string, from client.Position, toEnd bool) (*Table, error) {
	all, err := cl.Bounds(ctx, topics...)
	if err == nil && awaitFailover(ctx, cl, topics, all) {
		all, err = cl.Bounds(ctx, topics...)
	}
	if err != nil {
		return nil, err
	}
	firsts, err := cl.Resolve(ctx, from, all)
	if err != nil {
		return nil, err
	}
	t := &Table{cl: cl, from: from, toEnd: toEnd, entries: map[Partition]*entry{}, uncommitted: client.Partitions[kgo.EpochOffset]{}}
	for topic, ofTopic := range all {
		for number, b := range ofTopic {
			e := t.entryLocked(Partition{topic, number})
			e.first = firsts[topic][number]
			switch {
			case b.Err != nil && toEnd:
				e.err = b.Err
			case b.Err != nil:
				e.first = Unknown
			case toEnd:
				e.End = b.End
			}
			if b.Err == nil && !from.IsOffset() {
				e.first, _ = b.Clamp(e.first)
			}
		}
	}
	return t, nil
}

// awaitFailover reports whether a leader that has not responded is replaced soon. The cluster needs
// a moment to notice its failure, and another one for the election.
func awaitFailover(ctx context.Context, cl *client.Cluster, topics []string, all client.Partitions[client.Bounds]) bool {
	silent := map[Partition]int32{}
	for topic, ofTopic := range all {
		for number, b := range ofTopic {
			if failure, ok := errors.AsType[*client.SilentLeaderError](b.Err); ok {
				silent[Partition{topic, number}] = failure.Leader
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, min(2*client.ElectionTime, cl.Timeout))
	defer cancel()
	for len(silent) > 0 && clock.Sleep(ctx, 100*time.Millisecond) == nil {
		details, err := cl.ListTopicsWithInternal(ctx, topics...)
		if err != nil {
			continue
		}
		for p, leader := range silent {
			if d := details[p.Topic].Partitions[p.Number]; len(d.Replicas) < 2 {
				delete(silent, p)
			} else if d.Leader >= 0 && d.Leader != leader {
				return true
			}
		}
	}
	return false
}

// entryLocked returns the entry of a partition. All records of a partition that was added later are
// new, so it is read from its start, and none of them is before the current end.
func (t *Table) entryLocked(p Partition) *entry {
	if t.entries[p] == nil {
		t.entries[p] = &entry{}
		if !t.toEnd {
			t.entries[p].End = math.MaxInt64
		}
	}
	return t.entries[p]
}

// Claim begins to read partitions without a group, and returns the offsets to fetch. It skips the
// partitions that were claimed before. An offset that is not in the log is an *OutOfRangeError.
func (t *Table) Claim(ctx context.Context, partitions []Partition) (client.Partitions[kgo.Offset], error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var logs client.Partitions[client.Bounds]
	if t.from.IsOffset() && !t.settled {
		var err error
		if logs, err = t.logs(ctx, partitions...); err != nil {
			return nil, err
		}
	}
	t.settled = true
	offsets := client.Partitions[kgo.Offset]{}
	for _, p := range partitions {
		e := t.entryLocked(p)
		if e.state == reading {
			continue
		}
		// Up to the current end, a partition that is shorter than the offset has nothing to read.
		if log, ok := logs[p.Topic][p.Number]; ok && log.Err == nil && e.first != Unknown && e.err == nil {
			if e.first < log.Start || (e.first > log.End && !t.toEnd) {
				return nil, &OutOfRangeError{p, e.first, log}
			}
		}
		t.beginLocked(p, kgo.EpochOffset{Epoch: -1, Offset: e.first}, offsets)
	}
	return offsets, nil
}

// beginLocked begins to read a partition, and adds it to offsets unless its range is empty.
func (t *Table) beginLocked(p Partition, at kgo.EpochOffset, offsets client.Partitions[kgo.Offset]) {
	e := t.entries[p]
	e.state = reading
	e.moveTo(at.Offset)
	switch {
	case e.err != nil:
		t.unread = append(t.unread, fmt.Errorf("%s was not read: %w", p, e.err))
	case at.Offset == Unknown:
		offsets.Set(p.Topic, p.Number, t.from.Offset())
	case e.open():
		offsets.Set(p.Topic, p.Number, kgo.NewOffset().At(at.Offset).WithEpoch(at.Epoch))
	}
}

func (e *entry) moveTo(next int64) {
	e.Next = next
	e.passed = e.passed || next >= e.End
}

// open reports whether this consumer waits for records of the partition.
func (e *entry) open() bool { return e != nil && e.state == reading && e.err == nil && e.Next < e.End }

// Take calls use if a record is in the range of its partition, and then moves the range behind it.
// last is true if the record has completed the range.
func (t *Table) Take(r *kgo.Record, use func() error) (last bool, err error) {
	p := Partition{r.Topic, r.Partition}
	rest, open := t.Rest(p)
	if !open {
		return false, nil
	}
	if r.Offset >= rest.End { // compaction has removed the last records before the end
		t.SkipRest(p)
		return true, nil
	}
	if err := use(); err != nil { // it may block, so the lock is not held
		return false, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries[p].moveTo(r.Offset + 1)
	t.uncommitted.Set(p.Topic, p.Number, kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1})
	return r.Offset+1 == rest.End, nil
}

// Rest returns the range of a partition. open is false if this consumer does not wait for its records.
func (t *Table) Rest(p Partition) (rest Range, open bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[p]; e.open() {
		return e.Range, true
	}
	return Range{}, false
}

// Open returns the ranges for whose records this consumer waits.
func (t *Table) Open() map[Partition]Range {
	t.mu.Lock()
	defer t.mu.Unlock()
	open := map[Partition]Range{}
	for p, e := range t.entries {
		if e.open() {
			open[p] = e.Range
		}
	}
	return open
}

// SkipRest completes a range that has no further records.
func (t *Table) SkipRest(p Partition) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[p]; e.open() {
		e.moveTo(e.End)
	}
}

// GiveUp stops waiting for the rest of a range. Unread returns the reason.
func (t *Table) GiveUp(p Partition, why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[p]; e.open() {
		e.err = why
		t.unread = append(t.unread, fmt.Errorf("%s was not read from offset %d on: %w", p, e.Next, why))
	}
}

// Unread returns an error for each range of this consumer that could not be read.
func (t *Table) Unread() []error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.unread
}

// Done reports whether this consumer has nothing more to wait for. That is never true during a
// rebalance, in which a member has no partitions only for the moment.
func (t *Table) Done() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.toEnd || !t.settled {
		return false
	}
	for _, e := range t.entries {
		if e.state == assigned || e.open() {
			return false
		}
	}
	return true
}
