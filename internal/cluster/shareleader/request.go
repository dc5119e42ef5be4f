package shareleader

import (
	"slices"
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

	// MayRead reports whether the client may read a topic. It is called during Serve.
	MayRead func(*replica.Topic) bool
	// Done gets the error of the whole request, or the partitions of the response. It owns their
	// slices. It is called once, on any goroutine, and must not block.
	Done func(code wire.Code, parts []Part)

	l       *Leader
	session *session
	parts   []Part
	records int64 // records acquired so far
	bytes   int
	held    bool // a visit only applies the acknowledgements
	// lastAttempt means that the response has the last attempt of a record, and gets no other record.
	lastAttempt bool
	withheld    *Part // the first partition whose last attempt came after other records, or nil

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

// maxRefusalWait limits the delay of SHARE_SESSION_LIMIT_REACHED, in ms.
const maxRefusalWait = 10_000

// Serve handles a request. It must be called on the event loop of the connection.
func (l *Leader) Serve(r *Request) {
	r.l = l
	var later calls
	l.mu.Lock()
	code := r.openLocked(&later)
	l.mu.Unlock()
	if code == wire.None && r.Epoch == share.CloseEpoch {
		r.visit() // the acknowledgements come before the release
	}
	later.run()
	switch code {
	case wire.None:
		r.begin()
	case wire.ShareSessionLimitReached: // the client asks again at once
		l.after(min(r.Fetch.MaxWaitMs, maxRefusalWait), func() { r.Done(code, nil) })
	default:
		r.Done(code, nil)
	}
}

func (r *Request) hasAcks() bool {
	for i := range r.Named {
		if len(r.Named[i].Acks) > 0 {
			return true
		}
	}
	return false
}

// openLocked finds the session, applies the changes in the request to it, and lists the partitions.
func (r *Request) openLocked(later *calls) (code wire.Code) {
	l := r.l
	f := r.Fetch
	acks := r.Fetch == nil || r.hasAcks()
	switch {
	case f == nil || r.Epoch != share.OpenEpoch:
		r.session, code = l.sessions.Continue(r.Group, r.Member, r.Epoch)
	case acks:
		code = wire.InvalidRequest
	default:
		r.session, code = l.sessions.Open(r.Group, r.Member, r.Conn.ID())
	}
	if code != wire.None {
		return code
	}
	l.serial++
	s := r.session
	l.endFetchLocked(s, later)
	if f != nil && r.Epoch != share.CloseEpoch {
		if !r.updateSessionLocked(later) {
			l.closeLocked(s, later)
			return wire.ShareSessionLimitReached
		}
		if f.MaxRecords > 0 && f.MaxBytes > 0 {
			r.listFetchedLocked(later)
		}
	}
	if acks {
		r.listAcknowledgedLocked()
	}
	if r.Epoch == share.CloseEpoch {
		l.closeLocked(s, later)
	}
	return wire.None
}

// updateSessionLocked adds and removes partitions. It returns false if there is no room for them.
func (r *Request) updateSessionLocked(later *calls) bool {
	s := r.session
	for i := range r.Named {
		if !s.Add(r.Named[i].TopicPartition) {
			return false
		}
	}
	for _, key := range r.Fetch.Forgotten {
		s.Forget(key)
	}
	s.Prune(func(sp *sessionPart) bool {
		if p := sp.Data.p; p != nil && p.holds(s.Member) {
			return false
		}
		r.l.detachLocked(sp, later)
		return true
	})
	return true
}

// listFetchedLocked lists the partitions of the session. Each request begins with another one, so
// that the limits of the requests starve none of them. A last attempt needs a response of its own,
// so its partition goes first once it was passed over.
func (r *Request) listFetchedLocked(later *calls) {
	l := r.l
	all := r.session.Parts()
	s := &r.session.Data
	first := -1
	if s.withheld != nil {
		first, s.withheld = slices.Index(all, s.withheld), nil
	}
	if first < 0 {
		first, s.turn = s.turn, (s.turn+1)%max(len(all), 1)
	}
	r.parts = make([]Part, 0, len(all))
	for i := range all {
		sp := all[(first+i)%len(all)]
		if !sp.Fetched {
			continue
		}
		sp.Data.serial, sp.Data.index = l.serial, len(r.parts)
		part, leaderEpoch := r.add(sp.TopicPartition)
		part.Fetched = true
		if part.Err != nil {
			continue
		}
		if part.p = l.attachLocked(r, sp, part.Log, leaderEpoch, later); part.p == nil {
			part.Err = wire.UnknownServerError
		}
	}
	r.session.Data.waiting = r
}

// listAcknowledgedLocked adds the acknowledgements to the partitions.
func (r *Request) listAcknowledgedLocked() {
	others := r.hasAcks() // as in Kafka, a partition without acknowledgements is reported only beside others
	for i := range r.Named {
		named := &r.Named[i]
		var part *Part
		if sp := r.session.Part(named.TopicPartition); sp != nil && sp.Data.serial == r.l.serial && !r.parts[sp.Data.index].Acknowledged {
			part = &r.parts[sp.Data.index]
		} else if part, _ = r.add(named.TopicPartition); part.Err == nil {
			part.p = r.l.partitions[share.Key{Group: r.Group, TopicPartition: named.TopicPartition}]
		}
		switch part.Acknowledged = true; {
		case part.Known != nil && !share.ValidAcks(named.Acks, r.Renew):
			part.AckErr = wire.InvalidRequest
		case part.Err != nil:
			part.AckErr = part.Err
		case len(named.Acks) == 0:
			part.Acknowledged = others
		case part.p == nil:
			part.AckErr = errNotLoaded
		default:
			part.acks = named.Acks
		}
		if !part.Fetched {
			part.Err = nil
		}
	}
}

// errNotLoaded is Kafka's response to acknowledgements for a partition that nobody has fetched
// here.
var errNotLoaded = &share.Error{Code: wire.UnknownTopicOrPartition, Message: wire.UnknownTopicOrPartition.Message()}

// add adds a partition and looks it up. The result is valid until the next call.
func (r *Request) add(key share.TopicPartition) (part *Part, leaderEpoch int32) {
	r.parts = append(r.parts, Part{TopicPartition: key, Known: r.l.o.Table.TopicByID(key.Topic), r: r})
	part = &r.parts[len(r.parts)-1]
	if part.Known == nil {
		part.Err = wire.UnknownTopicID
		return part, 0
	}
	log, exists := part.Known.Partition(key.Index)
	leads := false
	if log != nil {
		leaderEpoch, leads = log.Leads()
	}
	switch {
	case !r.MayRead(part.Known):
		part.Err = wire.TopicAuthorizationFailed
	case !exists:
		part.Err = wire.UnknownTopicOrPartition
	case !leads:
		part.Err = wire.NotLeaderOrFollower
	default:
		part.Log = log
	}
	return part, leaderEpoch
}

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
	r.visit()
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

// visit applies the acknowledgements and acquires records.
func (r *Request) visit() {
	now, waits := r.l.o.Now(), r.mayWait()
	enough := !waits || r.Fetch.MinBytes <= 1 || r.hasMinBytes(now)
	for i := range r.parts {
		part := &r.parts[i]
		wants := !r.held && part.Fetched && part.Err == nil && !r.lastAttempt && r.records < r.Fetch.MaxRecords && r.bytes < r.Fetch.MaxBytes
		if !wants && part.acks == nil {
			continue
		}
		p := part.p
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
}

// hasMinBytes reports whether the partitions have as many bytes as the client wants at least.
func (r *Request) hasMinBytes(now int64) bool {
	missing := r.Fetch.MinBytes
	for i := 0; i < len(r.parts) && missing > 0; i++ {
		if part := &r.parts[i]; part.Fetched && part.Err == nil {
			missing -= part.p.readable(part, missing)
		}
	}
	return missing <= 0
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
		l.mu.Lock()
		if r.session.Data.waiting == r {
			r.session.Data.waiting = nil
		}
		if r.withheld != nil {
			r.session.Data.withheld = r.session.Part(r.withheld.TopicPartition)
		}
		l.mu.Unlock()
	}
	r.unwritten.Store(1)
	for i := range r.parts {
		if part := &r.parts[i]; part.queued || part.version > 0 {
			part.p.leave(part)
		}
	}
	r.written()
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
