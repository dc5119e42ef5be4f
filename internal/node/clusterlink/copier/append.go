package copier

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire/record"
)

const (
	// One append holds the lock of the partition for at most so many batches or about so many bytes.
	appendBatches = 64
	appendBytes   = 256 << 10
	// holdFor is how long a partition keeps a response in memory while its log is not ready. Then it
	// gives the memory back to the other partitions, and fetches the rest again later.
	holdFor = 500 * time.Millisecond
	// patientMisses is the number of responses in a row without its records that a slow bucket explains.
	patientMisses = 3
)

// errUncounted is the error of a response that must wait for countMissed.
var errUncounted = errors.New("the source has deleted records before they were copied")

// resetNeeded is the error of a log that must first be reset to this offset.
type resetNeeded int64

func (r resetNeeded) Error() string { return fmt.Sprintf("the copy must begin at offset %d", int64(r)) }

// takeEmpty handles a response that needs no work on the log, and returns false for any other.
func (p *partition) takeEmpty(r *kmsg.FetchResponseTopicPartition, sent time.Time) bool {
	if verdict, _ := fetch.Judge(r); verdict != fetch.Served || len(r.RecordBatches) > 0 {
		return false
	}
	startMoves := min(r.LogStartOffset, p.end) > p.local.LogStart() || (p.end < p.sourceStart && r.HighWatermark == p.sourceStart)
	if p.step != comparesLast && startMoves {
		return false
	}
	p.sourceEnd = r.HighWatermark
	switch {
	case p.step == comparesLast && p.sourceEnd < p.end:
		p.progress.noteFailure(fmt.Sprintf("the source's high watermark %d is below the end of the copy; it may lack in-sync replicas", p.sourceEnd))
	case p.pace.Misses() > patientMisses && (p.step == comparesLast || p.end < p.sourceEnd):
		if p.step == fetchesFirst {
			p.step = fetches
		}
		p.progress.noteFailure(fmt.Sprintf("the source ends at offset %d but sends no records; check its bucket and remote.fetch.max.wait.ms there, "+
			"and only if it has lost them, keep this copy with `millrace link failover`", p.sourceEnd))
	default:
		if p.step != comparesLast {
			p.sourceStart = r.LogStartOffset
		}
		p.noteResponse(sent)
	}
	return true
}

// take handles any response. It calls release once it no longer needs r, which is before it waits for
// the disk or for the followers.
func (p *partition) take(r *kmsg.FetchResponseTopicPartition, sent time.Time, release func()) error {
	// The next fetch overlaps with the commit of this response, but not with that of the one before.
	earlier := p.commit
	p.commit = nil
	compares := p.step == comparesLast
	err := p.read(r)
	release()
	if offset, ok := errors.AsType[resetNeeded](err); ok {
		return p.reset(int64(offset))
	}
	if errors.Is(err, errUncounted) {
		return p.countMissed()
	}
	if errors.Is(err, replica.ErrWait) {
		ready := concurrent.NewSignal()
		p.local.WhenReady(ready.Notify)
		ready.Wait(p.ctx, nil)
		return p.awaitReplicas()
	}
	if err != nil || compares {
		return err
	}
	if err := earlier.wait(p.ctx); err != nil {
		return err
	}
	if err := p.trim(); err != nil {
		return err
	}
	p.noteResponse(sent)
	return nil
}

func (p *partition) read(r *kmsg.FetchResponseTopicPartition) error {
	switch verdict, err := fetch.Judge(r); verdict {
	case fetch.Served:
	case fetch.Diverged:
		return p.diverged(r.DivergingEpoch)
	case fetch.Unreadable:
		return fmt.Errorf("the source cannot read its records at offset %d; see the log of its broker %d: %w", p.end, p.leader.broker, err)
	default: // after OutOfRange the next attempt finds out which end of the log has moved
		return refusal(err)
	}
	p.sourceEnd = r.HighWatermark
	if p.step == comparesLast {
		return p.compareLast(r.RecordBatches)
	}
	if p.uncounted() > 0 {
		return errUncounted
	}
	if p.end < p.sourceStart && p.sourceEnd == p.sourceStart {
		return resetNeeded(p.sourceStart)
	}
	err := p.appendAll(r.RecordBatches)
	p.sourceStart = r.LogStartOffset
	return err
}

