package replica

import (
	"fmt"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/wire"
)

// longPause is how many Ticks a partition waits before it subscribes again after the same failure
// twice.
const longPause = 10

// Receiver is the follower's end of the stream to one leader, for all partitions that this broker
// follows there. It remains when the stream breaks: Connected and Disconnected report the state of
// the connection. Like a Sender it uses neither sockets nor clocks.
type Receiver struct {
	Leader int32
	// More gets a value when this broker begins to follow another partition of the leader. The
	// leader is alive then, so a pause before the next connection can end.
	More    chan struct{}
	table   *Table
	entries []peer.Entry   // scratch of Receive
	parts   peer.Assembler // belongs to Receive

	mu struct {
		sync.Mutex
		following []*following // partitions that are followed, oldest first
		handles   map[uint32]*following
		// last is the newest handle. No handle is used twice, not even on another stream.
		last uint32
		out  []byte
		acks []*following
		// scratch of Next
		written, buffered []peer.Entry
		later             []*following // partitions to subscribe again with a later Tick
		wake              func()       // the Wake of the stream; nil: no stream
		idle              bool
	}
}

func newReceiver(t *Table, leader int32) *Receiver {
	r := &Receiver{Leader: leader, table: t, More: make(chan struct{}, 1)}
	r.mu.handles = map[uint32]*following{}
	return r
}

// Connected begins a stream. Next returns the frame that identifies this broker. wake has the
// meaning of SenderOptions.Wake.
func (r *Receiver) Connected(id *peer.Identity, wake func()) {
	r.mu.Lock()
	r.mu.out = peer.AppendHello(r.mu.out[:0], id)
	r.mu.wake, r.mu.idle = wake, false
	all := append([]*following(nil), r.mu.following...)
	r.mu.Unlock()
	for _, f := range all {
		f.ask()
	}
	wake()
}

// Disconnected ends the stream.
func (r *Receiver) Disconnected() {
	r.mu.Lock()
	r.mu.wake, r.mu.out = nil, nil
	for _, f := range r.mu.acks {
		f.ackQueued = false
	}
	for _, f := range r.mu.later {
		f.later = false
	}
	r.mu.acks, r.mu.later = nil, nil
	clear(r.mu.handles)
	all := append([]*following(nil), r.mu.following...)
	r.mu.Unlock()
	for _, f := range all {
		f.streamLost()
	}
}

// streamLost makes the partition wait for the next stream, which begins with a new subscription.
func (f *following) streamLost() {
	p := f.p
	p.mu.Lock()
	if f.state == asked || f.state == streaming {
		f.state = waiting
		f.held, f.heldBytes = nil, 0
	}
	p.mu.Unlock()
}

// Tick subscribes again for partitions whose subscription was refused or has failed. The owner of
// the stream calls it about every 100 ms.
func (r *Receiver) Tick() {
	r.mu.Lock()
	var due, rest []*following
	for _, f := range r.mu.later {
		if f.pause--; f.pause > 0 {
			rest = append(rest, f)
			continue
		}
		f.later = false
		due = append(due, f)
	}
	r.mu.later = rest
	r.mu.Unlock()
	for _, f := range due {
		f.ask()
	}
}

// retry subscribes again with the next Tick or, after the same failure twice, with a later one. The
// caller holds Partition.mu.
func (r *Receiver) retry(f *following) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !f.later && r.mu.wake != nil { // the next stream subscribes to all partitions
		f.later = true
		f.pause = 1
		if f.failedTwice {
			f.pause = longPause
		}
		r.mu.later = append(r.mu.later, f)
	}
}

// take adds a partition and subscribes to it.
func (r *Receiver) take(f *following) {
	r.mu.Lock()
	r.mu.following = append(r.mu.following, f)
	r.mu.Unlock()
	select {
	case r.More <- struct{}{}:
	default:
	}
	f.ask()
}

// drop removes a partition.
func (r *Receiver) drop(f *following) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(r.mu.following, f); i >= 0 {
		r.mu.following = slices.Delete(r.mu.following, i, i+1)
	}
	if r.mu.handles[f.handle] == f {
		delete(r.mu.handles, f.handle)
	}
}

// subscribe sends a Subscribe with a new handle. It returns false if there is no stream. The caller
// holds Partition.mu.
func (r *Receiver) subscribe(f *following, at *peer.Position) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.wake == nil {
		return false
	}
	if r.mu.handles[f.handle] == f {
		delete(r.mu.handles, f.handle)
	}
	// An acknowledgement with the new handle tells the leader that its response has arrived.
	if f.ackQueued {
		f.ackQueued = false
		r.mu.acks = slices.DeleteFunc(r.mu.acks, func(other *following) bool { return other == f })
	}
	r.mu.last++
	f.handle = r.mu.last
	r.mu.handles[f.handle] = f
	r.mu.out = peer.AppendSubscribe(r.mu.out, f.handle, f.leaderEpoch, at)
	r.wakeLocked()
	return true
}

