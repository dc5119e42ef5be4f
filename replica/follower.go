package replica

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// following is the state of a follower behind one leader, in one leader epoch. It is guarded by
// Partition.mu, except where a comment says otherwise.
//
// The follower finds its place in the leader's log in these steps:
//
//  1. ask sends a Subscribe with the end of this log and its last leader epoch.
//  2. If the leader responds with Diverge, the log is cut to where both logs may agree (cut.go). If
//     it responds with OutOfRange, the log is copied again from where the leader's log starts.
//     After Compacted it stores marks or is copied again (compacted.go). Then step 1 follows.
//  3. After Subscribed, this log is a prefix of the leader's, and the state is streaming. receive
//     appends the records that arrive, and ackLocked reports the progress.
//  4. After a gap, an error or the end of the stream, the state is waiting, and step 1 follows:
//     at once, with a Tick of the receiver, or with the next stream.
//
// Each subscription has a new handle. Frames for an older one are ignored.
type following struct {
	p                   *Partition
	receiver            *Receiver
	leaderEpoch         int32
	state               followState
	handle              uint32 // handle of the newest subscription; written under Receiver.mu, too
	held                []held // records that wait for background work of the log
	heldBytes           int
	unacked             int64 // bytes appended since the last acknowledgement
	trimming            bool  // trim is deleting the records that the leader has deleted
	known               bool  // the follower has subscribed: the leader knows the end of this log
	incomplete          bool  // the log ends below the CompactedTo that it has from a leader
	outdated            bool  // the log has to be copied again, but may not yet
	refetchesLast       bool  // the subscription has left out the last batch; see excludeUnverifiedLocked
	leaderHighWatermark int64 // may be above the end of this log
	leaderLogStart      int64
	pendingReset        int64 // see followFromRemote; 0: none
	gapFrom, gapTo      int64 // the last Gap frame; see committedLocked
	// refusesCut and refusedOffset are the result of HaltedAt. ResumeHalted sets lossAccepted.
	refusedOffset            int64
	refusesCut, lossAccepted bool
	// lastFailure says why the last records were not appended. It is empty if they were.
	lastFailure string
	failedTwice bool // the same failure has happened twice in a row

	// These are written under delayedAcks.mu, too.
	ackDue  int64 // ns: see delayAckLocked; 0: no acknowledgement is due
	ackLink list.Link[following]

	// Guarded by Receiver.mu.
	ackQueued, later  bool
	pause             int   // calls of Receiver.Tick until the next attempt
	logEnd, flushedTo int64 // the progress to acknowledge
	buffered          bool  // records above flushedTo may be only in the buffers of this process
}

type followState uint8

const (
	waiting   followState = iota // the follower waits for a stream, for the next attempt, or for the log
	asked                        // Subscribe was sent
	streaming                    // the log is a prefix of the leader's, and records arrive
	cutting                      // the log is being cut or emptied
	// The leader lacks records that were acknowledged. An operator has to decide.
	halted
)

func (s followState) String() string {
	return [...]string{"waiting", "asked", "streaming", "cutting", "halted"}[s]
}

type held struct {
	h    peer.Header
	body []byte
	now  int64
}

// maxHeld limits the bytes that a follower keeps while its log cannot take them. A leader that
// respects the window stays below it.
const maxHeld = burstWindow + 2*partitionWindow + peer.MaxData

// ask subscribes with the current end of the log. Without a stream it does nothing: the start of a
// stream calls it again.
func (f *following) ask() {
	p := f.p
	p.mu.Lock()
	// replaceDamaged handles a damaged log.
	if p.mu.following != f || f.state != waiting || p.mu.cutting || p.removed() || p.needsCopy() {
		p.mu.Unlock()
		return
	}
	flush, err := p.openLocked()
	at := peer.Position{TopicID: p.Topic.ID, Partition: p.Index, LastFetchedEpoch: -1}
	if err == nil {
		at.LogEnd, at.FlushedTo = p.Log().LogEnd(), min(p.Log().FlushedTo(), p.Log().LogEnd())
		at.LogStart, at.HasLogStart = p.Log().LogStart(), true
		// An empty log has no last record, even if it remembers epochs.
		if p.Log().LogStart() < at.LogEnd {
			at.LastFetchedEpoch, err = p.Log().LatestEpoch()
		}
	}
	if err == nil {
		err = reportCompaction(p.Log(), &at)
		f.incomplete = at.Compaction.CompactedTo > at.LogEnd
		f.excludeUnverifiedLocked(&at)
	}
	switch {
	case err == nil && f.receiver.subscribe(f, &at):
		f.state, f.known = asked, true
		f.held, f.heldBytes = nil, 0
	case err != nil && !errors.Is(err, ErrWait):
		f.receiver.retry(f)
	}
	p.mu.Unlock()
	p.flushUnlocked(flush)
	if errors.Is(err, ErrWait) {
		p.Log().WhenReady(f.ask)
	}
}