// appendAll appends the whole batches of a response.
func (p *partition) appendAll(batches []byte) error {
	timeout := time.After(holdFor)
	empty := p.local.LogStart() >= p.end
	var run []record.Batch
	next, bytes := p.end, 0
	lastEpoch := int32(-1)
	if len(p.last) > 0 {
		lastEpoch = p.last.LeaderEpoch()
	}
	err := fetch.EachBatch(batches, p.end, func(b record.Batch) error {
		if b.NextOffset() <= next {
			return nil
		}
		b = fetch.Fit(b, next, lastEpoch)
		switch base, first := b.BaseOffset(), next == p.end; {
		// The source's log may start inside a batch. The copy then begins with that batch, and is trimmed.
		case first && next < min(base, p.sourceStart):
			return resetNeeded(min(base, p.sourceStart))
		case empty && (base < next || (base > next && b.NextOffset()-next > math.MaxInt32)):
			return resetNeeded(base)
		case fetch.LacksOffsets(next, b):
			p.progress.noteGap()
		}
		// No checksum covers a base offset, so the writer refuses a gap that the source's end contradicts.
		if engine.NeedsSkip(next, b) && b.NextOffset() <= p.sourceEnd {
			err := p.skipAfter(run, b.BaseOffset(), timeout)
			run, bytes = run[:0], 0
			if err != nil {
				return err
			}
		}
		empty = false
		run = append(run, b)
		next, lastEpoch = b.NextOffset(), max(lastEpoch, b.LeaderEpoch())
		if bytes += len(b); bytes < appendBytes && len(run) < appendBatches {
			return nil
		}
		err := p.appendRun(run, timeout)
		run, bytes = run[:0], 0
		return err
	})
	if len(run) > 0 { // also the batches before a damaged one
		err = errors.Join(p.appendRun(run, timeout), err)
	}
	return err
}

func (p *partition) appendRun(run []record.Batch, timeout <-chan time.Time) error {
	hasEpochs := run[0].LeaderEpoch() >= 0 && run[len(run)-1].LeaderEpoch() >= 0
	return p.whenReady(timeout, func() error {
		if p.local.Log().LogEnd() != p.end { // the difference would pass for a gap of compaction
			return replica.ErrLogEndChanged
		}
		ack, commit := newCommit()
		n, pending, err := p.writer.Append(run, p.c.o.Now(), ack)
		if pending {
			p.commit = commit
		}
		if n > 0 {
			p.last = append(p.last[:0], run[n-1][:record.HeaderSize]...)
			p.end = p.last.NextOffset()
			p.sendsEpoch = hasEpochs && !p.last.MarksLoss() && p.last.LeaderEpoch() <= p.leader.epoch
			run = run[n:]
		}
		return err
	})
}

// skipAfter appends the batches before a wide gap, and lets the copy end behind that gap.
func (p *partition) skipAfter(run []record.Batch, offset int64, timeout <-chan time.Time) error {
	if len(run) > 0 {
		if err := p.appendRun(run, timeout); err != nil {
			return err
		}
	}
	if err := p.onDisk(func() error { return p.writer.Skip(offset) }); err != nil {
		return err
	}
	p.end = offset
	p.last = nil
	p.sendsEpoch = false // the epoch of the last batch may end inside the gap
	return nil
}

