package replica

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/wire"
)

// Limits of the records that are sent ahead of a follower's acknowledgements. A larger batch is
// sent alone.
const (
	streamWindow = 16 << 20 // bytes of all partitions of a stream
	// One partition may use burstWindow of them, which a long path needs. Beyond that each partition is
	// limited to partitionWindow, so that a few stalled ones do not stop the others.
	burstWindow     = 8 << 20
	partitionWindow = 1 << 20
	maxAhead        = 1024 // frames of one partition

	// smallData is the size up to which records are copied behind their header, so that the goroutine
	// of the append can send them. For a batch of 64 KiB the copy is cheaper than a sendfile on
	// another goroutine, which has to be woken first.
	smallData = 80 << 10
	together  = 64 << 10 // bytes of frames that one call of Next returns together
)

// SenderOptions of a Sender.
type SenderOptions struct {
	Follower    int32
	BrokerEpoch int64 // the registration of the follower
	// Wake is called when Next has frames again after it had none. It must not block or call back,
	// because locks may be held.
	Wake func()
	// Later asks for a call of Tick after a short delay. A high watermark has moved, and
	// records that carry it may follow. Without Later it is sent at once. The rules of Wake apply.
	Later func()
	// Interleave is for simulations. Next calls it after each read of a log, without its lock, at the
	// point where a concurrent call of Receive matters most. It may be nil.
	Interleave func()
	// Choose is for simulations, too. It picks the index of the stream for a partition that may change
	// its stream, in place of the load. It is called with locks held, and may be nil.
	Choose func(streams int) int
	// Clock returns the reading of a monotonic clock, with which the records for replicas that are catching
	// up are paced, and the load of the streams is measured. Without it such records are sent like all
	// others, and the Sender asks for no additional streams.
	Clock func() time.Duration
}

// Sender is the leader's end of the stream that one follower has opened. It knows the partitions
// that the follower has subscribed to, and the records on their way. It uses neither sockets nor
// timers: the owner of the connection passes incoming frames to Receive and sends the frames that
// Next returns. Receive and Next may run at the same time, but only one call of each.
// SenderStream describes the streams that it adds under a high load.
type Sender struct {
	o       SenderOptions
	table   *Table
	entries []peer.Entry // scratch of Receive
	first   SenderStream

	mu struct {
		sync.Mutex
		handles map[uint32]*subscription
		streams []*SenderStream // all streams, oldest first
		width   peer.Width
		out     []byte // frames that go before any records of the first stream
		// due holds the subscriptions whose high watermark Tick sends, if no records have carried
		// it.
		due    []*subscription
		marks  []peer.Entry
		closed bool
	}
}

// subscription is one partition of a Sender. A follower subscribes again after each error and in
// each leader epoch.
type subscription struct {
	p           *Partition
	sender      *Sender
	handle      uint32
	leaderEpoch int32
	held        bool            // the subscription waits for the next refill; guarded by throttle.mu
	compaction  compactionCheck // written before the subscription gets its response

	// Guarded by Sender.mu.
	stream    *SenderStream // the stream that carries the records
	streaming bool
	confirmed bool // the follower has acknowledged the response to its subscription
	queued    bool
	due       bool
	blocked   bool  // nothing is sent before an acknowledgement, for the window or for a change of the stream
	next      int64 // the offset of the next records to send
	// The last high watermark and the last start of the log that were sent.
	sentHighWatermark int64
	sentLogStart      int64
	sentGivenUp       int64 // belongs to Next while it reads the log
	hasPulled         bool  // Next has read the log before; belongs to Next, too
	ahead             []sent
	inFlight          int
}

// newer reports whether this subscription is newer than another one of the same follower, given by
// its broker epoch and handle.
func (sub *subscription) newer(brokerEpoch int64, handle uint32) bool {
	life := sub.sender.o.BrokerEpoch
	return life > brokerEpoch || (life == brokerEpoch && sub.handle > handle)
}

// readyQueue is a list of subscriptions that uses its memory again.
type readyQueue struct {
	list  []*subscription
	taken int // number of elements at the start of list that were taken
}

