package bench

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// tracker verifies one partition for one group. Only the consumer of the partition calls verify.
// The atomic counters may be read by any goroutine.
type tracker struct {
	group     int
	topic     int // number of the topic
	topics    int // number of topics in the run; 0 means one
	partition int32
	run       uint64
	seal      sealer
	prepared  *prepared     // nil if each record has a stamp of its own
	header    batchIdentity // identity of the current batch if prepared is set

	// shared is set in a share group, where the records of a partition have no order. Its consumers
	// then hold mu while they verify.
	shared     bool
	mu         sync.Mutex
	backlogEnd int64 // end offset after the backlog; only for a share group

	firstProducer int32      // number of the first producer of the topic
	producers     []progress // index: number of the producer - firstProducer
	lastOffset    int64
	end           int64 // end offset of the partition after the run; -1: unknown
	found         Verdict

	caughtUp atomic.Int64 // time at which the end of the partition was first reached; 0: not yet
	consumed atomic.Int64 // number of records read, valid or not
	position atomic.Int64 // next offset to read
}

// progress is the position in the records of one producer.
type progress struct {
	next    int64  // next expected sequence
	missing ranges // skipped sequences
	dues    dueLog
}

// newTracker starts at the given offset. Earlier records do not belong to the run.
func newTracker(group int, partition int32, run uint64, producers int, offset int64) *tracker {
	t := &tracker{group: group, partition: partition, run: run, seal: sealer{run: run}, producers: make([]progress, producers), lastOffset: offset - 1}
	t.position.Store(offset)
	return t
}

// reached notes the position of the consumer and the first time at which it reached the end of the
// partition.
func (t *tracker) reached(now time.Duration, next, highWatermark int64) {
	if next >= highWatermark && t.caughtUp.Load() == 0 {
		t.caughtUp.Store(int64(now))
	}
}

// verify checks a record. It returns the due time, and ok if the record belongs to this run and was
// not read before.
func (t *tracker) verify(offset int64, key, value []byte) (due time.Duration, ok bool) {
	st, intact := t.seal.open(key, value)
	return t.count(offset, key, value, st, intact)
}

// verifyLine is like verify for a line of a payload file, whose stamp is in a header.
func (t *tracker) verifyLine(offset int64, key, value, header []byte) (due time.Duration, ok bool) {
	st, intact := t.seal.openFull(header, key, value)
	return t.count(offset, key, value, st, intact)
}

// writes reports whether a producer belongs to the topic of the partition.
func (t *tracker) writes(producer int32) bool {
	return producer >= t.firstProducer && int(producer-t.firstProducer) < len(t.producers)
}

// place names the group and the partition in a message.
func (t *tracker) place() string {
	if t.topics > 1 {
		return fmt.Sprintf("group %d, topic %d, partition %d", t.group, t.topic, t.partition)
	}
	return fmt.Sprintf("group %d, partition %d", t.group, t.partition)
}

// count compares the stamp of a record with the expected one.
func (t *tracker) count(offset int64, key, value []byte, st stamp, intact bool) (due time.Duration, ok bool) {
	if intact && t.prepared != nil {
		st, intact = t.identify(st, offset)
	}
	if !intact || st.run != t.run || !t.writes(st.producer) || st.sequence < 0 {
		t.found.Corrupted++
		t.found.example("%s, offset %d: the record is corrupted or was never sent (%d bytes of key, %d of value)", t.place(), offset, len(key), len(value))
		t.lastOffset = max(t.lastOffset, offset)
		return 0, false
	}
	p := &t.producers[st.producer-t.firstProducer]
	back := offset <= t.lastOffset && !t.shared
	if back {
		t.found.example("%s: offset %d arrived after offset %d", t.place(), offset, t.lastOffset)
	}
	t.lastOffset = max(t.lastOffset, offset)
	switch {
	case st.sequence == p.next && !back:
		p.next++
	case st.sequence >= p.next:
		p.missing.add(p.next, st.sequence)
		p.next = st.sequence + 1
		if back {
			t.found.Reordered++
		}
	case p.missing.take(st.sequence):
		if t.shared {
			break
		}
		t.found.Reordered++
		t.found.example("%s, offset %d: number %d of producer %d arrived after later ones", t.place(), offset, st.sequence, st.producer)
	default:
		t.found.Duplicated++
		t.found.example("%s, offset %d: number %d of producer %d arrived again", t.place(), offset, st.sequence, st.producer)
		return 0, false
	}
	return st.due, true
}

// unreadable notes a batch that could not be decoded.
func (t *tracker) unreadable(offset int64, records int, err error) {
	t.found.Corrupted += int64(max(1, records))
	t.found.example("%s, offset %d: unreadable batch: %v", t.place(), offset, err)
	t.lastOffset = max(t.lastOffset, offset+int64(records)-1)
}

// verdict compares the records that were read with those of the topic's producers. It is called
// once, after all producers and consumers have ended. Missing records at the end of a partition
// count as lost only if the partition was read to its end.
func (t *tracker) verdict(sentLogs []*sentLog) Verdict {
	v := t.found
	readToEnd := t.end >= 0 && t.position.Load() >= t.end
	var missing int64
	for i, b := range sentLogs {
		page, p := &b.partitions[t.partition], &t.producers[i]
		failed := page.failed.count()
		last := p.next
		passed := p.missing.count() - p.missing.common(&page.failed)
		p.missing.add(last, page.next) // all records after the last one that was read
		excused := p.missing.common(&page.failed)
		if !readToEnd {
			v.NotRead += p.missing.count() - excused - passed
		}
		if n := p.missing.count() - excused; n > 0 {
			v.example("%s: %d of %d records of producer %d are missing: the first is number %d, the last one read is number %d",
				t.place(), n, page.next, b.producer, p.missing.firstOutside(&page.failed), last-1)
		}
		v.Sent += page.next - failed
		// each acknowledged record once
		v.Consumed += page.next - p.missing.count() - (failed - excused)
		missing += p.missing.count() - excused
	}
	// A corrupted record is also missing under its own number, but it counts as one error.
	v.Lost = max(0, missing-v.NotRead-v.Corrupted)
	return v
}
