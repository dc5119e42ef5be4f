package shareleader

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// Request is a ShareFetch or a ShareAcknowledge request. The caller sets the exported fields and
// calls Serve. The event loop of the connection owns the request until it waits for its writes.
type Request struct {
	Conn          *netio.Conn
	Group, Member string
	Epoch         int32 // epoch of the session
	Settings      *Settings
	Named         []Named
	Renew         bool   // the acknowledgements may renew locks
	Fetch         *Fetch // nil for ShareAcknowledge

	// MayRead reports whether the client may read a topic. It is called on the event loop.
	MayRead func(*replica.Topic) bool
	// Done gets the error of the whole request, or the partitions of the response. It owns their
	// slices. It is called once, on any goroutine, and must not block.
	Done func(code wire.Code, parts []Part)

	l       *Leader
	session *session
	serial  uint64
	parts   []Part
	records int64 // records acquired so far
	bytes   int
	held    bool // a visit only applies the acknowledgements
	// lastAttempt means that the response has the last attempt of a record, and gets no other record.
	lastAttempt bool
	withheld    *Part // the first partition whose last attempt came after other records, or nil

	// arriving means that the acknowledgements are not applied yet. A pause then holds the connection.
	arriving, holdsConn bool

	state     atomic.Int32
	expired   atomic.Bool // the client's max wait is over
	cancelled atomic.Bool // the session has ended, or has a later request
	timer     work.Timer
	unwritten atomic.Int32 // partitions whose changes are not durable yet, and the event loop
}

// Named is a partition that a request names.
type Named struct {
	share.TopicPartition
	Acks []share.Ack
}

// Fetch has the fields that only ShareFetch has.
type Fetch struct {
	Forgotten          []share.TopicPartition
	MaxWaitMs          int64
	MinBytes, MaxBytes int
	MaxRecords         int64
	BatchSize          int64 // least size of a range in Part.Acquired at which a new batch ends it
	Exact              bool  // see share.Demand
	// Charge gets the bytes of the records in the response. It is called on the event loop.
	Charge func(bytes int)
}

// Part is one partition of a request, with its results.
type Part struct {
	share.TopicPartition
	Known *replica.Topic     // nil: the topic is unknown
	Log   *replica.Partition // nil: the request may not use the partition here

	Acknowledged bool // the response reports AckErr
	AckErr       error
	Fetched      bool  // the request has asked for records
	Err          error // error of the fetch
	Slice        vfs.Slice
	Acquired     []share.Range

	r    *Request
	p    *partition
	acks []share.Ack // acknowledgements that are not applied yet

	// partition.mu guards the fields below.
	version int64 // version of the share partition; the response waits until it is durable
	queued  bool  // the part has been in the queue of the share partition
	link    list.Link[Part]
	// passedOver has the records that were there when the fetch began to wait for more bytes.
	passedOver extent
}

// The values of Request.state. They make sure that no call of wake is lost and only one step runs.
const (
	running int32 = iota
	parked
	woken
)

// wake makes the request visit its partitions again. Any goroutine may call it at any time.
func (r *Request) wake() {
	if r.state.Swap(woken) == parked {
		r.Conn.Post(r.step)
	}
}

// step visits the partitions, and then ends the request or lets it wait. It runs on the event loop.
func (r *Request) step() {
	r.state.Store(running)
	if r.Conn.Closed() {
		r.cancelled.Store(true)
	}
	waits := r.mayWait()
	r.visit(func() { r.endStep(waits) })
}

func (r *Request) endStep(waits bool) {
	r.arrived()
	if !waits || r.records > 0 || r.mustRespond() {
		r.finish()
		return
	}
	if r.timer.Fire == nil {
		r.timer.Fire = func() {
			r.expired.Store(true)
			r.wake()
		}
		r.l.timers.Add(&r.timer, r.Fetch.MaxWaitMs)
		r.l.metrics.waiting.Add(1)
	}
	if !r.state.CompareAndSwap(running, parked) {
		r.Conn.Post(r.step)
	}
}

func (r *Request) mayWait() bool {
	return r.Fetch != nil && r.Fetch.MaxWaitMs > 0 && !r.expired.Load() && !r.cancelled.Load() && !r.l.stopping.Load()
}

// mustRespond reports whether a fetch without records responds before its time is over. That is so
// if the client has to find another leader, or if no partition is left to wait for. After other
// errors the client would ask again without a pause.
func (r *Request) mustRespond() bool {
	healthy := false
	for i := range r.parts {
		part := &r.parts[i]
		if part.Err == wire.NotLeaderOrFollower || part.Err == wire.TopicAuthorizationFailed {
			return true
		}
		healthy = healthy || (part.Fetched && part.Err == nil)
	}
	return !healthy
}

// visit applies the acknowledgements and acquires records. Then it calls done.
func (r *Request) visit(done func()) {
	waits, missing := r.mayWait(), 0
	if waits && r.Fetch.MinBytes > 1 {
		missing = r.Fetch.MinBytes
	}
	visitAll := func() {
		r.inTurns(len(r.parts), 1, func(i, _ int) { r.visitPart(&r.parts[i], missing <= 0, waits) }, done)
	}
	if missing == 0 {
		visitAll()
		return
	}
	r.inTurns(len(r.parts), 1, func(i, _ int) {
		if part := &r.parts[i]; missing > 0 && part.Fetched && part.Err == nil {
			missing -= part.p.readable(part, missing)
		}
	}, visitAll)
}

// visitPart visits one partition. enough means that all partitions together have MinBytes.
func (r *Request) visitPart(part *Part, enough, waits bool) {
	wants := !r.held && part.Fetched && part.Err == nil && !r.lastAttempt && r.records < r.Fetch.MaxRecords && r.bytes < r.Fetch.MaxBytes
	if !wants && part.acks == nil {
		return
	}
	p, now := part.p, r.l.o.Now()
	p.lock(now, r.Settings)
	if part.acks != nil {
		p.acknowledgeLocked(now, part)
	}
	// A session is cancelled before its records are released, so none is acquired afterwards.
	if wants && !r.cancelled.Load() {
		p.fetchLocked(now, part, enough, waits)
	}
	p.unlock()
}

// finish leaves the queues. The response follows when its changes are durable.
func (r *Request) finish() {
	l := r.l
	if r.timer.Fire != nil {
		l.timers.Cancel(&r.timer)
		l.metrics.waiting.Add(-1)
	}
	if r.Fetch != nil {
		r.Fetch.Charge(r.bytes)
	}
	l.mu.Lock()
	if r.session.Data.waiting == r {
		r.session.Data.waiting = nil
	}
	if r.withheld != nil {
		r.session.Data.withheld = r.session.Part(r.withheld.TopicPartition)
	}
	l.mu.Unlock()
	r.unwritten.Store(1)
	r.inTurns(len(r.parts), partsPerLock, func(from, to int) {
		for i := from; i < to; i++ {
			if part := &r.parts[i]; part.queued || part.version > 0 {
				part.p.leave(part)
			}
		}
	}, r.written)
}

// written counts a partition whose changes are durable or lost.
func (r *Request) written() {
	if r.unwritten.Add(-1) == 0 {
		r.Done(wire.None, r.parts)
	}
}

// lose takes the results back whose changes have not become durable.
func (part *Part) lose(err error) {
	part.Slice.Release()
	part.Slice, part.Acquired = vfs.Slice{}, nil
	if part.Fetched {
		part.Err = err
	}
	if part.Acknowledged && part.AckErr == nil {
		part.AckErr = err
	}
}
