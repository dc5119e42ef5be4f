package broker

import (
	"errors"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Produce, versions 3-13. The broker advertises versions 0-2 as well, because old versions of
// librdkafka otherwise turn compression off. A request in one of these versions closes the
// connection.
//
// Each partition of a request carries one batch. The event loop checks the batches if that is
// cheap (produce_check.go). Otherwise a worker checks them, and the connection reads no further request
// meanwhile. The batches are then appended in the order of the request, a very large one by a worker,
// and the next request of the connection may begin. With acks=0 and acks=1 the request ends there. With
// acks=all the response is sent when the high watermarks have passed every batch.
//
// If the compression of a batch differs from the topic's compression.type, the worker recompresses
// it. That takes memory in addition to the frame. So the worker recompresses a few batches at a
// time and appends them before the next ones, and maxRecompressions limits the number of such
// requests.
//
// Before the first batch of a transaction on a partition, the transaction coordinator is asked
// whether the partition belongs to the transaction (produce_txn.go). The connection reads no further
// request meanwhile.

// maxPartitions limits the partitions in one request, and with them the memory that a request can
// take. No cluster has as many.
const maxPartitions = 1 << 17

// minDiskWait is the time in ms for which a batch may wait for the disk, whatever the client's
// time-out is, if its partition has no follower in sync. Kafka's time-out covers only the
// followers, so clients of a single broker get away with a time-out of 0.
const minDiskWait = 5000

// A produce is the state of one produce request. The event loop takes it from the pool. prepare
// creates an item for each partition, check validates the batches, and append writes them in order.
//
// Each value of progress can interrupt this, such as batches that a worker has to check, a log that
// needs file work first, or the end of the turn. The connection is held meanwhile, and the event loop
// then continues with advance. During these steps the produce belongs to the event loop, or to the one
// goroutine that works on its batches or takes the response.
//
// With acks=all the request then waits for its batches. AckWaiter.Done reports each of them on any
// goroutine, and the timer calls expire when the client's time-out has passed.
//
// refs counts everything that may still use the produce: the waiting batches, the timer and the
// handler. waiting counts the same without the timer, which is cancelled when waiting reaches 0.
// The goroutine that lowers refs to 0 owns the produce. It sends the response and returns the
// produce to the pool.
type produce struct {
	n   *brokerHalf
	c   *call
	req wire.ProduceRequest

	resp     wire.ProduceResponse
	items    []produceItem
	prepared int // first topic that has no items yet
	cost     int // estimate for the check of all items
	place    checkPlace
	checked  int   // first item that is not checked yet
	next     int   // first item that is not appended yet
	now      int64 // ms, monotonic
	wall     int64 // ms since 1970
	// throttle is the time in ms for which the client should wait.
	throttle int32
	named    bool // the response contains a topic name that is a view of the frame

	needsRecompression bool          // at least one batch has to be recompressed
	recompressing      *work.Limiter // the limiter of recompressions in which the request counts, or nil

	txn produceTxn

	refs     atomic.Int32 // waiting batches, the timer and the handler
	waiting  atomic.Int32 // waiting batches and the handler
	timer    work.Timer
	timerSet bool
	extended bool // the client's time-out has passed, and the timer runs until minDiskWait
}

// produceItem is one partition of the request.
type produceItem struct {
	replica.AckWaiter
	owner        *produce
	topic        *replica.Topic // nil: the topic is unknown
	config       *config.TopicConfig
	p            *replica.Partition
	batch        record.Batch // a view of the frame, unless recompressed is set
	sentBytes    int          // size of the records in the request
	recompressed bool         // batch is the worker's copy
	// needsRecount: the offset deltas of the records are wrong (record.ErrOffsetDeltas), so the
	// batch has to be written again with its own codec.
	needsRecount bool
	appended     engine.Appended
	guard        engine.Guard // guard of the first batch of a transaction
	verified     bool         // the transaction coordinator was asked, or need not be asked
	err          error
}

// reset prepares an item of the pool for another request. Its Done stays, so that a request allocates
// none.
func (it *produceItem) reset(owner *produce, topic *replica.Topic, err error) {
	done := it.Done
	if done == nil {
		done = it.done
	}
	*it = produceItem{owner: owner, topic: topic, err: err}
	it.Done = done
}

var produces statePool[produce]

// bind sets the funcs of a new produce. They stay when it returns to the pool.
func (s *produce) bind() {
	s.timer.Fire = s.expire
}

var errTooManyPartitions = errors.New("the request names too many partitions")

func (n *Node) handleProduce(c *call) {
	s := produces.get((*produce).bind)
	s.n = n.broker
	s.c = c
	s.now = n.nowOn(c.conn)
	s.wall = n.wallOn(c.conn)
	if err := s.decode(); err != nil {
		s.abort(err)
		return
	}
	s.txn.refused = s.deniedTxn()
	s.throttle = c.chargeProduce()
	s.refs.Store(1)
	s.waiting.Store(1)
	if next := s.advance(); next != appended {
		s.hold(next)
	}
}

// decode decodes the request and makes room for its items.
func (s *produce) decode() error {
	if err := s.req.Decode(s.c.header.Version, s.c.body); err != nil {
		return err
	}
	count := 0
	for i := range s.req.Topics {
		count += len(s.req.Topics[i].Partitions)
	}
	if count > maxPartitions {
		return errTooManyPartitions
	}
	if cap(s.items) < count {
		// Waiters point into the items, so they must not move.
		s.items = make([]produceItem, 0, count)
	}
	return nil
}

// advance continues with the request until it is appended or has to wait. It runs on the event loop.
func (s *produce) advance() progress {
	if s.prepared < len(s.req.Topics) {
		if !s.prepare() {
			return turnIsOver
		}
		if s.place = s.firstPlace(); s.place != onLoop {
			return unchecked
		}
		s.check()
	}
	if s.c.conn.Closed() {
		s.giveUp()
	}
	return s.append()
}

// obstacle returns why advance has stopped, for the recorder. when arranges that ready is called once,
// on any goroutine, as soon as advance can continue.
func (s *produce) obstacle(next progress) (cause recorder.Cause, when func(ready func())) {
	switch next {
	case mustWait:
		return recorder.Disk, s.items[s.next].p.WhenReady
	case unchecked:
		return recorder.Worker, s.checkLater
	case longAppend:
		return recorder.Worker, s.appendLater
	}
	return recorder.Coordinator, s.verify
}

// prepare creates an item for each partition and finds its batch. It returns false if the turn is over
// before the last topic.
func (s *produce) prepare() bool {
	refused := s.refused()
	byID := s.c.header.Version >= 13
	for first := s.prepared; s.prepared < len(s.req.Topics); s.prepared++ {
		if s.prepared > first && s.c.conn.TurnIsOver() {
			return false
		}
		t := &s.req.Topics[s.prepared]
		topic, unknown := s.n.topic(t.Name, t.TopicID, byID)
		s.named = s.named || (topic == nil && !byID)
		denied := (topic != nil || !byID) && !s.c.mayUse(topic, t.Name, mayWrite)
		for j := range t.Partitions {
			s.items = s.items[:len(s.items)+1]
			it := &s.items[len(s.items)-1]
			it.reset(s, topic, refused)
			if denied {
				it.err = wire.TopicAuthorizationFailed
			}
			if it.err == nil && topic == nil {
				it.err = unknown
			}
			if it.err == nil {
				s.prepareItem(it, t.Partitions[j].Index, t.Partitions[j].Records)
			}
		}
	}
	if s.txn.refused != nil {
		for i := range s.items {
			s.items[i].err = s.txn.refused
		}
	}
	return true
}

// prepareItem finds the partition and the batch of an item whose topic the client may use.
func (s *produce) prepareItem(it *produceItem, index int32, records []byte) {
	if it.topic.Internal && s.c.header.ClientID != "__admin_client" {
		it.err = wire.InvalidTopicException
		return
	}
	if it.p, it.err = partitionOf(it.topic, index); it.err != nil {
		return
	}
	if !it.topic.Internal && it.p.Log().NearlyFull() {
		it.err = engine.ErrDiskFull
		return
	}
	it.sentBytes = len(records)
	if it.batch, it.err = record.Only(records); it.err != nil {
		return
	}
	if it.batch.Transactional() {
		s.addTransactional(it.batch)
	}
	// The whole check uses one version of the settings, because they may change meanwhile.
	it.config = it.topic.Config()
	s.needsRecompression = s.needsRecompression || it.foreign()
	s.cost += it.checkCost()
}

// refused returns the error that applies to every partition of the request, or nil.
func (s *produce) refused() error {
	switch {
	case s.req.TransactionalID.Valid && s.n.image().Level() < 2:
		return errTransactional // a node of the cluster has no transactions yet
	case s.req.Acks < -1 || s.req.Acks > 1:
		return wire.InvalidRequiredAcks
	}
	return nil
}

// progress is the result of advance.
type progress uint8

const (
	appended   progress = iota // everything is appended; the produce may be in the pool again
	mustWait                   // a log needs file work first; the next item is not appended yet
	unchecked                  // the remaining items have to be checked first
	unverified                 // the next item begins a transaction, so the coordinator is asked first
	longAppend                 // the append of the next item would keep the event loop for too long
	turnIsOver                 // the other connections of the event loop go first
)

// appendNext appends the next item, or says what has to happen before.
func (s *produce) appendNext() progress {
	it := &s.items[s.next]
	o := replica.AppendOptions{All: s.req.Acks == -1, Now: s.now, Guard: it.guard}
	if o.All { // before the append, because another goroutine may call Done at once
		s.refs.Add(1)
		s.waiting.Add(1)
	}
	a, pending, err := it.p.Append(it.batch, o, &it.AckWaiter)
	it.appended = a
	if o.All && !pending {
		s.refs.Add(-1)
		s.waiting.Add(-1)
	}
	opensTxn := err != nil && !it.verified && it.batch.Transactional()
	switch {
	case pending: // Done sets it.err, and may have done so already
	case err != nil && isWait(err):
		return mustWait
	case opensTxn && err == wire.InvalidTxnState:
		return unverified
	case opensTxn && err == wire.InvalidProducerEpoch: // Kafka finds this before it asks the coordinator
		it.refuse(err)
	default:
		it.err = err
	}
	s.next++
	return appended
}

// appendLater appends the next item on a worker. Then it calls ready, on any goroutine.
func (s *produce) appendLater(ready func()) {
	s.n.workers.Large.Go(s.c.tracedJob(clientLarge, func() {
		next := s.appendNext()
		if next == appended {
			ready()
			return
		}
		_, when := s.obstacle(next)
		when(ready)
	}))
}

// append appends the items that are checked, in the order of the request.
func (s *produce) append() progress {
	for first := s.next; s.next < s.checked; {
		switch it := &s.items[s.next]; {
		case it.err != nil:
			s.next++
		case it.p.AppendIsLong(len(it.batch)):
			return longAppend
		case s.next > first && s.c.conn.TurnIsOver():
			return turnIsOver
		default:
			if next := s.appendNext(); next != appended {
				return next
			}
		}
	}
	s.endRecompression()
	if s.checked < len(s.items) {
		return unchecked
	}
	// Another goroutine that holds a reference may build the response after the frame's buffer is
	// reused, also if it has lowered waiting already.
	if s.named && s.refs.Load() > 1 {
		s.c.keep()
		s.rebind()
	}
	if t := &s.c.reply.Trace; t.Held != recorder.None {
		t.Appended = recorder.Now()
	}
	if s.waiting.Load() > 1 {
		s.refs.Add(1)
		s.timerSet = true
		s.timers().Add(&s.timer, int64(s.req.TimeoutMs))
	}
	s.completeOne()
	return appended
}

// hold stops the connection from reading further requests until every batch is appended. It must be
// called on the event loop, before Frame returns.
func (s *produce) hold(next progress) {
	s.c.keep()
	s.rebind()
	conn := s.c.conn
	conn.Hold()
	var resume func()
	ready := func() { conn.Post(resume) }
	var since int64
	var cause recorder.Cause
	await := func(next progress) {
		since = recorder.Now()
		if next == turnIsOver {
			cause = recorder.EventLoop
			conn.Later(resume)
			return
		}
		var when func(func())
		cause, when = s.obstacle(next)
		when(ready)
	}
	resume = func() {
		s.traceHold(cause, since)
		if next := s.advance(); next != appended {
			await(next)
		} else if !conn.Closed() {
			conn.Unhold()
		}
	}
	await(next)
}

// giveUp marks the remaining items as failed, because the connection is closed and nothing waits
// for the response. Appended batches stay in the log.
func (s *produce) giveUp() {
	for i := s.next; i < len(s.items); i++ {
		if it := &s.items[i]; it.err == nil {
			it.err = wire.NetworkException
		}
	}
	s.checked = len(s.items)
}

// rebind makes the request and its batches refer to the frame's new place after keep.
func (s *produce) rebind() {
	if err := s.req.Decode(s.c.header.Version, s.c.body); err != nil {
		panic("broker: a request that was decoded does not decode again: " + err.Error())
	}
	i := 0
	for t := range s.prepared {
		for _, p := range s.req.Topics[t].Partitions {
			if it := &s.items[i]; it.batch != nil && !it.recompressed {
				it.batch = record.Batch(p.Records[:len(it.batch):len(it.batch)])
			}
			i++
		}
	}
}

// done is called by AckWaiter when a batch is acknowledged or has failed.
func (w *produceItem) done(_ *replica.AckWaiter, err error) {
	if err != nil {
		w.err = err
	}
	w.owner.completeOne()
}

// completeOne ends the wait for one batch, or for the handler. The last call cancels the timer and
// sends the response.
func (s *produce) completeOne() {
	if s.waiting.Add(-1) == 0 && s.timerSet && s.timers().Cancel(&s.timer) {
		s.refs.Add(-1) // this is never the last reference, because the caller still holds one
	}
	if s.refs.Add(-1) == 0 {
		s.respond()
	}
}

// timers returns the heap of the event loop on which the request has arrived.
func (s *produce) timers() *work.Timers { return s.n.produceTimers.Of(s.c.conn.Loop()) }

// expire is called by the timer. Batches that are not acknowledged yet get REQUEST_TIMED_OUT. Their
// records stay in the log.
func (s *produce) expire() {
	rest := minDiskWait - max(int64(s.req.TimeoutMs), 0)
	mayExtend, extends := rest > 0 && !s.extended, false
	for i := range s.items {
		switch it := &s.items[i]; {
		case it.p == nil:
		case mayExtend && !s.hasFollowersInSync(it.p):
			extends = true
		case it.p.Cancel(&it.AckWaiter):
			it.err = wire.RequestTimedOut
			s.waiting.Add(-1)
			s.refs.Add(-1) // this is never the last reference, because the timer still holds one
		}
	}
	if extends {
		s.extended = true
		s.refs.Add(1)
		s.timers().Add(&s.timer, rest)
		// The last batch may have been acknowledged while there was no timer to cancel.
		if s.waiting.Load() == 0 && s.timers().Cancel(&s.timer) {
			s.refs.Add(-1)
		}
	}
	if s.refs.Add(-1) == 0 {
		s.respond()
	}
}

func (s *produce) hasFollowersInSync(p *replica.Partition) bool {
	t := s.n.image().TopicByID(p.Topic.ID)
	return t != nil && t.Partition(p.Index) != nil && len(t.Partition(p.Index).ISR) > 1
}

func (s *produce) abort(err error) {
	c := s.c
	s.free()
	c.fail(err)
}

// free returns the produce to the pool, unless it is much larger than usual.
func (s *produce) free() {
	if len(s.items) > 4096 {
		return
	}
	for i := range s.items {
		s.items[i].reset(s, nil, nil)
	}
	s.n = nil
	s.c = nil
	s.items = s.items[:0]
	s.prepared = 0
	s.cost = 0
	s.checked = 0
	s.next = 0
	s.named = false
	s.needsRecompression = false
	s.timerSet = false
	s.extended = false
	if s.txn.begun {
		s.txn = produceTxn{asked: s.txn.asked[:0]}
	}
	produces.put(s)
}