func (q *readyQueue) len() int { return len(q.list) - q.taken }

func (q *readyQueue) push(sub *subscription) {
	if len(q.list) == cap(q.list) && q.taken > len(q.list)/2 {
		n := copy(q.list, q.list[q.taken:])
		clear(q.list[n:])
		q.list, q.taken = q.list[:n], 0
	}
	q.list = append(q.list, sub)
}

// pop returns the first subscription. There must be one.
func (q *readyQueue) pop() *subscription {
	sub := q.list[q.taken]
	q.list[q.taken] = nil
	if q.taken++; q.taken == len(q.list) {
		q.list, q.taken = q.list[:0], 0
	}
	return sub
}

type sent struct {
	end    int64
	bytes  int
	window *int // the inFlight of the stream or of its copies, whichever counts these bytes
}

// NewSender serves a follower that has identified itself.
func (t *Table) NewSender(o SenderOptions) *Sender {
	s := &Sender{o: o, table: t}
	s.mu.handles = map[uint32]*subscription{}
	s.first = SenderStream{sender: s, wake: o.Wake, idle: true}
	s.mu.streams = []*SenderStream{&s.first}
	s.mu.width.Add(&s.first.meter, s.now())
	t.repairs.addSender(s)
	return s
}

// Receive handles one frame of the follower. An error ends the stream.
func (s *Sender) Receive(h *peer.Header, body []byte, now int64) error {
	switch h.Kind {
	case peer.Subscribe:
		at, err := peer.ParseSubscribe(body)
		if err != nil {
			return err
		}
		at.Compaction = peer.CompactionOf(h)
		at.LogStart, at.HasLogStart = peer.LogStartOf(h)
		s.subscribe(h, &at, now)
	case peer.Ack:
		var err error
		if s.entries, err = peer.ParseEntries(s.entries[:0], h.Kind, body); err != nil {
			return err
		}
		for i := range s.entries {
			if err := s.acked(&s.entries[i], h.Detail == peer.Buffered, now); err != nil {
				return err
			}
		}
	case peer.GivenUp:
		s.inheritGivenUp(h)
	case peer.Start:
		s.noteFollowerStart(h)
	case peer.Nack:
		s.refused(h, now)
	case peer.Want, peer.Piece:
		return s.table.receivePieceFrame(s, s.o.Follower, h, body)
	default:
		return s.first.Receive(h, body, now)
	}
	return nil
}

func (s *Sender) subscribe(h *peer.Header, at *peer.Position, now int64) {
	sub := &subscription{sender: s, stream: &s.first, handle: h.Handle, leaderEpoch: h.LeaderEpoch, sentHighWatermark: -1}
	if tp := s.table.TopicByID(at.TopicID); tp != nil {
		sub.p, _ = tp.Partition(at.Partition)
	}
	if sub.p == nil {
		s.respond(&peer.Header{Kind: peer.Refused, Code: wire.UnknownTopicID, Handle: h.Handle, LeaderEpoch: h.LeaderEpoch}, nil)
		return
	}
	s.mu.Lock()
	// The partition may send notifications as soon as it knows the subscription.
	s.mu.handles[sub.handle] = sub
	s.mu.Unlock()
	s.trySubscribe(sub, at, now)
}

// trySubscribe asks the partition for the response to a subscription. It runs again after
// background work of the log.
func (s *Sender) trySubscribe(sub *subscription, at *peer.Position, now int64) {
	var start, first int64
	err := sub.p.compareStart(s.o.Follower, at)
	if err == nil {
		start, first, err = firstBatch(sub.p.Log(), at)
	}
	var response peer.Header
	var ok bool
	if err == nil {
		sub.compaction, err = checkCompaction(sub.p.Log(), at)
	}
	if err == nil {
		response, ok, err = sub.subscribe(at, start, first, now)
	}
	switch {
	case errors.Is(err, ErrWait):
		sub.p.Log().WhenReady(func() { s.trySubscribe(sub, at, now) })
		return
	case errors.Is(err, errEarly):
		return
	case err != nil:
		response = peer.Header{Kind: peer.Refused, Code: wire.KafkaStorageError, Handle: sub.handle, LeaderEpoch: sub.leaderEpoch}
	}
	if !ok {
		s.respond(&response, nil)
		return
	}
	s.mu.Lock()
	sub.next = at.LogEnd
	sub.sentHighWatermark = response.HighWatermark
	sub.sentLogStart = response.LogStart
	s.mu.Unlock()
	s.respond(&response, sub)
}

