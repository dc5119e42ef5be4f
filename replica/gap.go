package replica

import (
	"errors"
	"fmt"
	"math"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
)

// Compaction can leave a gap of any size, but a Data frame and a segment span less than 2^31 offsets.
// The leader sends a wider gap as a Gap frame, and the follower begins a new segment after it. A
// gap at the end of the leader's log is sent in the same way, because no batch follows it.

// maxFrameOffsets is the largest Detail of a Data frame.
const maxFrameOffsets = math.MaxInt32

var errGapLevel = fmt.Errorf("a gap of 2^31 offsets or more follows, which needs cluster level %d; finish the upgrade of all nodes", meta.GapLevel)

// fitFrame completes the header of a Data frame for the batches from base up to next. If the gap
// before base is too wide for that frame, h becomes the header of a Gap frame that ends at base.
func (sub *subscription) fitFrame(h *peer.Header, length int, base, next int64) error {
	switch {
	case length > peer.MaxData:
		return unsendableError{fmt.Errorf("a batch has %d bytes, and replication takes %d; remove it with millrace topic trim", length, peer.MaxData)}
	case next > h.BaseOffset && next-h.BaseOffset <= maxFrameOffsets:
		h.Length, h.Detail = length, int32(next-h.BaseOffset)
	case base <= h.BaseOffset:
		return unsendableError{fmt.Errorf("a batch claims the offsets %d to %d; remove it with millrace topic trim", base, next-1)}
	case !sub.sendsGaps():
		return unsendableError{errGapLevel}
	default:
		*h = gapFrame(h, base)
	}
	return nil
}

// gapFrame returns the Gap from the base offset of a Data frame up to an offset.
func gapFrame(data *peer.Header, to int64) peer.Header {
	return peer.Header{Kind: peer.Gap, Handle: data.Handle, LeaderEpoch: data.LeaderEpoch, BaseOffset: data.BaseOffset, HighWatermark: to}
}

func (sub *subscription) sendsGaps() bool { return sub.p.table.image.Load().Level() >= meta.GapLevel }

// errSkipping means that the caller must start skipJob.
var errSkipping = errors.New("replica: skips a gap")

// beginSkipLocked handles a Gap frame. While the log changes, the frame stays in f.held, so that the
// following ones wait behind it.
func (f *following) beginSkipLocked(h peer.Header) error {
	switch logEnd := f.p.Log().LogEnd(); logEnd {
	case h.HighWatermark:
		f.ackLocked()
		return nil
	case h.BaseOffset:
		f.gapFrom, f.gapTo = h.BaseOffset, h.HighWatermark
		f.held = append([]held{{h: h}}, f.held...)
		f.p.mu.cutting = true
		return errSkipping
	}
	return errGap
}

// skipJob returns the job that raises the end of the log. The subscription continues afterwards,
// because a new one might be told to truncate the gap; see committedLocked.
func (f *following) skipJob(h peer.Header) func() {
	return func() {
		p := f.p
		p.mu.Lock()
		isCurrent := f.isCurrentLocked(&h, streaming)
		p.mu.Unlock()
		if isCurrent {
			f.afterAppend(&h, false, false, p.onCurrentLog(func() error { return engine.SkipTo(p.Log(), h.HighWatermark) }))
		}
		p.logChanged(nil, nil)
		f.resume()
	}
}

// committedLocked returns the leader's high watermark as far as this log goes. A skipped gap counts
// only with the batch behind it. The leader epoch of that batch may have begun inside the gap, and a
// follower that subscribes without the batch then has to truncate its log there.
func (f *following) committedLocked() int64 {
	end := f.p.Log().LogEnd()
	if end == f.gapTo && f.leaderHighWatermark > end {
		return f.gapFrom
	}
	return min(f.leaderHighWatermark, end)
}

// hasNoBatch reports whether the log has no batch, also if a skipped gap has raised its end above its
// start. A follower with such a log subscribes as an empty one.
func (p *Partition) hasNoBatch() bool {
	latest, err := p.Log().LatestEpoch()
	return err == nil && latest < 0 && p.Log().Size() == 0
}

// Skip raises the end of the log to an offset, for a batch that engine.NeedsSkip. It blocks.
func (w CopyWriter) Skip(offset int64) error {
	p := w.Partition
	err := w.locked(func() error {
		switch {
		case p.table.image.Load().ReachableLevel() < meta.GapLevel:
			return errGapLevel
		case p.Log().NearlyFull():
			return engine.ErrDiskFull
		}
		p.mu.cutting = true
		return nil
	})
	if err != nil {
		return err
	}
	err = p.onCurrentLog(func() error { return engine.SkipTo(p.Log(), offset) })
	p.logChanged(nil, nil)
	var wake woken
	p.mu.Lock()
	if p.mu.leading != nil {
		p.mu.leading.notifyRecords(&wake)
	}
	p.mu.Unlock()
	wake.fire()
	return err
}
