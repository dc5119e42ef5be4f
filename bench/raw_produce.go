//go:build linux

package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sys/unix"
)

// sendLoop is a thread that runs several producers.
type sendLoop struct {
	*run
	loop     *loop
	rec      *recorder
	workload *workload
	keys     *keyStock
	stock    *templates
	loaded   *template // replaces stock if the batches are prepared
	seal     sealer
	senders  []*sender
	links    []*sendLink // links by their number in the loop
	// the link that received the last frame, which may still refer to a template
	last *link
	// the time of the next sample of the network, and the number of samples so far
	sampleAt time.Duration
	samples  int
}

// sender is one producer of mode raw. It has a schedule and a connection to every leader.
type sender struct {
	*sendLoop
	sentLog *sentLog
	links   []*sendLink // links by partition; partitions with the same leader share one
	// each connection once
	own           []*sendLink
	producerID    int64
	producerEpoch int16

	// Both yield the same times: schedule for sending, ahead for counting the records that are due.
	schedule, ahead *schedule
	due, nextDue    time.Duration // next time of schedule, and of ahead
	partitioner     *partitioner
	partition       int32         // partition of the next batch; the keys are in fields
	full            bool          // the last attempt to send found the in-flight window full
	checked         time.Duration // time of the last check that found room in the window
	// Time at which the last batch that had waited for the window could be sent. Batches for other
	// leaders waited behind it.
	freed  time.Duration
	done   bool
	left   int64 // remaining bytes of the backlog, while the backlog is produced
	fields batchFields
}

// sendLink is the connection of a producer to one leader.
type sendLink struct {
	*link
	sender      *sender
	inFlight    []inFlightRequest // ring of the requests in flight
	first, n    int
	correlation int32
	freed       time.Duration // time at which the full window had room again
	pushed      int64         // total number of bytes passed to the link
	errorNoted  bool          // the failure of the link was reported
}

// inFlightRequest is a produce request that awaits its response.
type inFlightRequest struct {
	correlation int32
	partition   int32
	records     int
	first       int64
	due, sent   time.Duration
	bytes       int64
	end         int64 // value of pushed after its frame
}

func newSendLoop(r *run, c *collector, thread, threads int) (*sendLoop, error) {
	shards := max(1, r.setup.Shard.Count)
	w := r.workload.numbered(r.spec.Seed, thread*shards+r.setup.Shard.Index)
	w.takeLines(r.setup.Shard.Index, shards)
	w.takeLines(thread, threads)
	s := &sendLoop{run: r, rec: c.recorder(produceKind, serviceKind, slipKind), workload: w}
	if r.prepared != nil {
		s.loaded = emptyTemplate(r.spec, r.topic.names[0])
		s.loaded.isPrepared = true
	} else {
		s.keys = newKeyStock(r.spec, w)
		s.stock = newTemplates(r.spec, r.topic.names[0], w)
	}
	var err error
	s.loop, err = newLoop(r.clock)
	return s, err
}

func newSender(r *run, id int32, s *sendLoop) *sender {
	p := &sender{sendLoop: s, sentLog: r.sentLogs[id], producerID: -1, partitioner: newPartitioner(r.spec, s.workload, s.keys, int(id))}
	if r.prepared != nil && r.prepared.order != nil {
		p.partitioner.order = r.prepared.order
		p.partitioner.turn = int(int64(id) * stockKeys / int64(r.producers()))
	}
	if r.spec.Rate > 0 {
		schedule := func() *schedule {
			source := rand.New(rand.NewPCG(^r.spec.Seed, uint64(id)))
			return s.workload.arrivals.Schedule(r.spec.Rate, int(id), r.producers(), r.spec.BatchRecords, source)
		}
		p.schedule, p.ahead = schedule(), schedule()
	}
	p.partition, p.fields.keys = p.partitioner.next(nil)
	p.fields.topic = r.topic.names[int(id)/r.spec.Producers]
	return p
}

// work sends until the span ends and every request has a response or has failed.
func (s *sendLoop) work(ctx context.Context, sp span) error {
	s.loop.lockThread()
	defer s.loop.unlockThread()
	s.loop.span = sp
	now := s.clock.now()
	if sp.from != never {
		s.rec.start(sp, now)
		defer func() { s.worked(s.loop.busy(ctx)) }()
	}
	defer s.rec.end()
	for _, p := range s.senders {
		p.start(sp)
	}
	for {
		wake, alive := never, false
		for _, p := range s.senders {
			if !p.finished() {
				alive = true
				wake = min(wake, p.step(now))
			}
		}
		if !alive || ctx.Err() != nil {
			break
		}
		ready, woken, err := s.loop.wait(min(wake, s.rec.until))
		if err != nil {
			return err
		}
		now = woken
		for _, p := range s.senders {
			p.countDue(min(now, s.rec.until-1)) // a producer with a full window has slept while they became due
		}
		s.rec.turn(now)
		s.sampleNetwork(now)
		for _, e := range ready {
			if e.Fd >= 0 {
				s.links[e.Fd].handleEvents(e.Events)
			}
		}
	}
	return nil
}