// ack records the progress of a partition. buffered means that the log has records that kill -9 would
// lose. Next sends all progress since its last call together. The caller holds Partition.mu.
func (r *Receiver) ack(f *following, logEnd, flushedTo int64, buffered bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.handles[f.handle] != f {
		return
	}
	f.logEnd = logEnd
	f.flushedTo = min(flushedTo, logEnd)
	f.buffered = buffered
	if !f.ackQueued {
		f.ackQueued = true
		r.mu.acks = append(r.mu.acks, f)
	}
	r.wakeLocked()
}

// nack tells the leader that records were refused: they are damaged (CorruptMessage), or the disk
// is full (KafkaStorageError).
func (r *Receiver) nack(h *peer.Header, code wire.Code) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.wake != nil {
		n := peer.Header{Kind: peer.Nack, Code: code, Handle: h.Handle, LeaderEpoch: h.LeaderEpoch, BaseOffset: h.BaseOffset}
		r.mu.out = n.Append(r.mu.out)
		r.wakeLocked()
	}
}

func (r *Receiver) wakeLocked() {
	if r.mu.idle && r.mu.wake != nil {
		r.mu.idle = false
		r.mu.wake()
	}
}

// Next appends the frames to send next to dst. If there are none, wake is called when there are.
func (r *Receiver) Next(dst []byte) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	dst = append(dst, r.mu.out...)
	r.mu.out = r.mu.out[:0]
	r.mu.written, r.mu.buffered = r.mu.written[:0], r.mu.buffered[:0]
	for _, f := range r.mu.acks {
		f.ackQueued = false
		e := peer.Entry{Handle: f.handle, LeaderEpoch: f.leaderEpoch, End: f.logEnd, Other: f.flushedTo}
		if f.buffered {
			r.mu.buffered = append(r.mu.buffered, e)
		} else {
			r.mu.written = append(r.mu.written, e)
		}
	}
	r.mu.acks = r.mu.acks[:0]
	dst = peer.AppendBuffered(peer.AppendEntries(dst, peer.Ack, r.mu.written), r.mu.buffered)
	r.mu.idle = len(dst) == 0
	return dst
}

// Receive handles one frame of the leader. It does not keep body. An error ends the stream.
func (r *Receiver) Receive(h *peer.Header, body []byte, now int64) error {
	switch h.Kind {
	case peer.Heartbeat, peer.Widen: // The owner of the connection handles a Widen with NewStream.
		return nil
	case peer.Ping:
		r.respond(peer.EchoOf(*h))
		return nil
	case peer.Want, peer.Piece:
		return r.table.receivePieceFrame(r, r.Leader, h, body)
	case peer.Part:
		r.respond(peer.ReceiptAt(now))
		return r.receivePart(&r.parts, h, body, now)
	case peer.Marks:
		var err error
		if r.entries, err = peer.ParseEntries(r.entries[:0], h.Kind, body); err != nil {
			return err
		}
		for i := range r.entries {
			if f := r.find(r.entries[i].Handle); f != nil {
				f.receiveHighWatermark(&r.entries[i])
			}
		}
		return nil
	case peer.Refused:
		if h.Handle == 0 {
			return fmt.Errorf("broker %d refuses this broker: %w", r.Leader, h.Code)
		}
	case peer.Subscribed, peer.Diverge, peer.OutOfRange, peer.Compacted, peer.GivenUp, peer.Data, peer.Gap:
	default:
		return fmt.Errorf("%w: %s from a leader", peer.ErrFrame, h.Kind)
	}
	f := r.find(h.Handle)
	if f == nil {
		return nil // the subscription has ended
	}
	switch h.Kind {
	case peer.Refused:
		f.refused(h)
	case peer.Subscribed:
		f.subscribed(h)
	case peer.Diverge:
		f.diverge(h)
	case peer.OutOfRange:
		f.restart(h)
	case peer.Compacted:
		f.compacted(h)
	case peer.GivenUp:
		f.inheritGivenUp(h)
	case peer.Data, peer.Gap:
		f.receive(h, body, now)
	}
	return nil
}

// respond queues a frame without a body.
func (r *Receiver) respond(h peer.Header) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.out = h.Append(r.mu.out)
	r.wakeLocked()
}

// receivePart adds a part of a Data frame to those of its stream, and handles that frame after its last part.
func (r *Receiver) receivePart(parts *peer.Assembler, h *peer.Header, part []byte, now int64) error {
	body, err := parts.Add(h, part)
	if body == nil {
		return err
	}
	return r.Receive(h, body, now)
}

// refused subscribes again later. One of the two brokers lacks the newest image. The header has the
// leader epoch of the leader, not that of the subscription.
func (f *following) refused(h *peer.Header) {
	mine := *h
	mine.LeaderEpoch = f.leaderEpoch
	f.again(&mine, false)
}

func (r *Receiver) find(handle uint32) *following {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.handles[handle]
}
