package replica

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Next appends the frames to send next to dst. If file has a length, the last frame is the header
// of a Data frame, and file is its body: the caller sends it and releases it. If the result is
// empty, Wake is called when there is more.
//
// wait allows the call to wait for the disk. Without it, large batches and records that are not in
// memory stay for a call that may wait, and more is true.
func (s *Sender) Next(dst []byte, wait bool) (frames []byte, file vfs.Slice, more bool) {
	return s.first.Next(dst, wait)
}

// Next is Sender.Next for this stream.
func (st *SenderStream) Next(dst []byte, wait bool) (frames []byte, file vfs.Slice, more bool) {
	s := st.sender
	var wake woken
	s.mu.Lock()
	frames, file, more = st.nextLocked(dst, wait)
	if len(s.mu.streams) > 1 {
		s.wakeIfReadyLocked(&wake) // The call may have given work to other streams.
	}
	s.mu.Unlock()
	wake.fire()
	return frames, file, more
}

func (st *SenderStream) nextLocked(dst []byte, wait bool) (frames []byte, file vfs.Slice, more bool) {
	// The high watermarks of other streams must not wait until this one runs out of records.
	dst = st.appendMarksLocked(st.appendResponsesLocked(dst))
	for {
		// The responses that were queued while pull ran without the lock go first: records must not
		// arrive before the response to their subscription.
		dst = st.appendResponsesLocked(dst)
		ready := st.isReadyLocked()
		copying := (wait || !ready) && st.copyIsNextLocked(ready)
		if !ready && !copying {
			break
		}
		switch {
		case len(dst) >= together:
			return dst, vfs.Slice{}, false // the next call continues
		case copying && !wait:
			more = true
		case copying && st.copies.sub != nil:
			dst = st.appendPartLocked(dst)
		default:
			if sub := st.popLocked(copying); sub != nil {
				dst, file, more = st.appendRecordsLocked(dst, sub, copying, wait)
			}
		}
		if more || file.Length > 0 {
			return dst, file, more
		}
	}
	if !st.copies.waiting() {
		st.meter.Drained()
	}
	dst = st.appendMarksLocked(dst)
	st.idle = len(dst) == 0
	return dst, vfs.Slice{}, false
}

// isReadyLocked reports whether a subscription that is not a copy can have its turn.
func (st *SenderStream) isReadyLocked() bool { return st.ready.len() > 0 && st.inFlight < streamWindow }

// appendResponsesLocked appends the queued frames without records, if this is the first stream.
func (st *SenderStream) appendResponsesLocked(dst []byte) []byte {
	if s := st.sender; st == &s.first {
		dst = append(dst, s.mu.out...)
		s.mu.out = s.mu.out[:0]
	}
	return dst
}

// appendMarksLocked appends the queued high watermarks, if this is the first stream.
func (st *SenderStream) appendMarksLocked(dst []byte) []byte {
	if s := st.sender; st == &s.first {
		dst = peer.AppendEntries(dst, peer.Marks, s.mu.marks)
		s.mu.marks = s.mu.marks[:0]
	}
	return dst
}

// popLocked takes the next subscription from the queue of the copies, or from the other one. It returns
// nil if that subscription must not send now.
func (st *SenderStream) popLocked(copying bool) *subscription {
	queue := &st.ready
	if copying {
		queue = &st.copies.ready
	}
	sub := queue.pop()
	sub.queued = false
	switch {
	case !sub.streaming, sub == st.copies.sub: // The last part of its frame queues it again.
		return nil
	case st.shedLocked(sub):
		return nil
	case !copying && sub.catchingUp() && st.sender.pacesCopies():
		sub.queued = true
		st.copies.ready.push(sub)
		return nil
	}
	return sub
}

// roomLocked returns the size of the next frame of a subscription, and the counter of its window. With
// alone the first batch may be larger. room is not positive if the window is full.
func (st *SenderStream) roomLocked(sub *subscription, copying bool) (room int, alone bool, window *int) {
	window, room = &st.inFlight, partitionWindow
	if copying {
		window, room = &st.copies.inFlight, st.copies.pacer.PartSize()
	}
	// A copy that is not paced would only make the queues longer with a larger window.
	if *window < burstWindow && (copying || !sub.catchingUp()) {
		return room, true, window
	}
	return min(room, partitionWindow-sub.inFlight, streamWindow-*window), sub.inFlight == 0, window
}