// sampleNetwork notes whether a connection waits for the network. The connections take turns.
func (s *sendLoop) sampleNetwork(now time.Duration) {
	if now < s.sampleAt || s.spec.Rate > 0 || !s.loop.span.measured(now) {
		return
	}
	s.sampleAt, s.samples = now+networkSampleInterval, s.samples+1
	s.network.note(s.links[s.samples%len(s.links)].waitsForNetwork())
}

func (p *sender) start(sp span) {
	p.due, p.nextDue = sp.begin, sp.begin
	if p.schedule != nil {
		p.due, p.nextDue = sp.begin+p.schedule.Next(), sp.begin+p.ahead.Next()
	}
}

// finished reports whether all batches were sent and got a response.
func (p *sender) finished() bool {
	if !p.done {
		return false
	}
	for _, k := range p.own {
		if k.n > 0 {
			return false
		}
	}
	return true
}

// step sends the batches that are due and have room. It returns the time of the next call. A
// response may require an earlier one.
func (p *sender) step(now time.Duration) time.Duration {
	if !p.full {
		p.checked = now
	}
	p.countDue(now)
	wake := p.sendDue(now)
	for _, k := range p.own {
		k.flush()
		k.acknowledgeWritten()
		if k.broken != nil {
			k.failInFlight()
		} else if k.n > 0 && now-k.inFlight[k.first].sent > responseTimeout {
			k.fail(fmt.Errorf("no response within %v", responseTimeout))
			k.failInFlight()
		}
	}
	return wake
}

// countDue counts the records that have become due until a time.
func (p *sender) countDue(until time.Duration) {
	for sp := p.loop.span; p.ahead != nil && p.nextDue <= until && p.nextDue < sp.to; {
		p.rec.due(p.spec.BatchRecords)
		p.nextDue = sp.begin + p.ahead.Next()
	}
}

// burst is the number of batches that a producer sends before the other producers of the thread
// continue.
const burst = 64

func (p *sender) sendDue(now time.Duration) time.Duration {
	sp := p.loop.span
	for range burst {
		if p.done {
			return never
		}
		if p.schedule == nil {
			p.due = max(now, sp.begin)
		}
		switch {
		case p.due >= sp.to:
			p.done = true
			return never
		case p.due > now:
			return p.due
		// overdue records are not sent any more
		case p.schedule != nil && now > sp.to+lateSendLimit:
			for ; p.due < sp.to; p.due = sp.begin + p.schedule.Next() {
				p.unsent.Add(int64(p.spec.BatchRecords))
			}
			continue
		}
		k := p.links[p.partition]
		if k.broken != nil {
			if p.failDue(k) {
				continue
			}
			return never
		}
		waited := p.full
		if p.full = !k.room(); p.full {
			return never
		}
		if waited {
			p.freed = k.freed
		}
		if p.schedule != nil {
			p.rec.ready(p.due, p.slip(k, now), p.spec.BatchRecords)
		}
		size := k.sendBatch(p.partition, p.due, now)
		if p.left > 0 {
			p.left -= size
			p.done = p.left <= 0
		}
		p.next()
		now = p.clock.now()
	}
	return now
}

// slip returns the lateness of the generator for the next batch.
func (p *sender) slip(k *sendLink, now time.Duration) time.Duration {
	return lateness(p.due, p.checked, max(k.freed, p.freed), now)
}

// next prepares the next batch after one was sent.
func (p *sender) next() {
	p.partition, p.fields.keys = p.partitioner.next(p.fields.keys[:0])
	if p.schedule != nil {
		p.due = p.loop.span.begin + p.schedule.Next()
	} else {
		p.rec.due(p.spec.BatchRecords)
	}
}

// failDue fails the batch that is due because its connection is broken. It returns false when the
// producer has to stop: without a schedule it would fail batches in an endless loop.
func (p *sender) failDue(k *sendLink) bool {
	k.failInFlight()
	if p.schedule == nil {
		p.done = true
		return false
	}
	n := p.spec.BatchRecords
	first := p.sentLog.reserve(p.partition, n)
	p.sentLog.failed(p.partition, first, n)
	p.next()
	p.rec.failed(n)
	return true
}

