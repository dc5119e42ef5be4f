package replica

import (
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
)

// copies is the part of a Sender that serves the subscriptions which are catching up. It is guarded by
// Sender.mu.
//
// A subscription is catching up while its next records are below the high watermark. No producer waits
// for those, and an in-sync replica never lacks them. They are sent when no other records are ready,
// in small parts, and only as fast as the link carries them. So the records of in-sync partitions find
// nearly empty queues.
type copies struct {
	ready    readyQueue
	inFlight int // bytes without an acknowledgement; copies have a streamWindow of their own
	pacer    peer.Pacer

	// These fields have the frame that is being sent in parts. The body is a copy, because the log may
	// be truncated before the last part. sub is nil between two frames.
	sub    *subscription
	header peer.Header
	body   []byte
	sent   int
}

// copyShare keeps producers that fill the link from starving the copies: those may always have one byte
// in transit for so many bytes of the in-sync partitions.
const copyShare = 4

func (sub *subscription) catchingUp() bool { return sub.next < sub.p.highWatermark.Load() }

// pacesCopies reports whether the follower understands parts, and their round trips can be measured.
func (s *Sender) pacesCopies() bool {
	return s.o.Clock != nil && s.table.image.Load().Level() >= meta.StreamLevel
}

// copyIsNextLocked reports whether the next frame belongs to a copy. othersReady says whether an in-sync
// partition could be sent instead.
func (s *Sender) copyIsNextLocked(othersReady bool) bool {
	c := &s.mu.copies
	if c.sub == nil && (c.ready.len() == 0 || c.inFlight >= streamWindow) {
		return false
	}
	return c.pacer.InTransit()+c.pacer.PartSize() <= s.mu.inFlight/copyShare || (!othersReady && c.pacer.HasRoom())
}

// splitLocked begins to send a Data frame in parts. Its body is converted or slice, which it releases.
func (s *Sender) splitLocked(sub *subscription, h peer.Header, converted []byte, slice vfs.Slice) {
	defer slice.Release()
	c := &s.mu.copies
	body, err := appendSlice(append(c.body[:0], converted...), slice)
	if err != nil {
		s.failedLocked(sub, err)
		return
	}
	c.sub = sub
	c.header = h
	c.body = body
	c.sent = 0
}

// appendPartLocked appends the next part of the frame that is being split.
func (s *Sender) appendPartLocked(dst []byte) []byte {
	c := &s.mu.copies
	part := c.body[c.sent:min(c.sent+c.pacer.PartSize(), len(c.body))]
	c.sent += len(part)
	last := c.sent == len(c.body)
	h := peer.PartOf(c.header, len(part), last)
	c.pacer.Sent(len(part), s.o.Clock())
	if last {
		s.queueLocked(c.sub)
		c.sub = nil
	}
	return append(h.Append(dst), part...)
}

// releaseIfDone frees the buffer when no copy is under way.
func (c *copies) releaseIfDone() {
	if c.inFlight == 0 && c.sub == nil {
		c.body = nil
	}
}

// receipt handles a Receipt of the follower.
func (s *Sender) receipt(h *peer.Header) error {
	if s.o.Clock == nil {
		return peer.ErrFrame
	}
	var wake woken
	s.mu.Lock()
	err := s.mu.copies.pacer.Received(h, s.o.Clock())
	s.wakeIfReadyLocked(&wake)
	s.mu.Unlock()
	wake.fire()
	return err
}
