package main

import (
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/metric"
)

// origin identifies a transaction. It is the value of all its records.
type origin struct {
	writer uint16
	life   uint32 // a writer begins a new life in a new process, and after an error
	number uint32 // number of the transaction in this life
	// partitions has a bit for each partition with a record of the transaction.
	partitions uint8
	commit     bool // the writer will commit the transaction, unless it fails
}

const (
	originSize = 12
	maxNumber  = 1 << 24 // limit of origin.number
)

func (o origin) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint16(b, o.writer)
	b = binary.BigEndian.AppendUint32(b, o.life)
	b = binary.BigEndian.AppendUint32(b, o.number)
	b = append(b, o.partitions, 0)
	if o.commit {
		b[len(b)-1] = 1
	}
	return b
}

func readOrigin(b []byte) (o origin, ok bool) {
	if len(b) != originSize {
		return o, false
	}
	o = origin{binary.BigEndian.Uint16(b), binary.BigEndian.Uint32(b[2:]), binary.BigEndian.Uint32(b[6:]), b[10], b[11] == 1}
	return o, o.number < maxNumber && b[11] <= 1
}

func (o origin) String() string { return fmt.Sprintf("%d/%d/%d", o.writer, o.life, o.number) }

// report is what a writer says about a transaction after its end.
type report struct {
	origin
	committed bool // false means aborted
	took      time.Duration
}

func (r report) String() string {
	return fmt.Sprintf("%d %d %d %d %t %t %d", r.writer, r.life, r.number, r.partitions, r.commit, r.committed, r.took.Microseconds())
}

func readReport(line string) (r report, err error) {
	if _, err := fmt.Sscan(line, &r.writer, &r.life, &r.number, &r.partitions, &r.commit, &r.committed, &r.took); err != nil {
		return r, fmt.Errorf("%q is not the report of a transaction: %w", line, err)
	}
	r.took *= time.Microsecond
	return r, nil
}

// outcome is all that the tally keeps of a transaction. The masks have a bit for each partition.
type outcome struct {
	want, read, copied uint8
	result             result // unknown without a report
}

// life identifies a life of a writer.
type life struct {
	writer uint16
	life   uint32
}

// lane is one partition of the original or of the copy, as far as one writer fills it.
type lane struct {
	copied    bool
	partition int32
	writer    uint16
}

// tally collects the reports of writers and what readers of committed records get. A few bytes for
// each transaction suffice, because the order of the records in each partition is checked at once.
// It reports these anomalies:
//
//	lost        a committed transaction has no records
//	torn        a transaction has records in some of its partitions only
//	aborted     a record of an aborted transaction was read
//	duplicated  a record was read twice
//	reordered   a record of a writer comes after a later one
//	invented    no writer has sent this record
//	copied      the copy of a transaction has other partitions
type tally struct {
	times metric.Histogram // durations of committed transactions

	mu     sync.Mutex // guards the fields below
	v      verdict
	lives  map[life][]outcome // outcomes of each life, by the number of the transaction
	last   map[lane]uint64    // life and number of the last record
	seen   []time.Time        // time of each writer's last report
	counts map[result]int64
	commit time.Time     // time of the last commit
	gap    time.Duration // longest time between two commits
}

func newTally(writers int) *tally {
	return &tally{v: verdict{times: map[string]int{}}, lives: map[life][]outcome{}, last: map[lane]uint64{},
		seen: make([]time.Time, writers), counts: map[result]int64{}}
}

// of returns the outcome of a transaction, which changes until the next call.
func (t *tally) of(o origin) *outcome {
	l := life{o.writer, o.life}
	all := t.lives[l]
	if missing := int(o.number) + 1 - len(all); missing > 0 {
		all = append(all, make([]outcome, missing)...)
		t.lives[l] = all
	}
	return &all[o.number]
}

// tell adds the report of a writer. For a commit it returns the time since the last one.
func (t *tally) tell(r report, now time.Time) (gap time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := t.of(r.origin)
	x.want, x.result = r.partitions, didAbort
	if r.committed {
		x.result = didCommit
		t.times.Observe(r.took.Nanoseconds())
		if !t.commit.IsZero() {
			gap = now.Sub(t.commit)
		}
		t.commit, t.gap = now, max(t.gap, gap)
	}
	t.counts[x.result]++
	t.seen[r.writer] = now
	return gap
}

// read checks a record that a reader of committed records got from the original or the copy.
func (t *tally) read(copied bool, partition int32, value []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	o, ok := readOrigin(value)
	if !ok || int(o.writer) >= len(t.seen) || o.partitions>>partition&1 == 0 {
		t.v.say("invented", "partition %d (copy: %t) has %x", partition, copied, value)
		return
	}
	at, on := uint64(o.life)<<32|uint64(o.number), lane{copied, partition, o.writer}
	switch last, ok := t.last[on]; {
	case !o.commit:
		t.v.say("aborted", "%s was read from partition %d (copy: %t)", o, partition, copied)
	case ok && at == last:
		t.v.say("duplicated", "%s is in partition %d twice (copy: %t)", o, partition, copied)
	case ok && at < last:
		t.v.say("reordered", "%s is in partition %d after %d/%d (copy: %t)", o, partition, last>>32, uint32(last), copied)
	}
	t.last[on] = max(t.last[on], at)
	x := t.of(o)
	x.want = o.partitions
	if copied {
		x.copied |= 1 << partition
	} else {
		x.read |= 1 << partition
	}
}

// check returns all anomalies after the end of the writers and readers.
func (t *tally) check() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for l, all := range t.lives {
		for number, x := range all {
			o := origin{writer: l.writer, life: l.life, number: uint32(number)}
			switch {
			case x.result == didAbort && x.read != 0:
				t.v.say("aborted", "%s was read from the partitions %06b", o, x.read)
			case x.result == didCommit && x.read == 0:
				t.v.say("lost", "%s", o)
			case x.read != 0 && x.read != x.want:
				t.v.say("torn", "%s is in the partitions %06b of %06b", o, x.read, x.want)
			}
			if x.copied != x.read {
				t.v.say("copied", "%s is in the partitions %06b, its copy in %06b", o, x.read, x.copied)
			}
		}
	}
	return t.v.all()
}

// anomalies returns what was found so far.
func (t *tally) anomalies() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.v.all()
}

// finished returns the number of transactions with a report.
func (t *tally) finished() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.counts[didCommit] + t.counts[didAbort]
}

// idleSince returns the writers without a report since the given time.
func (t *tally) idleSince(at time.Time) (idle []int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for w, seen := range t.seen {
		if !seen.After(at) {
			idle = append(idle, w)
		}
	}
	return idle
}

func (t *tally) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var times metric.Counts
	t.times.AddTo(&times)
	ms := func(q float64) int64 { return time.Duration(times.Quantile(q)).Milliseconds() }
	return fmt.Sprintf("%d transactions of %d writers (%d committed, %d aborted; p50 %d ms, p99 %d ms; longest time without a commit %s)",
		t.counts[didCommit]+t.counts[didAbort],
		len(t.seen), t.counts[didCommit], t.counts[didAbort], ms(0.5), ms(0.99), t.gap.Round(time.Millisecond))
}