// room reports whether the in-flight window has room for a request.
func (k *sendLink) room() bool {
	if k.n < len(k.inFlight) {
		return true
	}
	if k.sender.spec.Acks == "0" {
		k.flush()
		k.acknowledgeWritten()
	}
	return k.n < len(k.inFlight)
}

// sendBatch sends a batch and returns the size of its keys and values.
func (k *sendLink) sendBatch(partition int32, due, now time.Duration) int64 {
	p := k.sender
	n := p.spec.BatchRecords
	if p.last != nil {
		p.last.copyLent()
	}
	p.last = k.link
	k.correlation++
	first := p.sentLog.reserve(partition, n)
	page := &p.sentLog.partitions[partition]
	s := &p.fields
	*s = batchFields{
		correlation: k.correlation, topic: s.topic, partition: partition, now: p.clock.unixMs(now), keys: s.keys,
		stamp:      stamp{run: p.id, producer: p.sentLog.producer, sequence: first, due: due},
		producerID: p.producerID, producerEpoch: p.producerEpoch, sequence: int32((first - page.backlog) & sequenceMask),
	}
	t := p.loaded
	if t == nil {
		t = p.stock.take()
	} else {
		t.load(p.prepared.batches[p.prepared.indexOf(p.sentLog.producer, partition, first)])
		page.dues.add(first/int64(n), due)
		if p.producerID < 0 {
			s.producerEpoch, s.sequence = int16(p.sentLog.producer), int32(first&sequenceMask)
		}
	}
	frame, err := t.ready(s, &p.seal)
	if err != nil {
		k.fail(err)
		p.sentLog.failed(partition, first, n)
		p.rec.failed(n)
		return t.payload
	}
	p.rec.counts.raw += t.payload
	p.rec.counts.sent += int64(len(frame))
	k.pushed += int64(len(frame))
	k.inFlight[(k.first+k.n)%len(k.inFlight)] = inFlightRequest{
		correlation: k.correlation, partition: partition, records: n, first: first, due: due, sent: now, bytes: t.payload, end: k.pushed,
	}
	k.n++
	k.send(frame)
	return t.payload
}

// handleEvents reads responses and continues interrupted writes.
func (k *sendLink) handleEvents(events uint32) {
	if k.broken != nil {
		return
	}
	if events&unix.EPOLLOUT != 0 {
		k.writable()
		k.acknowledgeWritten()
	}
	if events&^unix.EPOLLOUT == 0 {
		return
	}
	k.read()
	// read again, because the loop may have handled other links since it woke up
	now := k.sender.clock.now()
	for k.broken == nil {
		response, ok := k.next()
		if !ok {
			return
		}
		k.handleResponse(response, now)
	}
	k.failInFlight()
}

func (k *sendLink) handleResponse(response []byte, now time.Duration) {
	correlation, err := produced(response)
	if k.n == 0 || correlation != k.inFlight[k.first].correlation || err == errResponse {
		k.fail(fmt.Errorf("produce: %w", errResponse))
		return
	}
	f := k.pop(now)
	if err != nil {
		k.failRequest(f, err)
		return
	}
	k.acknowledge(f, now)
}

func (k *sendLink) pop(now time.Duration) inFlightRequest {
	if k.n == len(k.inFlight) {
		k.freed = now
	}
	f := k.inFlight[k.first]
	k.first = (k.first + 1) % len(k.inFlight)
	k.n--
	return f
}

func (k *sendLink) acknowledge(f inFlightRequest, now time.Duration) {
	k.sender.rec.acked(now, f.due, f.sent, f.records, f.bytes)
	k.sender.acked.Add(int64(f.records))
}

func (k *sendLink) failRequest(f inFlightRequest, err error) {
	p := k.sender
	p.errors.note("producer %d, partition %d: records %d to %d were not acknowledged: %v",
		p.sentLog.producer, f.partition, f.first, f.first+int64(f.records)-1, err)
	p.sentLog.failed(f.partition, f.first, f.records)
	p.rec.failed(f.records)
}

// acknowledgeWritten counts written requests as acknowledged when the run uses acks=0.
func (k *sendLink) acknowledgeWritten() {
	if k.n == 0 || k.sender.spec.Acks != "0" || k.broken != nil {
		return
	}
	now := k.sender.clock.now()
	for written := k.pushed - int64(k.queued()); k.n > 0 && k.inFlight[k.first].end <= written; {
		k.acknowledge(k.pop(now), now)
	}
}

// failInFlight fails all outstanding requests of a broken link.
func (k *sendLink) failInFlight() {
	if k.broken == nil {
		return
	}
	if !k.errorNoted {
		k.errorNoted = true
		k.sender.errors.note("producer %d: %v", k.sender.sentLog.producer, k.broken)
	}
	for k.n > 0 {
		k.failRequest(k.pop(0), k.broken)
	}
}