// isCurrentLocked reports whether a frame belongs to the newest subscription and f is in one of the
// states.
func (f *following) isCurrentLocked(h *peer.Header, states ...followState) bool {
	if f.p.mu.following != f || f.handle != h.Handle || f.leaderEpoch != h.LeaderEpoch || f.p.removed() {
		return false
	}
	return slices.Contains(states, f.state)
}

// subscribed handles the response that the log is a prefix of the leader's. The leader's high
// watermark applies to this log only from here on (KAFKA-14704).
func (f *following) subscribed(h *peer.Header) {
	p := f.p
	var wake woken
	p.mu.Lock()
	if f.refetchesLast {
		p.mu.Unlock()
		f.changeLog(h, f.truncateUnverified, asked)
		return
	}
	// A leader of an earlier release does not tell how far its log is compacted.
	if f.incomplete && h.Detail != peer.CompactionChecked {
		p.mu.Unlock()
		f.changeLog(h, func(*peer.Header) error { return p.forgetSourceMarks() }, asked)
		return
	}
	flush := false
	if f.isCurrentLocked(h, asked) {
		f.state = streaming
		f.outdated = false
		f.pendingReset = 0
		f.followLocked(h.HighWatermark, h.LogStart, &wake)
		f.reportGivenUpLocked()
		if p.LogStart() > 0 {
			f.reportStartLocked()
		}
		HealSoon(p)
		f.ackLocked()
		flush = p.flushForLeaderLocked(h, p.Topic.Config())
	}
	p.mu.Unlock()
	p.flushUnlocked(flush)
	wake.fire()
}

// flushForLeaderLocked starts a flush that only the durability of the leader asks for. Brokers
// differ in it while a new configuration file reaches one after the other. If the result is true,
// the caller queues the flush after unlock.
func (p *Partition) flushForLeaderLocked(h *peer.Header, c *config.TopicConfig) bool {
	if h.Code != peer.AwaitsFlush || c.Durability == config.Fsync || p.Log().FlushedTo() >= p.Log().LogEnd() {
		return false
	}
	return p.mu.flush.request()
}

// again makes f subscribe again: at once, or with the next Tick of the receiver.
func (f *following) again(h *peer.Header, atOnce bool) {
	p := f.p
	p.mu.Lock()
	meant := f.isCurrentLocked(h, asked, streaming)
	if meant {
		f.state = waiting
		f.held, f.heldBytes = nil, 0
		if !atOnce {
			f.receiver.retry(f)
		}
	}
	p.mu.Unlock()
	if meant && atOnce {
		f.ask()
	}
}

// checkData verifies the records of a frame before any of them is appended. It accepts only whole
// batches with correct checksums and with the offsets that the header says. Leader epochs must not
// go down or exceed the epoch of the leader.
func checkData(h *peer.Header, body []byte) error {
	next, epoch := h.BaseOffset, int32(-1)
	for len(body) > 0 {
		b, rest, err := record.Next(body)
		if err == nil {
			err = b.CheckHeader()
		}
		switch {
		case err != nil:
			return err
		case b.BaseOffset() < next && !(b.IsFiller() && b.NextOffset() > next): // the append clips a filler
			return fmt.Errorf("batch at %d, expected %d or more", b.BaseOffset(), next)
		case b.LeaderEpoch() < epoch || b.LeaderEpoch() > h.LeaderEpoch:
			return fmt.Errorf("batch of epoch %d after %d from the leader of epoch %d", b.LeaderEpoch(), epoch, h.LeaderEpoch)
		}
		next = b.NextOffset()
		epoch = b.LeaderEpoch()
		body = rest
	}
	if next != h.BaseOffset+int64(h.Detail) {
		return fmt.Errorf("batches up to %d, the header says %d", next, h.BaseOffset+int64(h.Detail))
	}
	return nil
}

