package replica

import (
	"cmp"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// The special timestamps of ListOffsets.
const (
	LatestTimestamp   = -1 // the high watermark, or the last stable offset
	EarliestTimestamp = -2 // the start of the log
	MaxTimestamp      = -3 // the first record with the largest timestamp

	EarliestLocalTimestamp = -4 // the first offset on this disk
	LatestTieredTimestamp  = -5 // the last offset in the bucket (KIP-1005)
	EarliestPendingUpload  = -6 // the first record of a tiered topic that is not in the bucket (KIP-1023)
)

// Located is the place of a record in the log. All fields are -1 if there is no such record.
type Located struct {
	Offset, Timestamp int64
	LeaderEpoch       int32 // leader epoch of the record at Offset
}

var nowhere = Located{-1, -1, -1}

// OffsetFor finds the first record with a timestamp of at least timestamp, or the record that a
// special timestamp names. It ignores the records that consumers may not see yet.
//
// Errors: a wire.Code, ErrWait, ErrRemote, segment.ErrCold (only without block), and those of engine.
func (p *Partition) OffsetFor(timestamp int64, currentLeaderEpoch int32, committed, block bool) (Located, error) {
	var role int64
	if err := p.fence(currentLeaderEpoch, false, &role); err != nil {
		return nowhere, err
	}
	end := p.highWatermark.Load()
	final := p.isHighWatermarkFinal(end)
	if committed {
		end = p.Log().LastStable(end)
	}
	if timestamp == EarliestTimestamp || timestamp >= 0 {
		if err := p.awaitStart(); err != nil {
			return nowhere, err
		}
	}
	at := nowhere
	var err error
	switch timestamp {
	case LatestTimestamp:
		if !final {
			// A new leader must not return a smaller latest offset than the old leader did.
			return nowhere, wire.OffsetNotAvailable
		}
		return Located{end, -1, int32(role >> roleBits)}, nil
	case EarliestTimestamp, EarliestLocalTimestamp, LatestTieredTimestamp, EarliestPendingUpload:
		if at.Offset = p.boundary(timestamp); at.Offset >= 0 {
			at.LeaderEpoch, err = p.epochAt(at.Offset, int32(role>>roleBits))
		}
	default:
		at, err = p.findTime(timestamp, block)
	}
	switch {
	case err != nil:
		return nowhere, err
	case timestamp == EarliestTimestamp || timestamp == EarliestLocalTimestamp: // also in an empty log
		return at, nil
	case at.Offset < 0:
		return nowhere, nil
	case at.Offset >= end && !final:
		return nowhere, wire.OffsetNotAvailable
	case at.Offset >= end:
		return nowhere, nil
	}
	return at, nil
}

// boundary returns the offset for a special timestamp that names a start or the end of the list. It
// is -1 if there is none.
func (p *Partition) boundary(timestamp int64) int64 {
	local := p.Log().LogStart()
	l := p.RemoteList()
	switch start := logStartOf(l, local); {
	case timestamp == EarliestTimestamp:
		return start
	case timestamp == EarliestLocalTimestamp:
		return max(start, local)
	case timestamp == LatestTieredTimestamp && l.Len() > 0:
		return l.End() - 1
	case timestamp == EarliestPendingUpload && p.Topic.Config().Tiered:
		return max(start, l.End())
	}
	return -1
}

// isHighWatermarkFinal reports whether the high watermark has reached the end that the log had when
// this leader's epoch began. Before that, an earlier leader may have shown consumers more records.
func (p *Partition) isHighWatermarkFinal(highWatermark int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.epochStartSet && highWatermark >= p.mu.epochStart
}

// firstOfEpoch returns the end that the log had when this leader's epoch began.
func (p *Partition) firstOfEpoch() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.epochStart
}

// EpochEnd returns the largest leader epoch up to epoch that the log knows, and its end
// (exclusive). Both are -1 if there is none.
func (p *Partition) EpochEnd(epoch, currentLeaderEpoch int32) (found int32, end int64, err error) {
	var role int64
	if err := p.fence(currentLeaderEpoch, false, &role); err != nil {
		return -1, -1, err
	}
	return p.epochEnd(epoch, int32(role>>roleBits))
}

// epochEnd is EpochEnd on a replica whose leader epoch is own. That epoch counts before its first
// batch is written, because consumers that have fetched from this leader may name it.
func (p *Partition) epochEnd(epoch, own int32) (found int32, end int64, err error) {
	if found, end, err = p.localEpochEnd(epoch, own); found >= 0 && epoch < own {
		found, end = withRemoteEpochs(p.RemoteList(), epoch, found, end)
	}
	return found, end, err
}

func (p *Partition) localEpochEnd(epoch, own int32) (found int32, end int64, err error) {
	switch {
	case epoch == -1 || epoch > own:
		return -1, -1, nil
	case epoch == own:
		return own, p.Log().LogEnd(), nil
	}
	epochs := engine.EpochsOf(p.Log())
	latest, err := epochs.Latest()
	switch {
	case err != nil:
		return -1, -1, err
	case latest < 0: // nothing written yet: the first epoch of the log will be this leader's
		return epoch, p.firstOfEpoch(), nil
	case epoch > latest: // nothing written in this leader's epoch yet
		epoch = latest
	}
	return epochs.End(epoch)
}