// awaitReplicas waits until the log is open and all in-sync replicas have reached its end.
func (p *partition) awaitReplicas() error {
	p.commit = nil
	return p.whenReady(nil, func() error {
		ack, commit := newCommit()
		if pending, err := p.writer.AwaitReplicas(ack); !pending {
			return err
		}
		return commit.wait(p.ctx)
	})
}

// trim deletes the records that the source has deleted.
func (p *partition) trim() error {
	start := min(p.sourceStart, p.end)
	if start <= p.local.LogStart() {
		return nil
	}
	if err := p.awaitReplicas(); err != nil {
		return err
	}
	if err := p.confirmDeletion(start); err != nil {
		return err
	}
	return p.moveStart(start, p.writer.Trim)
}

// reset lets the copy begin at an offset, because the source has no records below it.
func (p *partition) reset(offset int64) error {
	p.progress.setPending("the replicas are moving to the start of the source's log")
	if err := p.awaitReplicas(); err != nil {
		return err
	}
	if err := p.confirmDeletion(offset); err != nil {
		return err
	}
	if err := p.moveStart(offset, p.writer.Reset); err != nil {
		return err
	}
	p.end = offset
	p.last = nil
	p.sendsEpoch = false
	p.step = fetchesFirst
	return p.awaitReplicas()
}

// uncounted returns how many offsets the copy has missed since the last call of countMissed.
func (p *partition) uncounted() int64 {
	if len(p.last) == 0 && p.isCopying() {
		return 0 // a new copy begins wherever the source does
	}
	return max(p.sourceStart-max(p.end, p.countedTo), 0)
}

// countMissed counts the offsets between the end of the copy and the source's start, in the metadata if
// the cluster has the level for that. It comes before the reset or the append that removes the only
// evidence of them. There is no reset if the source's log starts inside the next batch.
func (p *partition) countMissed() error {
	if err := p.confirmDeletion(p.sourceStart); err != nil {
		return err
	}
	count := p.uncounted()
	if p.c.image.Load().ReachableLevel() < meta.MissedLevel {
		p.progress.missed.Add(count)
	} else {
		missed := &meta.MissedOffsets{Partition: p.local.Index, Count: count, End: p.sourceStart}
		if err := p.c.reports.run(p.ctx, func() error { return p.report(meta.CopyChange{Missed: missed}) }); err != nil {
			return err
		}
	}
	p.countedTo = p.sourceStart
	p.c.o.Log.Warn("the source has deleted records before they were copied", "link", p.c.o.Link,
		"topic", p.local.Topic.Name, "partition", p.local.Index, "offset", p.end, "logStart", p.sourceStart)
	return nil
}

// moveStart calls Trim or Reset of the writer, after the controller if the topic is tiered.
func (p *partition) moveStart(offset int64, move func(int64) error) error {
	return p.onDisk(func() error {
		if err := move(offset); !errors.Is(err, replica.ErrRemote) {
			return err
		}
		if err := p.c.o.MoveStart(p.local, p.writer.LeaderEpoch, offset); err != nil {
			return err
		}
		return move(offset)
	})
}

// noteResponse publishes the progress after a response to a request from the time sent.
func (p *partition) noteResponse(sent time.Time) {
	if p.step == comparesLast {
		return
	}
	p.step = fetches
	p.doubtedSince = time.Time{}
	p.slow = p.slow && p.end < p.sourceEnd
	// The source's start may also go back for a while after an election, so this stops nothing. Only a
	// gap that no segment can span makes a complete copy begin above that start.
	lacking := p.local.LogStart() - p.sourceStart
	p.progress.startsLate.Store(p.sourceStart >= 0 && lacking > 0 && lacking < math.MaxInt32)
	p.progress.advance(sourceState{p.leader, p.sourceEnd, sent}, p.end)
	if p.progress.beginComparison(p.local.Topic.Config()) {
		p.c.running.Go(p.compareKeys)
	}
	if state := p.losses.begin(); state != nil {
		p.c.running.Go(func() { p.checkLosses(state) })
	}
}