// respond queues the response to a subscription. If sub is not nil, records may follow the
// response.
func (s *Sender) respond(h *peer.Header, sub *subscription) {
	var wake woken
	s.mu.Lock()
	accepted := sub
	if sub != nil && s.mu.handles[sub.handle] != sub {
		// The subscription has ended while the partition looked. Nothing would acknowledge its
		// records, and they would fill the window of the stream for ever.
		*h, sub = peer.Header{Kind: peer.Refused, Code: wire.NotLeaderOrFollower, Handle: h.Handle, LeaderEpoch: h.LeaderEpoch}, nil
	}
	s.mu.out = h.Append(s.mu.out)
	if sub == nil {
		delete(s.mu.handles, h.Handle)
	} else {
		sub.streaming = true
		s.queueLocked(sub)
	}
	s.wakeIfReadyLocked(&wake)
	s.mu.Unlock()
	if accepted != sub {
		accepted.leave()
	}
	wake.fire()
}

// queueLocked gives a subscription a turn on its stream, or on one with less load if it may move.
func (s *Sender) queueLocked(sub *subscription) {
	if !sub.streaming || sub.queued {
		return
	}
	if len(s.mu.streams) > 1 && sub.mayMoveLocked() {
		sub.moveLocked(s.chooseLocked(sub.stream))
	}
	sub.queued = true
	sub.stream.ready.push(sub)
}

func (st *SenderStream) wakeLocked(wake *woken) {
	if st.idle && !st.sender.mu.closed {
		st.idle = false
		wake.call(st.wake)
	}
}

// wakeIfReadyLocked wakes each stream that has something to send.
func (s *Sender) wakeIfReadyLocked(wake *woken) {
	if len(s.mu.out)+len(s.mu.marks) > 0 {
		s.first.wakeLocked(wake)
	}
	for _, st := range s.mu.streams {
		if st.idle && (st.isReadyLocked() || st.copyIsNextLocked(false)) {
			st.wakeLocked(wake)
		}
	}
}

// notify makes Next look at a partition. The caller holds Partition.mu.
func (s *Sender) notify(sub *subscription, wake *woken) {
	s.mu.Lock()
	if sub.streaming {
		s.queueLocked(sub)
		sub.stream.wakeLocked(wake)
	}
	s.mu.Unlock()
}

