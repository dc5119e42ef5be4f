package replica

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// Next appends the frames to send next to dst. If file has a length, the last frame is the header
// of a Data frame, and file is its body: the caller sends it and releases it. If the result is
// empty, Wake is called when there is more.
//
// wait allows the call to wait for the disk. Without it, large batches and records that are not in
// memory stay for a call that may wait, and more is true.
func (s *Sender) Next(dst []byte, wait bool) (frames []byte, file vfs.Slice, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		// The responses that were queued while pull ran without the lock go first: records must not
		// arrive before the response to their subscription.
		dst = append(dst, s.mu.out...)
		s.mu.out = s.mu.out[:0]
		ready := s.mu.ready.len() > 0 && s.mu.inFlight < streamWindow
		copying := (wait || !ready) && s.copyIsNextLocked(ready)
		if !ready && !copying {
			break
		}
		switch {
		case len(dst) >= together:
			return dst, vfs.Slice{}, false // the next call continues
		case copying && !wait:
			more = true
		case copying && s.mu.copies.sub != nil:
			dst = s.appendPartLocked(dst)
		default:
			if sub := s.popLocked(copying); sub != nil {
				dst, file, more = s.appendRecordsLocked(dst, sub, copying, wait)
			}
		}
		if more || file.Length > 0 {
			return dst, file, more
		}
	}
	dst = peer.AppendEntries(dst, peer.Marks, s.mu.marks)
	s.mu.marks = s.mu.marks[:0]
	s.mu.idle = len(dst) == 0
	return dst, vfs.Slice{}, false
}

// popLocked takes the next subscription from the queue of the copies, or from the other one. It returns
// nil if that subscription must not send now.
func (s *Sender) popLocked(copying bool) *subscription {
	queue := &s.mu.ready
	if copying {
		queue = &s.mu.copies.ready
	}
	sub := queue.pop()
	sub.queued = false
	switch {
	case !sub.streaming, sub == s.mu.copies.sub: // The last part of its frame queues it again.
		return nil
	case !copying && sub.catchingUp() && s.pacesCopies():
		sub.queued = true
		s.mu.copies.ready.push(sub)
		return nil
	}
	return sub
}

// roomLocked returns the size of the next frame of a subscription, and the counter of its window. With
// alone the first batch may be larger. room is not positive if the window is full.
func (s *Sender) roomLocked(sub *subscription, copying bool) (room int, alone bool, window *int) {
	window, room = &s.mu.inFlight, partitionWindow
	if copying {
		window, room = &s.mu.copies.inFlight, s.mu.copies.pacer.PartSize()
	}
	// A copy that is not paced would only make the queues longer with a larger window.
	if *window < burstWindow && (copying || !sub.catchingUp()) {
		return room, true, window
	}
	return min(room, partitionWindow-sub.inFlight, streamWindow-*window), sub.inFlight == 0, window
}