// appendRecordsLocked appends the next frame of a subscription, if it has one. The results are those of
// Next. The lock is released while the log is read and the records are copied, because each append needs it.
func (st *SenderStream) appendRecordsLocked(dst []byte, sub *subscription, copying, wait bool) (frames []byte, file vfs.Slice, more bool) {
	s := st.sender
	room, alone, window := st.roomLocked(sub, copying)
	if sub.blocked = room <= 0 || len(sub.ahead) >= maxAhead; sub.blocked {
		s.markLocked(sub)
		return dst, vfs.Slice{}, false
	}
	if !wait {
		room, alone = min(room, smallData), false
	}
	next := sub.next
	inFlight := sub.inFlight
	out := outgoing{frames: dst, from: next, room: room, alone: alone, wait: wait}
	out.ping, out.pings = st.nextPingLocked(s.now())
	if copying {
		out.partSize, out.split = st.copies.pacer.PartSize(), st.copies.body[:0]
	}
	st.reading = sub
	s.mu.Unlock()
	err := out.read(sub)
	s.mu.Lock()
	st.reading = nil
	switch {
	case !sub.streaming:
		out.file.Release()
	case out.held:
		sub.blocked = true
		s.markLocked(sub)
	case errors.Is(err, ErrWait):
		s.mu.Unlock()
		sub.p.Log().WhenReady(func() { s.again(sub) })
		s.mu.Lock()
	case !wait && errors.Is(err, segment.ErrCold):
		s.queueLocked(sub)
		return dst, vfs.Slice{}, true
	case err != nil:
		s.failedLocked(sub, err)
	case out.header.Kind == peer.Gap:
		sub.next = out.header.HighWatermark
		sub.ahead = append(sub.ahead, sent{end: sub.next, window: window})
		s.queueLocked(sub)
		return out.frames, vfs.Slice{}, false
	case out.header.Length > 0:
		return st.commitLocked(sub, &out, window), out.file, false
	case !wait && next < sub.p.Log().LogEnd():
		s.queueLocked(sub)
		return out.frames, vfs.Slice{}, true
	default:
		// The next batch does not fit into the window yet. An acknowledgement during the read has
		// made room, and it may have been the last one.
		if sub.blocked = next < sub.p.Log().LogEnd(); sub.blocked && sub.inFlight < inFlight {
			s.queueLocked(sub)
		}
		s.markLocked(sub)
		return out.frames, vfs.Slice{}, false
	}
	return dst, vfs.Slice{}, false
}

// outgoing is the next frame of a subscription, which is prepared without Sender.mu.
type outgoing struct {
	// These fields are the arguments of pull.
	from        int64
	room        int
	alone, wait bool

	partSize int         // 0 unless the frame belongs to a paced copy
	ping     peer.Header // precedes the frame if pings is set
	pings    bool

	held, charged bool        // the results of throttle.holds
	header        peer.Header // its Length is 0 if there are no records
	// frames is the result of Next with this frame. A large body is in file instead. A frame that is
	// sent in parts is not in frames, and its body is in split.
	frames []byte
	file   vfs.Slice
	split  []byte
}

// read reads the records of the frame, and copies those that are not sent from their file.
func (out *outgoing) read(sub *subscription) error {
	s := sub.sender
	if out.held, out.charged = s.table.throttle.holds(sub); out.charged {
		out.room = min(out.room, together) // so that a rate is overdrawn by little
	}
	var slice vfs.Slice
	var converted []byte
	var err error
	if !sub.hasPulled { // each failure ends the subscription, so only a new one can meet it again
		err = s.table.unsendables.recent(sub.p, out.from)
	}
	if !out.held && err == nil {
		sub.hasPulled = true
		out.header, slice, converted, err = sub.pull(out.from, out.room, out.alone, out.wait)
		if unsendable, ok := err.(unsendableError); ok {
			s.table.unsendables.note(sub.p, out.from, unsendable)
		}
	}
	if s.o.Interleave != nil {
		s.o.Interleave()
	}
	if out.held || err != nil {
		return err
	}
	out.frames = s.appendGivenUp(out.frames, sub)
	h := out.header
	if h.Kind == peer.Gap {
		out.frames = h.Append(out.frames)
	}
	if h.Length == 0 {
		return nil
	}
	if out.partSize > 0 && h.Length > out.partSize {
		out.split, err = appendSlice(append(out.split, converted...), slice)
		slice.Release()
		return err
	}
	if out.partSize > 0 {
		h = peer.PartOf(h, h.Length, true)
	}
	if out.pings {
		out.frames = out.ping.Append(out.frames)
	}
	out.frames = append(h.Append(out.frames), converted...)
	if slice.Length > smallData {
		out.file = slice
		return nil
	}
	out.frames, err = appendSlice(out.frames, slice)
	slice.Release()
	return err
}

// commitLocked counts a frame with records as sent, and returns the frames for Next.
func (st *SenderStream) commitLocked(sub *subscription, out *outgoing, window *int) (frames []byte) {
	s, h := st.sender, &out.header
	sub.next = h.BaseOffset + int64(h.Detail)
	sub.sentHighWatermark = h.HighWatermark
	sub.sentLogStart = h.LogStart
	sub.ahead = append(sub.ahead, sent{sub.next, h.Length, window})
	sub.inFlight += h.Length
	*window += h.Length
	if out.charged {
		s.table.throttle.charge(sub, h.Length)
	}
	c := &st.copies
	if len(out.split) > 0 {
		c.sub, c.header = sub, *h
		c.body, c.sent = out.split, 0
		return out.frames
	}
	now := s.now()
	if out.partSize > 0 {
		c.pacer.Sent(h.Length, now)
	}
	st.countSentLocked(h.Length, out.pings, now)
	s.queueLocked(sub) // behind the others: there may be more
	return out.frames
}

