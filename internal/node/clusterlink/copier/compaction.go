package copier

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/replica"
)

const (
	comparedBytes = 1 << 20 // the size of one read from either log
	comparedKeys  = 400_000 // the keys in memory at a time, which take about 10 MB
	// comparisonPatience limits each wait of a comparison, because other partitions wait for their turn.
	comparisonPatience = 30 * time.Second
)

// compareKeys stops the topic if the copy has missed a tombstone or a marker. It runs beside the
// goroutine that owns the partition.
func (p *partition) compareKeys() {
	comparison := fetch.KeyComparison{Copy: p.readCopy, Source: p.readSource, CatchUp: p.catchUp, MaxKeys: comparedKeys, Limits: fetch.AnyBatch}
	pause := clock.Backoff{First: maxRetryPause, Longest: time.Minute}
	for {
		err := p.c.comparisons.run(p.ctx, comparison.Run)
		p.progress.noteComparison(err)
		if errors.Is(err, fetch.ErrMissedRemoval) {
			p.stop(err)
			return
		}
		if err == nil || pause.Sleep(p.ctx) != nil {
			return
		}
	}
}

// catchUp waits until the copy has reached the present high watermark of the source. It asks for that
// itself, because the next response of an idle fetcher would take much longer.
func (p *partition) catchUp() (start, end int64, err error) {
	source := p.progress.latest()
	kafka, err := p.router.client.Kafka()
	if err != nil {
		return 0, 0, err
	}
	leader := kafka.Broker(int(source.leader.broker))
	asked := []fetch.Epoch{{Topic: p.local.Topic.Name, Partition: p.local.Index, LeaderEpoch: source.leader.epoch}}
	first := fetch.ListOffsets(p.ctx, leader, asked, replica.EarliestTimestamp)[0]
	last := fetch.ListOffsets(p.ctx, leader, asked, replica.LatestTimestamp)[0]
	if err := cmp.Or(first.Err, last.Err); err != nil {
		return 0, 0, refusal(err)
	}
	for since := time.Now(); p.local.Log().LogEnd() < last.Offset; {
		if time.Since(since) > comparisonPatience || clock.Sleep(p.ctx, pollInterval) != nil {
			return 0, 0, errors.New("the copy has fallen behind")
		}
	}
	return max(first.Offset, p.local.LogStart()), p.local.Log().LogEnd(), nil
}

// readCopy is a fetch.Reader. A compacted topic has no records in a bucket.
func (p *partition) readCopy(offset int64) ([]fetch.Batch, error) {
	var r kmsg.FetchResponseTopicPartition
	err := p.onDisk(func() error {
		log := p.local.Log()
		from, end := max(offset, log.LogStart()), log.LogEnd()
		slice, err := log.Read(from, end, comparedBytes, true, true)
		if err != nil || slice.Length == 0 {
			return err
		}
		defer slice.Release()
		aborted, err := log.AbortedIn(nil, from, end, slice)
		if err != nil {
			return err
		}
		for _, a := range aborted {
			r.AbortedTransactions = append(r.AbortedTransactions,
				kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
		}
		r.RecordBatches = make([]byte, slice.Length)
		_, err = slice.ReadAt(r.RecordBatches, 0)
		return err
	})
	if err != nil && err != io.EOF {
		return nil, err
	}
	return verifiedBatches(&r)
}

// readSource is a fetch.Reader for offsets that the copy has.
func (p *partition) readSource(offset int64) ([]fetch.Batch, error) {
	for since := time.Now(); time.Since(since) < comparisonPatience; {
		leader := p.progress.latest().leader
		response, err := send(p.ctx, p.router.client, leader.broker, fetch.One(p.position(leader, offset), comparedBytes, false))
		if err != nil {
			return nil, err
		}
		if r := fetch.Only(response); r != nil { // otherwise a quota has emptied the response
			if _, err := fetch.Judge(r); err != nil {
				return nil, refusal(err)
			}
			if batches, err := verifiedBatches(r); err != nil || len(batches) > 0 {
				return batches, err
			}
		}
		_ = clock.Sleep(p.ctx, maxWait) // the next request checks the context
	}
	return nil, fmt.Errorf("the source sends no records at offset %d", offset)
}

// verifiedBatches checks the checksums, because a corrupt key would pass for a missing one.
func verifiedBatches(r *kmsg.FetchResponseTopicPartition) ([]fetch.Batch, error) {
	batches, err := fetch.WithOutcomes(r, fetch.AnyBatch)
	for _, b := range batches {
		err = cmp.Or(err, b.CheckHeader())
	}
	return batches, err
}
