package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire/record"
)

// AnyBatch has the limits for the batches of another cluster, whose settings are not known. They
// allow a batch to expand as far as any topic does, and hold as much of it as a consumer of
// franz-go.
var AnyBatch = record.Limits{MaxRaw: record.LimitsFor(math.MaxInt32).MaxRaw, MaxHeld: 1 << 30}

// EachBatch calls each for the whole batches in the response to a fetch from an offset. It verifies
// their checksums, and converts the message formats 0 and 1.
func EachBatch(batches []byte, from int64, each func(record.Batch) error) error {
	var old record.Upgrader
	for len(batches) > 0 {
		b, rest, err := old.Next(batches, AnyBatch)
		if err == nil {
			err = b.CheckHeader()
		} else if errors.Is(err, io.ErrUnexpectedEOF) {
			return nil // the last batch is incomplete
		} else if record.IsTooLarge(err) {
			return fmt.Errorf("the entry of format 0 or 1 after offset %d is too large to be converted: %w", from, err)
		}
		if err != nil {
			return fmt.Errorf("the cluster has sent a damaged batch after offset %d: %w", from, err)
		}
		if err := each(b); err != nil {
			return err
		}
		batches, from = rest, b.NextOffset()
	}
	return nil
}

// Scan calls each for the batches between two offsets. read fetches from an offset. After a response
// without progress Scan calls idle with the time since the last progress, and goes on unless it fails.
func Scan(from, to int64, read func(offset int64) ([]byte, error), idle func(time.Duration) error, each func(record.Batch) error) error {
	for movedAt := time.Now(); from < to; {
		before := from
		batches, err := read(from)
		if err != nil {
			return err
		}
		err = EachBatch(batches, from, func(b record.Batch) error {
			if b.NextOffset() <= from || from >= to {
				return nil
			}
			from = b.NextOffset()
			if b.BaseOffset() >= to {
				return nil
			}
			return each(b)
		})
		if from > before {
			movedAt = time.Now()
		} else if err == nil {
			err = idle(time.Since(movedAt))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Batch is a batch with the outcome of its transaction.
type Batch struct {
	record.Batch
	Aborted bool // the batch is an abort marker, or the response names its transaction as aborted
}

// WithOutcomes returns the whole batches of a response, for a reader of their records. It converts
// the message formats 0 and 1 within the limits.
func WithOutcomes(p *kmsg.FetchResponseTopicPartition, limits record.Limits) (batches []Batch, err error) {
	var old record.Upgrader
	// A producer is aborted from the first offset of such a transaction up to its marker.
	pending, aborted := p.AbortedTransactions, map[int64]bool{}
	slices.SortFunc(pending, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	for rest := p.RecordBatches; len(rest) > 0; {
		var b Batch
		if b.Batch, rest, err = old.Next(rest, limits); errors.Is(err, io.ErrUnexpectedEOF) {
			break // a response may end inside a batch
		} else if err != nil {
			return nil, err
		}
		for ; len(pending) > 0 && pending[0].FirstOffset < b.NextOffset(); pending = pending[1:] {
			aborted[pending[0].ProducerID] = true
		}
		if !b.Control() {
			b.Aborted = b.Transactional() && aborted[b.ProducerID()]
		} else if marker, err := record.ParseControl(b.Batch); err == nil && !marker.Commit {
			b.Aborted = true
			delete(aborted, marker.ProducerID)
		}
		batches = append(batches, b)
	}
	return batches, nil
}