// receive appends the records that the leader has sent, or skips a gap. It does not keep body.
func (f *following) receive(h *peer.Header, body []byte, now int64) {
	p := f.p
	if err := checkData(h, body); err != nil && h.Kind != peer.Gap {
		f.refuse(h, wire.CorruptMessage, "refused records from the leader", err)
		return
	}
	p.mu.Lock()
	if !f.isCurrentLocked(h, streaming) {
		p.mu.Unlock()
		return
	}
	if len(f.held) > 0 {
		f.held = append(f.held, held{*h, bytes.Clone(body), now})
		f.heldBytes += len(body)
		tooMuch := f.heldBytes > maxHeld
		p.mu.Unlock()
		if tooMuch {
			f.again(h, false)
		}
		return
	}
	var wake woken
	flush, later, err := f.appendDataLocked(*h, body, now, &wake)
	p.mu.Unlock()
	f.afterAppend(h, flush, later, err)
	wake.fire()
}

// afterAppend does the work that follows appendDataLocked. The caller holds no lock.
func (f *following) afterAppend(h *peer.Header, flush, later bool, err error) {
	p := f.p
	p.flushUnlocked(flush)
	if later {
		p.table.o.Flush.later(p)
	}
	switch {
	case errors.Is(err, ErrWait):
		p.Log().WhenReady(f.resume)
	case errors.Is(err, errSkipping):
		p.table.o.Go(f.skipJob(*h))
	case errors.Is(err, errGap):
		f.again(h, true)
	// Deleted records of another history are left in the first segment, and have a later leader
	// epoch.
	case errors.Is(err, wire.FencedLeaderEpoch) && p.Log().LogStart() == p.Log().LogEnd():
		f.changeLog(h, func(*peer.Header) error { return p.resetTo(p.Log().LogEnd()) }, streaming)
	// The leader continues without this replica, so that acks=all requests do not wait for room on
	// this disk.
	case errors.Is(err, engine.ErrDiskFull):
		f.refuse(h, wire.KafkaStorageError, "the disk is full or the machine has reached a limit: this replica is out of sync until there is room", err)
	case err != nil:
		f.refuse(h, wire.None, "cannot append records from the leader", err)
	}
}

// refuse subscribes again for records that were not appended. It sends the code of the refusal to
// the leader, except None. A lasting cause such as a damaged disk is logged once, and then the
// follower subscribes less often.
func (f *following) refuse(h *peer.Header, code wire.Code, what string, err error) {
	p := f.p
	reason := fmt.Sprint(what, h.BaseOffset, err)
	p.mu.Lock()
	// The leader sent these records before it knew of the refusal.
	if !f.isCurrentLocked(h, streaming) {
		p.mu.Unlock()
		return
	}
	f.failedTwice = f.lastFailure == reason
	f.lastFailure = reason
	known := f.failedTwice
	p.mu.Unlock()
	if !known {
		p.table.o.Log.Error(what, "topic", p.Topic.Name, "partition", p.Index, "offset", h.BaseOffset, "leaderEpoch", h.LeaderEpoch, "err", err)
	}
	if code != wire.None {
		f.receiver.nack(h, code)
	}
	f.again(h, false)
}

// errGap means that records between the end of the log and the received ones are missing.
var errGap = errors.New("replica: a gap")

// appendDataLocked appends the batches of one Data frame. With ErrWait it keeps the rest of them in
// f.held.
func (f *following) appendDataLocked(h peer.Header, body []byte, now int64, wake *woken) (flush, later bool, err error) {
	if h.Kind == peer.Gap {
		return false, false, f.beginSkipLocked(h)
	}
	p := f.p
	end := h.BaseOffset + int64(h.Detail)
	switch logEnd := p.Log().LogEnd(); {
	case end <= logEnd: // the records are in the log already
		body = nil
	case h.BaseOffset != logEnd:
		return false, false, errGap
	}
	var bytesIn int64
	for len(body) > 0 {
		var b record.Batch
		var rest []byte
		b, rest, err = record.Next(body)
		if err == nil {
			err = p.Log().AppendFollower(b, now)
		}
		if err != nil {
			break
		}
		bytesIn += int64(len(b))
		body = rest
	}
	c := p.Topic.Config()
	if bytesIn > 0 {
		f.lastFailure, f.failedTwice = "", false
		p.mu.flush.noteBytes(bytesIn)
		f.unacked += bytesIn
		flush, later = p.dirtyLocked(c)
		flush = flush || p.flushForLeaderLocked(&h, c)
		if p.mu.state.AllowsLate && c.Durability == config.Fsync {
			appendedAt := p.table.o.Flush.o.Clock()
			p.noteUnflushedLocked(appendedAt)
			f.delayAckLocked(appendedAt)
		}
	}
	if errors.Is(err, ErrWait) {
		h.BaseOffset = p.Log().LogEnd()
		h.Detail = int32(end - h.BaseOffset)
		f.held = append([]held{{h, bytes.Clone(body), now}}, f.held...)
		f.heldBytes += len(body)
	}
	f.followLocked(h.HighWatermark, h.LogStart, wake)
	// Otherwise the flush acknowledges the records. So the leader pauses while this disk is far behind.
	if c.Durability != config.Fsync || (f.unacked >= partitionWindow/4 && p.mu.flush.unflushed < osFlushBytes) || bytesIn == 0 {
		f.ackLocked()
	}
	return flush, later, err
}