// markLocked sends a high watermark, or a start of the log, that no records carry.
func (s *Sender) markLocked(sub *subscription) {
	highWatermark := sub.p.highWatermark.Load()
	logStart := min(sub.p.startForFollowers(sub.p.Log().LogStart()), highWatermark)
	if epoch, leads := sub.p.Leads(); !leads || epoch != sub.leaderEpoch || (highWatermark <= sub.sentHighWatermark && logStart <= sub.sentLogStart) {
		return
	}
	sub.sentHighWatermark, sub.sentLogStart = highWatermark, logStart
	s.mu.marks = append(s.mu.marks, peer.Entry{Handle: sub.handle, LeaderEpoch: sub.leaderEpoch, End: highWatermark, Other: logStart})
}

// again continues with a partition after background work of its log, or after a refill of its rate.
func (s *Sender) again(sub *subscription) {
	var wake woken
	s.notify(sub, &wake)
	wake.fire()
}

// failedLocked ends a subscription because the log cannot be read.
func (s *Sender) failedLocked(sub *subscription, err error) {
	h := peer.Header{Kind: peer.Refused, Code: wire.KafkaStorageError, Handle: sub.handle, LeaderEpoch: sub.leaderEpoch}
	var code wire.Code
	// The next records were deleted, or this broker does not lead any more. The next subscription
	// of the follower finds out.
	if errors.As(err, &code) {
		h.Code = code
	}
	s.mu.out = h.Append(s.mu.out)
	s.dropLocked(sub)
}

// pull reads the batches from an offset on that fit into room, and makes the header of their frame.
// With alone, the first batch need not fit. slice holds whole batches in memory. Without wait,
// records that are not in memory give segment.ErrCold.
//
// Entries of formats 0 and 1 are converted to batches of format 2, because followers of every
// release can append these. They are in converted, and slice is empty. So is a clipped filler. The
// header may also be that of a Gap.
func (sub *subscription) pull(from int64, room int, alone, wait bool) (h peer.Header, slice vfs.Slice, converted []byte, err error) {
	p := sub.p
	h = peer.Header{Kind: peer.Data, Code: flushCode(p.Topic.Config()), Handle: sub.handle, LeaderEpoch: sub.leaderEpoch, BaseOffset: from}
	if end := p.Log().LogEnd(); from < end {
		start := p.Log().LogStart()
		if slice, err = p.Log().Read(max(from, start), end, room, alone, wait); err != nil {
			return h, slice, nil, err
		}
		endsWithGap := slice.Length == 0 && from >= start
		var base, next int64
		var length int
		length, base, next, err = wholeBatches(slice, from)
		if err == nil && length == 0 {
			converted, base, next, err = legacyBatches(p.Log(), slice, from, room, wait)
			slice.Release()
			slice, length = vfs.Slice{}, len(converted)
		} else {
			slice.Length = length
		}
		if err == nil && length == record.HeaderSize && ((from >= start && base < from) || next-from > maxFrameOffsets) {
			if converted, err = clipFiller(slice, from); converted != nil {
				slice.Release()
				slice, next = vfs.Slice{}, record.Batch(converted).NextOffset()
			}
		}
		// The next records were deleted. If all were, no later batch may come that would show it.
		if err == nil && from < start && (start >= end || (length > 0 && base > from)) {
			err = wire.OffsetOutOfRange
		}
		if c := &sub.compaction; err == nil && c.reported && p.Log().RemovedSince(c.version, from) {
			err = wire.OffsetOutOfRange
		}
		switch {
		case err != nil:
		case length > 0:
			err = sub.fitFrame(&h, length, base, next)
		case alone && wait && endsWithGap && sub.sendsGaps():
			h = gapFrame(&h, end)
		}
		if err != nil || h.Length == 0 {
			slice.Release()
			slice, converted = vfs.Slice{}, nil
			if err != nil || h.Kind != peer.Gap {
				return h, slice, nil, err
			}
		}
	}
	if h.Kind == peer.Data {
		h.HighWatermark = p.highWatermark.Load()
		h.LogStart = min(p.startForFollowers(p.Log().LogStart()), h.HighWatermark)
	}
	// The records belong to this leader epoch if it has not changed since, because only a follower
	// cuts its log.
	if epoch, leads := p.Leads(); !leads || epoch != sub.leaderEpoch {
		slice.Release()
		return h, vfs.Slice{}, nil, wire.NotLeaderOrFollower
	}
	return h, slice, converted, nil
}

// appendSlice appends the bytes of a slice to dst.
func appendSlice(dst []byte, s vfs.Slice) ([]byte, error) {
	if b := s.Bytes(); b != nil || s.Length == 0 {
		return append(dst, b...), nil
	}
	dst = slices.Grow(dst, s.Length)
	n, err := s.ReadAt(dst[len(dst):len(dst)+s.Length], 0)
	return dst[:len(dst)+n], err
}