// appendRecordsLocked appends the next frame of a subscription, if it has one. The results are those of
// Next. The lock is released while the log is read.
func (s *Sender) appendRecordsLocked(dst []byte, sub *subscription, copying, wait bool) (frames []byte, file vfs.Slice, more bool) {
	room, alone, window := s.roomLocked(sub, copying)
	if sub.blocked = room <= 0 || len(sub.ahead) >= maxAhead; sub.blocked {
		s.markLocked(sub)
		return dst, vfs.Slice{}, false
	}
	if !wait {
		room, alone = min(room, smallData), false
	}
	next := sub.next
	inFlight := sub.inFlight
	s.mu.Unlock()
	var h peer.Header
	var slice vfs.Slice
	var converted []byte
	var err error
	held, charged := s.table.throttle.holds(sub)
	if charged {
		room = min(room, together) // so that a rate is overdrawn by little
	}
	if !held {
		h, slice, converted, err = sub.pull(next, room, alone, wait)
	}
	if s.o.Interleave != nil {
		s.o.Interleave()
	}
	s.mu.Lock()
	if !sub.streaming {
		slice.Release()
		return dst, vfs.Slice{}, false
	}
	if held {
		sub.blocked = true
		s.markLocked(sub)
		return dst, vfs.Slice{}, false
	}
	if errors.Is(err, ErrWait) {
		s.mu.Unlock()
		sub.p.Log().WhenReady(func() { s.again(sub) })
		s.mu.Lock()
		return dst, vfs.Slice{}, false
	}
	if !wait && (errors.Is(err, segment.ErrCold) || (err == nil && h.Length == 0 && next < sub.p.Log().LogEnd())) {
		s.queueLocked(sub)
		return dst, vfs.Slice{}, true
	}
	if err != nil {
		s.failedLocked(sub, err)
		return dst, vfs.Slice{}, false
	}
	dst = s.appendGivenUpLocked(dst, sub)
	if h.Length == 0 {
		// The next batch does not fit into the window yet. An acknowledgement during the read has
		// made room, and it may have been the last one.
		if sub.blocked = next < sub.p.Log().LogEnd(); sub.blocked && sub.inFlight < inFlight {
			s.queueLocked(sub)
		}
		s.markLocked(sub)
		return dst, vfs.Slice{}, false
	}
	sub.next = h.BaseOffset + int64(h.Detail)
	sub.sentHighWatermark = h.HighWatermark
	sub.sentLogStart = h.LogStart
	sub.ahead = append(sub.ahead, sent{sub.next, h.Length, window})
	sub.inFlight += h.Length
	*window += h.Length
	if charged {
		s.table.throttle.charge(sub, h.Length)
	}
	if copying && h.Length > s.mu.copies.pacer.PartSize() {
		s.splitLocked(sub, h, converted, slice)
		return dst, vfs.Slice{}, false
	}
	if copying {
		h = peer.PartOf(h, h.Length, true)
	}
	s.queueLocked(sub) // behind the others: there may be more
	frames = append(h.Append(dst), converted...)
	if slice.Length > smallData {
		file = slice
	} else {
		frames, err = appendSlice(frames, slice)
		slice.Release()
	}
	if err != nil {
		s.failedLocked(sub, err)
		return dst, vfs.Slice{}, false
	}
	if copying {
		s.mu.copies.pacer.Sent(h.Length, s.o.Clock())
	}
	return frames, file, false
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
// release can append these. They are in converted, and slice is empty.
func (sub *subscription) pull(from int64, room int, alone, wait bool) (h peer.Header, slice vfs.Slice, converted []byte, err error) {
	p := sub.p
	h = peer.Header{Kind: peer.Data, Code: flushCode(p.Topic.Config()), Handle: sub.handle, LeaderEpoch: sub.leaderEpoch, BaseOffset: from}
	if end := p.Log().LogEnd(); from < end {
		start := p.Log().LogStart()
		if slice, err = p.Log().Read(max(from, start), end, room, alone, wait); err != nil {
			return h, slice, nil, err
		}
		var base, next int64
		var length int
		length, base, next, err = wholeBatches(slice)
		if err == nil && length == 0 {
			converted, base, next, err = legacyBatches(p.Log(), slice, room, wait)
			slice.Release()
			slice, length = vfs.Slice{}, len(converted)
		} else {
			slice.Length = length
		}
		// The next records were deleted. If all were, no later batch may come that would show it.
		if err == nil && from < start && (start >= end || (length > 0 && base > from)) {
			err = wire.OffsetOutOfRange
		}
		if c := &sub.compaction; err == nil && c.reported && p.Log().RemovedSince(c.version, from) {
			err = wire.OffsetOutOfRange
		}
		if err != nil || length == 0 {
			slice.Release()
			return h, vfs.Slice{}, nil, err
		}
		h.Length, h.Detail = length, int32(next-from)
	}
	h.HighWatermark = p.highWatermark.Load()
	h.LogStart = min(p.startForFollowers(p.Log().LogStart()), h.HighWatermark)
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
