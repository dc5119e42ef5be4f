package secondreader

import (
	"fmt"
	"maps"
	"slices"
)

const (
	kafkaProducersName = `^[0-9]{20}\.snapshot$`
	producersName      = `^[0-9]{20}\.producers$`
)

type transaction struct {
	producer, first int64
	openUntil       int64 // markers below this offset do not end the transaction
	marker          int64 // the offset of the marker; infinite while the transaction is open
	aborted         bool
}

// Records returns what a reader sees below the high watermark.
func (l *Log) Records(highWatermark int64) ([]Record, error) {
	return l.records(highWatermark, func(int) bool { return true })
}

// CommittedRecords returns what a reader of committed records sees below the high watermark.
func (l *Log) CommittedRecords(highWatermark int64) ([]Record, error) {
	_, ofBatch := l.transactions()
	return l.records(l.LastStable(highWatermark), func(i int) bool {
		return ofBatch[i] == nil || !ofBatch[i].aborted
	})
}

// LastStable returns the last stable offset.
func (l *Log) LastStable(highWatermark int64) int64 {
	stable := highWatermark
	all, _ := l.transactions()
	for _, t := range all {
		if t.marker >= highWatermark {
			stable = min(stable, max(t.first, l.Start))
		}
	}
	return stable
}

func (l *Log) records(end int64, isVisible func(batch int) bool) (seen []Record, err error) {
	for i, b := range l.Batches {
		if b.attributes()&control != 0 || !isVisible(i) || b.End() <= l.Start {
			continue
		}
		records, err := b.Records()
		if err != nil {
			return nil, fmt.Errorf("batch at offset %d: %w", b.Base(), err)
		}
		for _, r := range records {
			if r.Offset >= l.Start && r.Offset < end {
				seen = append(seen, r)
			}
		}
	}
	return seen, nil
}

// transactions returns all transactions, and for each batch the one that it belongs to, or nil.
func (l *Log) transactions() (all, ofBatch []*transaction) {
	open := map[int64]*transaction{}
	for _, t := range l.inherited {
		all, open[t.producer] = append(all, &t), &t
	}
	ofBatch = make([]*transaction, len(l.Batches))
	for i, b := range l.Batches {
		producer := b.ProducerID()
		if producer < 0 {
			continue
		}
		t := open[producer]
		if b.attributes()&(transactional|control) == transactional {
			if t == nil {
				t = &transaction{producer: producer, first: b.Base(), marker: infinite}
				all, open[producer] = append(all, t), t
			}
			ofBatch[i] = t
		} else if isMarker, commits := b.Marker(); isMarker && t != nil && b.Base() >= t.openUntil {
			t.marker, t.aborted = b.Base(), !commits
			delete(open, producer)
		}
	}
	return all, ofBatch
}

// inheritedTransactions returns the open transactions that began before the first segment.
func (r *recovery) inheritedTransactions(firstBase int64) (inherited []transaction) {
	valid := map[int64]map[int64]int64{}
	for offset, file := range r.offsetNames(kafkaProducersName) {
		if firsts := KafkaProducers(file); firsts != nil {
			valid[offset] = firsts
		}
	}
	for offset, file := range r.offsetNames(producersName) {
		if firsts := Producers(file, offset); firsts != nil {
			valid[offset] = firsts
			if r.hasSlot && offset == r.slot.snapshot && offset <= min(r.slot.through, r.mark) {
				valid[min(r.slot.through, r.mark)] = firsts
			}
		}
	}
	maps.DeleteFunc(valid, func(offset int64, _ map[int64]int64) bool {
		return offset < firstBase || offset > max(r.mark, firstBase)
	})
	if len(valid) == 0 {
		return nil
	}
	newest := slices.Max(slices.Collect(maps.Keys(valid)))
	for producer, first := range valid[newest] {
		if first >= 0 && first < firstBase {
			inherited = append(inherited, transaction{producer, first, newest, infinite, false})
		}
	}
	return inherited
}

// KafkaProducers returns txnFirst of each producer in a .snapshot file, or nil if it is invalid.
func KafkaProducers(b []byte) map[int64]int64 {
	if len(b) < 10 || u16(b, 0) != 1 || u32(b, 2) != crc32c(b[6:]) ||
		46*int64(u32(b, 6)) != int64(len(b)-10) {
		return nil
	}
	firsts := map[int64]int64{}
	for entry := range slices.Chunk(b[10:], 46) {
		firsts[i64(entry, 0)] = i64(entry, 38)
	}
	return firsts
}

// Producers returns txnFirst of each producer in a .producers file, or nil if it is invalid.
func Producers(b []byte, offset int64) map[int64]int64 {
	if len(b) < 24 || string(b[:4]) != "MRpr" || u16(b, 4) != 1 || u32(b, 8) != crc32c(b[12:]) ||
		i64(b, 12) != offset {
		return nil
	}
	firsts, c := map[int64]int64{}, cursor{rest: b[24:]}
	for range u32(b, 20) {
		entry := c.take(32)
		if c.failed || entry[10] > 5 || entry[11] != 0 {
			return nil
		}
		c.take(24 * int64(entry[10]))
		firsts[i64(entry, 0)] = i64(entry, 24)
	}
	if c.failed || len(c.rest) > 0 {
		return nil
	}
	return firsts
}
