package replica

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Copy returns the state of a topic that a cluster link has created, or nil.
func (t *Topic) Copy() *meta.TopicCopy { return t.copied.Load() }

// writer is the origin of an append. A topic accepts either its link or its clients, never both.
type writer uint8

const (
	producerWrites writer = iota
	coordinatorWrites
	linkWrites
)

func (t *Topic) checkWriter(by writer) error {
	switch c := t.Copy(); {
	case by == linkWrites && !c.Follows():
		return wire.FencedLeaderEpoch
	case by == linkWrites, !c.ReadOnly():
		return nil
	case by == coordinatorWrites && c.State == meta.Returned: // open transactions must still end
		return nil
	default:
		return &ReadOnlyError{t.Name, c}
	}
}

// ReadOnlyError refuses a write to a topic that belongs to a cluster link. Its text is for clients.
type ReadOnlyError struct {
	topic string
	copy  *meta.TopicCopy
}

func (e *ReadOnlyError) Error() string {
	command := "promote"
	switch e.copy.State {
	case meta.Promoting:
		return fmt.Sprintf("The topic %s is being promoted, and accepts records as soon as `millrace link promote` has finished.", e.topic)
	case meta.Returned:
		return fmt.Sprintf("The topic %s is read-only, because it was returned to the cluster from which it was copied. Write to that cluster.", e.topic)
	case meta.Stopped:
		command = "failover"
	}
	return fmt.Sprintf("The topic %s is a read-only copy. Write to its source, or take it over with `millrace link %s %s %[1]s`.",
		e.topic, command, e.copy.Link)
}

// Unwrap returns the error code. During a promotion it is retriable, so that producers wait.
func (e *ReadOnlyError) Unwrap() error {
	if e.copy.State == meta.Promoting {
		return wire.NotEnoughReplicas
	}
	return wire.PolicyViolation
}

// ErrCannotCopy means that the log can never take the next batch of the source.
var ErrCannotCopy = errors.New("the copy cannot continue")

// CopyWriter changes the log of a leader for a cluster link. Its methods fail once the partition has
// another leader epoch or the topic no longer follows its source, so a late response of the source
// changes nothing. One goroutine at a time may use it.
type CopyWriter struct {
	Partition   *Partition
	LeaderEpoch int32
}

// checkLocked is writableLocked for the link.
func (w CopyWriter) checkLocked() (flush bool, err error) {
	p := w.Partition
	c := p.Topic.Config()
	flush, err = p.writableLocked(c, linkWrites, true)
	switch {
	case err != nil:
		return flush, err
	case p.LeaderEpoch() != w.LeaderEpoch:
		return flush, wire.FencedLeaderEpoch
	case p.sealed.Load():
		return flush, ErrWait
	// A comparison of logs recognises the records of a lone leader by their epoch, which copies lack.
	case !p.hasMinISRLocked(c):
		return flush, wire.NotEnoughReplicas
	}
	latest, err := p.Log().LatestEpoch()
	if err == nil && !p.Topic.Copy().Copied(latest) { // older metadata has undone a takeover
		err = fmt.Errorf("%w: it ends with records that were produced to this cluster", ErrCannotCopy)
	}
	return flush, err
}

// locked calls f under the lock of the partition, if the link may write.
func (w CopyWriter) locked(f func() error) error {
	p := w.Partition
	p.mu.Lock()
	flush, err := w.checkLocked()
	if err == nil {
		err = f()
	}
	p.mu.Unlock()
	p.flushUnlocked(flush)
	return err
}

// Append appends verified batches with their offsets and leader epochs, as for acks=all. n counts the
// appended batches, also after an error. If pending is true, ack waits for their commit.
//
// Errors: ErrCannotCopy, and those of Partition.Append.
func (w CopyWriter) Append(batches []record.Batch, now int64, ack *AckWaiter) (n int, pending bool, err error) {
	p := w.Partition
	p.mu.Lock()
	c := p.Topic.Config()
	flush, err := w.checkLocked()
	var bytes int
	var records int64
	for err == nil && n < len(batches) {
		if err = w.appendLocked(batches[n], now); err == nil {
			bytes += len(batches[n])
			records += int64(batches[n].Count())
			n++
		}
	}
	if n == 0 {
		return 0, false, p.refuseAppend(err, flush)
	}
	end := p.Log().LogEnd()
	a := engine.Appended{BaseOffset: end - records, LastOffset: end - 1} // the metrics must not count gaps
	return n, p.completeAppend(c, a, bytes, &AppendOptions{All: true, Now: now}, ack, flush), err
}