// Aborted appends to dst the aborted transactions that overlap offsets [from, to).
func (p *Partition) Aborted(dst []engine.AbortedTxn, from, to int64) ([]engine.AbortedTxn, error) {
	return p.Log().Aborted(dst, from, to)
}

// AbortedIn appends to dst the aborted transactions that overlap the result of a Read from an
// offset.
func (p *Partition) AbortedIn(dst []engine.AbortedTxn, from int64, r *ReadResult) ([]engine.AbortedTxn, error) {
	if r.remoteTxns != nil {
		return r.remoteTxns.appendTo(dst, from, r.remoteEnd), nil
	}
	all, err := p.Log().AbortedIn(dst, from, cmp.Or(r.decided, r.Bound), r.Slice)
	if err == nil && from < p.Log().LogStart() && from < p.RemoteList().End() {
		return dst, ErrWait // local retention has deleted the index since the read
	}
	return all, err
}

// Retain deletes the records that the topic's retention no longer keeps. For a tiered topic it
// deletes only local records, and the leader moves the start through the controller. It may block.
func (p *Partition) Retain(now int64) (deleted int, err error) {
	if err := p.Open(); err != nil {
		return 0, err
	}
	defer p.noteLogStart(p.LogStart())
	if l := p.RemoteList(); l != nil || p.Topic.Config().Tiered {
		return p.retainTiered(l, now)
	}
	return p.Log().Retain(now, p.highWatermark.Load())
}

// Open makes the high watermark known.
//
// Errors: ErrWait (try again when WhenReady calls), and those of engine.
func (p *Partition) Open() error {
	if p.opened.Load() {
		return nil
	}
	p.mu.Lock()
	flush, err := p.openLocked()
	p.mu.Unlock()
	p.flushUnlocked(flush)
	return err
}

// Cleanable reports how much of a compacted partition is dirty. It may block.
func (p *Partition) Cleanable(now int64) (engine.Dirt, error) {
	// The first copy of a topic is still incomplete, and `link return` needs every record.
	if c := p.Topic.Copy(); c != nil && (c.State == meta.Copying || c.State == meta.Returned) {
		return engine.Dirt{}, nil
	}
	if err := p.Open(); err != nil {
		return engine.Dirt{}, err
	}
	return p.Log().Cleanable(now, p.highWatermark.Load())
}

// Clean compacts the partition. It may block. Only one cleaner runs at a time.
func (p *Partition) Clean(c *engine.Cleaner, now int64) (engine.Cleaned, error) {
	return c.CleanKeeping(p.Log(), now, p.highWatermark.Load(), p.keepFrom())
}

// Removed reports whether the topic was deleted, or the replica was taken from this broker.
func (p *Partition) Removed() bool { return p.removed() }

// HighWatermarkOffset makes DeleteRecords delete all records that consumers can see.
const HighWatermarkOffset = -1

// DeleteRecords moves the start of the log up to offset. An offset below the start changes nothing.
// The new start, logStart, is durable when the call returns, and no record below it is served any
// more. Retain later removes the files that lie entirely below it. The call may block.
//
// The start of a tiered topic is in the cluster image. If that is below the offset, the result is the
// offset and ErrRemote. The caller moves that start, and calls again.
//
// Errors: wire.OffsetOutOfRange above the high watermark, wire.PolicyViolation for a topic that is
// only compacted or a read-only copy, the codes of a broker that does not lead, ErrWait (try again
// when WhenReady calls), and those of engine.
func (p *Partition) DeleteRecords(offset int64) (logStart int64, err error) {
	c := p.Topic.Config()
	p.mu.Lock()
	var flush bool
	if err = p.lead(); err == nil {
		flush, err = p.openLocked()
	}
	highWatermark := p.highWatermark.Load()
	p.mu.Unlock()
	p.flushUnlocked(flush)
	if offset == HighWatermarkOffset {
		offset = highWatermark
	}
	switch {
	case err != nil:
		return -1, err
	case c.CleanupCompact && !c.CleanupDelete, p.Topic.Copy().ReadOnly():
		return -1, wire.PolicyViolation
	case offset < 0 || offset > highWatermark:
		return -1, wire.OffsetOutOfRange
	}
	return p.deleteBefore(offset)
}

// deleteBefore is DeleteRecords after its checks.
func (p *Partition) deleteBefore(offset int64) (logStart int64, err error) {
	if p.Topic.Config().Tiered && offset > p.LogStart() {
		return offset, ErrRemote
	}
	if err := p.onCurrentLog(func() error { return p.Log().DeleteBefore(offset) }); err != nil {
		return -1, err
	}
	var wake woken
	p.mu.Lock()
	if p.mu.leading != nil {
		p.mu.leading.notifyRecords(&wake) // the followers delete the same records
	}
	p.mu.Unlock()
	wake.fire()
	return p.LogStart(), nil
}

// Size returns the bytes of the partition's segments, also while the log is closed.
func (p *Partition) Size() int64 { return p.Log().Size() }

// Log returns the log of the partition. A move to another directory replaces it.
func (p *Partition) Log() *engine.Log { return p.log.Load() }