// resume appends the records that were held during background work of the log.
func (f *following) resume() {
	p := f.p
	for {
		p.mu.Lock()
		if p.mu.following != f || f.state != streaming || len(f.held) == 0 || p.mu.cutting {
			p.mu.Unlock()
			return
		}
		first := f.held[0]
		f.held[0] = held{} // otherwise the array would keep the frame for as long as the partition follows
		f.held = f.held[1:]
		f.heldBytes -= len(first.body)
		var wake woken
		flush, later, err := f.appendDataLocked(first.h, first.body, first.now, &wake)
		p.mu.Unlock()
		f.afterAppend(&first.h, flush, later, err)
		wake.fire()
		if err != nil {
			return
		}
	}
}

// receiveHighWatermark handles a high watermark that came without records.
func (f *following) receiveHighWatermark(e *peer.Entry) {
	p := f.p
	h := peer.Header{Handle: e.Handle, LeaderEpoch: e.LeaderEpoch}
	var wake woken
	p.mu.Lock()
	if f.isCurrentLocked(&h, streaming) {
		f.followLocked(e.End, e.Other, &wake)
	}
	p.mu.Unlock()
	wake.fire()
}

// ackLocked reports the end of this log to the leader.
func (f *following) ackLocked() {
	p := f.p
	// The records may never reach the disk, so they do not count, whatever the durability of the
	// topic.
	if p.Log().Failed() {
		return
	}
	f.unacked = 0
	f.endAckDelayLocked()
	buffered := p.hasBuffered() // before FlushedTo, which a flush may raise meanwhile
	f.receiver.ack(f, p.Log().LogEnd(), p.Log().FlushedTo(), buffered)
}

// followLocked applies the start of the leader's log, and then its high watermark, both as far as
// this log goes. The order matters: records below the start of the leader's log cannot be compared
// with it, so consumers must not see them.
func (f *following) followLocked(highWatermark, logStart int64, wake *woken) {
	p := f.p
	f.leaderHighWatermark, f.leaderLogStart = max(f.leaderHighWatermark, highWatermark), max(f.leaderLogStart, logStart)
	switch {
	case f.trimming:
	case min(f.leaderLogStart, p.Log().LogEnd()) > p.Log().LogStart():
		f.trimming = true
		p.table.o.Go(f.trim)
	default:
		p.publishHighWatermarkLocked(f.committedLocked(), wake)
	}
}

// trim deletes the records that the leader has deleted. It may block.
func (f *following) trim() {
	p := f.p
	for {
		var wake woken
		p.mu.Lock()
		start, to := p.Log().LogStart(), min(f.leaderLogStart, p.Log().LogEnd())
		// These records were below the high watermark of an earlier leader.
		p.publishHighWatermarkLocked(start, &wake)
		on := to > start && p.mu.following == f && f.state == streaming
		f.trimming = on
		if !on && p.mu.following == f && f.state == streaming {
			p.publishHighWatermarkLocked(f.committedLocked(), &wake)
		}
		p.mu.Unlock()
		wake.fire()
		if !on {
			return
		}
		if err := p.onCurrentLog(func() error { return p.Log().DeleteBefore(to) }); err != nil {
			p.table.o.Log.Error("cannot delete the records that the leader has deleted", "topic", p.Topic.Name, "partition", p.Index, "offset", to, "err", err)
			p.mu.Lock()
			// The response to a new subscription tries again. An idle leader sends no other frame.
			f.trimming = false
			if p.mu.following == f && f.state == streaming {
				f.state, f.failedTwice = waiting, true
				f.held, f.heldBytes = nil, 0
				f.receiver.retry(f)
			}
			p.mu.Unlock()
			return
		}
	}
}
