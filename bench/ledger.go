package bench

import (
	"fmt"
	"sync"

	"github.com/cespare/xxhash/v2"
)

// window is the number of neighbouring records that are searched to explain an unexpected record. A
// record that is not among them counts as corrupted.
const window = 1 << 10

// Ledger stores a hash of every sent record, for each partition in the order of sending, and checks
// consumed records against them. The records themselves need no extra data.
type Ledger struct {
	partitions []partitionLedger
}

type partitionLedger struct {
	mu   sync.Mutex
	sent []uint64 // hash of each record, in the order of sending

	next       int            // index in sent of the next expected record
	lastOffset int64          // offset of the last record
	missing    map[uint64]int // number of skipped records, by hash
	strange    map[uint64]int // number of records that another record replaced, by hash
	found      Verdict
}

// Verdict is the result of the verification. Only Intact counts as success.
type Verdict struct {
	// acknowledged records, counted once for each group that reads them
	Sent     int64 `json:"sent"`
	Consumed int64 `json:"consumed"` // sent records that were read
	// attempted and not acknowledged: they may or may not be in the log. The run is then no result.
	Failed int64 `json:"failed"`
	Lost   int64 `json:"lost"` // records that were sent and are missing in a log that could be read
	// sent, and unknown because the broker could not be read
	NotRead    int64 `json:"not_read,omitempty"`
	Duplicated int64 `json:"duplicated"` // records read more than once
	Reordered  int64 `json:"reordered"`  // records that were read after records that were sent later
	Corrupted  int64 `json:"corrupted"`  // records that were read, but never sent with this content

	Examples []string `json:"examples,omitempty"` // descriptions of the first few errors
}

// Intact reports whether every record was acknowledged and was read once, in order and unchanged.
func (v *Verdict) Intact() bool {
	return v.Sent == v.Consumed && v.Failed+v.Lost+v.NotRead+v.Duplicated+v.Reordered+v.Corrupted == 0
}

func (v Verdict) String() string {
	if v.Intact() {
		return fmt.Sprintf("every one of %d records came back once, in order, unchanged", v.Sent)
	}
	text := fmt.Sprintf("%d sent, %d consumed: %d lost, %d duplicated, %d out of order, %d corrupted, %d not acknowledged",
		v.Sent, v.Consumed, v.Lost, v.Duplicated, v.Reordered, v.Corrupted, v.Failed)
	if v.NotRead > 0 {
		text += fmt.Sprintf(", %d not read", v.NotRead)
	}
	return text
}

// Add adds the counts of another verdict.
func (v *Verdict) Add(other Verdict) {
	v.Sent += other.Sent
	v.Consumed += other.Consumed
	v.Failed += other.Failed
	v.Lost += other.Lost
	v.NotRead += other.NotRead
	v.Duplicated += other.Duplicated
	v.Reordered += other.Reordered
	v.Corrupted += other.Corrupted
	v.Examples = append(v.Examples, other.Examples[:min(len(other.Examples), max(0, maxExamples-len(v.Examples)))]...)
}

// maxExamples limits the number of errors that are described.
const maxExamples = 5

func (v *Verdict) example(format string, args ...any) {
	if len(v.Examples) < maxExamples {
		v.Examples = append(v.Examples, fmt.Sprintf(format, args...))
	}
}

// NewLedger returns the ledger of a new topic with the given number of partitions.
func NewLedger(partitions int) *Ledger {
	l := &Ledger{partitions: make([]partitionLedger, partitions)}
	for i := range l.partitions {
		l.partitions[i].lastOffset = -1
		l.partitions[i].missing, l.partitions[i].strange = map[uint64]int{}, map[uint64]int{}
	}
	return l
}

// hash separates key and value, and distinguishes null from empty.
func hash(key, value []byte) uint64 {
	h := xxhash.Sum64(key)
	if key == nil {
		h = 1
	}
	v := xxhash.Sum64(value)
	if value == nil {
		v = 1
	}
	return h*0x9e3779b97f4a7c15 ^ v
}

// Sent notes a record. It must be called in the order in which the partition receives the records.
func (l *Ledger) Sent(partition int32, key, value []byte) {
	p := &l.partitions[partition]
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent = append(p.sent, hash(key, value))
}

// Came checks a consumed record.
func (l *Ledger) Came(partition int32, offset int64, key, value []byte) {
	p := &l.partitions[partition]
	p.mu.Lock()
	defer p.mu.Unlock()
	p.found.Consumed++
	h := hash(key, value)
	if offset <= p.lastOffset && p.missing[h] == 0 {
		p.found.Duplicated++
		p.found.example("partition %d: offset %d arrived again after offset %d", partition, offset, p.lastOffset)
		return
	}
	p.lastOffset = max(p.lastOffset, offset)
	if p.next < len(p.sent) && p.sent[p.next] == h {
		p.next++
		return
	}
	p.misfit(partition, offset, h)
}

// misfit classifies a record that is not the expected one.
func (p *partitionLedger) misfit(partition int32, offset int64, h uint64) {
	if take(p.missing, h) {
		p.found.Reordered++
		p.found.example("partition %d, offset %d: a record that was sent earlier arrived late", partition, offset)
		return
	}
	if take(p.strange, h) {
		return // the record in its place has already been counted
	}
	for d := 1; d <= window; d++ { // the nearest match is the most likely explanation
		if p.next+d < len(p.sent) && p.sent[p.next+d] == h {
			for _, passed := range p.sent[p.next : p.next+d] {
				p.missing[passed]++
			}
			p.found.example("partition %d, offset %d: %d earlier records are missing", partition, offset, d)
			p.next += d + 1
			return
		}
		if p.next-d >= 0 && p.next-d < len(p.sent) && p.sent[p.next-d] == h {
			p.found.Duplicated++
			p.found.example("partition %d, offset %d: the record was read before", partition, offset)
			return
		}
	}
	p.found.Corrupted++
	p.found.example("partition %d, offset %d: no such record was sent", partition, offset)
	if p.next < len(p.sent) { // it probably replaced the expected record
		p.strange[p.sent[p.next]]++
		p.next++
	}
}

func take(set map[uint64]int, h uint64) bool {
	n := set[h]
	if n == 0 {
		return false
	}
	if n == 1 {
		delete(set, h)
	} else {
		set[h] = n - 1
	}
	return true
}

// Verdict returns the result so far. Records that were sent and not read by now count as lost.
func (l *Ledger) Verdict() Verdict {
	var sum Verdict
	for i := range l.partitions {
		p := &l.partitions[i]
		p.mu.Lock()
		v := p.found
		v.Sent = int64(len(p.sent))
		v.Lost = int64(len(p.sent) - p.next)
		for _, n := range p.missing {
			v.Lost += int64(n)
		}
		if behind := len(p.sent) - p.next; behind > 0 {
			v.example("partition %d: the last %d records are missing", i, behind)
		}
		p.mu.Unlock()
		sum.Add(v)
	}
	return sum
}