func (w CopyWriter) appendLocked(b record.Batch, now int64) error {
	p := w.Partition
	log := p.Log()
	refuse := func(format string, args ...any) error {
		return fmt.Errorf("%w: the source's batch at offset %d %s", ErrCannotCopy, b.BaseOffset(), fmt.Sprintf(format, args...))
	}
	switch end := log.LogEnd(); {
	case !p.Topic.Copy().Copied(b.LeaderEpoch()):
		return refuse("has the leader epoch %d, and the epochs from %d on belong to this cluster", b.LeaderEpoch(), p.Topic.Copy().OwnFrom)
	case b.BaseOffset() < end:
		return refuse("overlaps the copied records, which end at offset %d", end)
	case engine.NeedsSkip(end, b):
		return refuse("follows a gap of %d offsets, which reaches beyond the end of the source's log", b.BaseOffset()-end)
	case b.NextOffset()-b.BaseOffset() > maxFrameOffsets && !b.IsFiller():
		return refuse("has more than %d offsets", maxFrameOffsets)
	case log.NearlyFull():
		return engine.ErrDiskFull
	// Every possible successor must have taken a reset first. Otherwise a follower with the new
	// records would have to truncate its log below its high watermark.
	case end > 0 && log.LogStart() == end && p.storedToLocked(p.Topic.Config()) < end:
		return wire.NotEnoughReplicas
	}
	if b.LeaderEpoch() < 0 { // formats 0 and 1 have no epoch, but to a leader -1 means an empty log
		latest, err := log.LatestEpoch()
		if err != nil {
			return err
		}
		b.Stamp(b.BaseOffset(), max(latest, 0))
	}
	err := log.AppendCopy(b, now)
	if err == wire.FencedLeaderEpoch {
		return refuse("has the leader epoch %d, which is lower than that of the copied records", b.LeaderEpoch())
	}
	return err
}

// AwaitReplicas makes ack wait until all in-sync replicas have reached the end of the log, unless
// they have already. The high watermark does not show that after a Reset.
func (w CopyWriter) AwaitReplicas(ack *AckWaiter) (pending bool, err error) {
	p := w.Partition
	err = w.locked(func() error {
		ack.end = p.Log().LogEnd()
		if pending = p.storedToLocked(p.Topic.Config()) < ack.end; pending {
			p.mu.acks.push(ack)
		}
		return nil
	})
	return pending, err
}

// Trim is DeleteRecords under every cleanup policy, with the same meaning of ErrRemote. It blocks.
func (w CopyWriter) Trim(offset int64) error {
	err := w.locked(func() error {
		if offset > w.Partition.HighWatermark() {
			return wire.OffsetOutOfRange
		}
		return nil
	})
	if err == nil {
		_, err = w.Partition.deleteBefore(offset)
	}
	return err
}

// Reset empties the log on all replicas, and lets it begin at an offset. After ErrRemote the caller
// moves the start of the tiered partition there, and calls again. It blocks.
func (w CopyWriter) Reset(offset int64) error {
	p := w.Partition
	err := w.locked(func() error {
		if p.Topic.Config().Tiered && offset > p.LogStart() {
			return ErrRemote
		}
		p.mu.cutting = true
		p.mu.epochStartSet = false
		return nil
	})
	if err != nil {
		return err
	}
	err = p.onCurrentLog(func() error { return p.resetTo(offset) })
	var wake woken
	p.mu.Lock()
	p.mu.leading.resubscribeAll(&wake)
	p.mu.Unlock()
	p.logChanged(nil, err)
	wake.fire()
	return err
}

// resubscribeAll discards the progress of the followers. l is nil without followers.
func (l *leading) resubscribeAll(wake *woken) {
	if l == nil {
		return
	}
	l.cancelProbe()
	for i := range l.followers {
		f := &l.followers[i]
		f.subscribed = false
		if sub := f.sub; sub != nil {
			f.sub = nil
			wake.call(func() { sub.sender.resubscribe(sub) })
		}
	}
}

// emptyFollowerLimitLocked returns the highest offset at which a follower without records may
// continue. In a linked topic it may have taken a Reset that never reached this leader, and would
// then lack the records that producers write below that offset after a failover. A replica that may
// be elected does not go back below any offset that may be committed.
func (p *Partition) emptyFollowerLimitLocked(id int32, logStart int64) int64 {
	switch {
	case p.Topic.Copy() == nil:
		return math.MaxInt64
	case p.mu.leading.inMaximalISR(id) || slices.Contains(p.mu.state.ELR, id):
		return max(p.highWatermark.Load(), p.mu.epochStart)
	}
	return logStart
}