// later has the high watermark of a partition sent, at the latest by the next Tick. The caller
// holds Partition.mu.
func (s *Sender) later(sub *subscription, wake *woken) {
	if s.o.Later == nil {
		s.notify(sub, wake)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !sub.streaming || sub.due || s.mu.closed {
		return
	}
	sub.due = true
	if s.mu.due = append(s.mu.due, sub); len(s.mu.due) == 1 {
		wake.call(s.o.Later)
	}
}

// Tick sends the high watermarks that no records have carried.
func (s *Sender) Tick() {
	var wake woken
	s.mu.Lock()
	for _, sub := range s.mu.due {
		sub.due = false
		if sub.sentHighWatermark < sub.p.HighWatermark() {
			s.queueLocked(sub)
		}
	}
	clear(s.mu.due)
	s.mu.due = s.mu.due[:0]
	s.wakeIfReadyLocked(&wake)
	s.mu.Unlock()
	wake.fire()
}

func (s *Sender) acked(e *peer.Entry, buffered bool, now int64) error {
	var wake woken
	s.mu.Lock()
	sub := s.mu.handles[e.Handle]
	if sub == nil || sub.leaderEpoch != e.LeaderEpoch || !sub.streaming {
		s.mu.Unlock()
		return nil
	}
	sub.confirmed = true
	n := 0
	for n < len(sub.ahead) && sub.ahead[n].end <= e.End {
		sub.inFlight -= sub.ahead[n].bytes
		*sub.ahead[n].window -= sub.ahead[n].bytes
		n++
	}
	sub.ahead = slices.Delete(sub.ahead, 0, n)
	sub.stream.copies.releaseIfDone()
	if n > 0 && sub.blocked {
		sub.blocked = false
		s.queueLocked(sub)
	}
	s.wakeIfReadyLocked(&wake)
	s.mu.Unlock()
	wake.fire()
	if !sub.acked(e.End, e.Other, buffered, now) {
		return fmt.Errorf("%w: broker %d acknowledges offset %d of %s-%d, which is above the end of the log",
			peer.ErrFrame, s.o.Follower, e.End, sub.p.Topic.Name, sub.p.Index)
	}
	return nil
}

// refused handles records that the follower did not accept. The follower will subscribe again.
// Unless it only lacks disk space, one of the two brokers is damaged, so this broker logs the
// refusal once, too.
func (s *Sender) refused(h *peer.Header, now int64) {
	s.mu.Lock()
	sub := s.mu.handles[h.Handle]
	s.mu.Unlock()
	if sub == nil {
		return
	}
	s.drop(sub)
	sub.leave()
	if h.Code == wire.KafkaStorageError {
		sub.p.noteDiskFull(s.o.Follower, now)
	} else if sub.p.noteDamaged(s.o.Follower, h.BaseOffset) {
		s.table.o.Log.Error("a follower refused records from this broker", "topic", sub.p.Topic.Name, "partition", sub.p.Index, "offset", h.BaseOffset,
			"follower", s.o.Follower, "leaderEpoch", h.LeaderEpoch)
		sub.p.Log().Changed(h.BaseOffset, errors.New("a follower has refused the records"))
	}
}

// drop ends one subscription, because the follower has refused its records, or the partition has a
// newer subscription or another role.
func (s *Sender) drop(sub *subscription) {
	var wake woken
	s.mu.Lock()
	s.dropLocked(sub)
	s.wakeIfReadyLocked(&wake) // the window of the stream may have room again
	s.mu.Unlock()
	wake.fire()
}

// resubscribe ends a subscription and makes the follower subscribe again, because the leader has
// reset its log.
func (s *Sender) resubscribe(sub *subscription) {
	var wake woken
	s.mu.Lock()
	s.failedLocked(sub, wire.OffsetOutOfRange)
	s.wakeIfReadyLocked(&wake)
	s.mu.Unlock()
	wake.fire()
}

// dropLocked removes a subscription and the records on its way.
func (s *Sender) dropLocked(sub *subscription) {
	if s.mu.handles[sub.handle] == sub {
		delete(s.mu.handles, sub.handle)
	}
	sub.streaming = false
	for _, frame := range sub.ahead {
		*frame.window -= frame.bytes
	}
	c := &sub.stream.copies
	if c.sub == sub {
		c.sub = nil
	}
	c.releaseIfDone()
	sub.inFlight, sub.ahead = 0, nil
}

// AwaitsAck reports whether records were sent on the first stream that the follower has not acknowledged.
func (s *Sender) AwaitsAck() bool { return s.first.AwaitsAck() }

// Close ends all streams.
func (s *Sender) Close() {
	s.table.repairs.removeSender(s)
	s.mu.Lock()
	s.mu.closed = true
	var subs []*subscription
	for _, sub := range s.mu.handles {
		sub.streaming = false
		subs = append(subs, sub)
	}
	clear(s.mu.handles)
	for _, st := range s.mu.streams {
		st.ready, st.copies = readyQueue{}, copies{}
	}
	additional := slices.Clone(s.mu.streams[1:])
	s.mu.due = nil
	s.mu.marks = nil
	s.mu.out = nil
	s.mu.Unlock()
	for _, sub := range subs {
		sub.leave()
	}
	for _, st := range additional {
		st.end()
	}
}
