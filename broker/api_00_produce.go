package broker

import (
	"errors"
	"fmt"
	"strings"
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
// cheap. Otherwise a worker checks them, and the connection reads no further request meanwhile. The
// batches are then appended in the order of the request, and the next request of the connection may
// begin. With acks=0 and acks=1 the request ends there. With acks=all the response is sent when the
// high watermarks have passed every batch.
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

// A produce is the state of one produce request. The event loop takes it from the pool. prepare
// creates an item for each partition, check validates the batches, and append writes them in order.
//
// Three events can interrupt this: batches that a worker has to check (checkLater), a log that needs
// file work first (Partition.WhenReady), and a question to the transaction coordinator (verify). The
// connection is held meanwhile. Each event posts a func to the event loop, which continues with
// append. During these steps the produce belongs to the event loop, or to the one goroutine that
// checks its batches or takes the response.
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

	resp    wire.ProduceResponse
	items   []produceItem
	checked int   // first item that is not checked yet
	next    int   // first item that is not appended yet
	now     int64 // ms, monotonic
	wall    int64 // ms since 1970
	// throttle is the time in ms for which the client should wait.
	throttle int32
	named    bool // the response contains a topic name that is a view of the frame

	needsRecompression bool // at least one batch has to be recompressed
	recompressing      bool // the request counts in brokerHalf.recompressions

	txn produceTxn

	refs     atomic.Int32 // waiting batches, the timer and the handler
	waiting  atomic.Int32 // waiting batches and the handler
	timer    work.Timer
	timerSet bool
}

// produceItem is one partition of the request.
type produceItem struct {
	replica.AckWaiter
	owner        *produce
	topic        *replica.Topic // nil: the topic is unknown
	config       *config.TopicConfig
	p            *replica.Partition
	batch        record.Batch // a view of the frame, unless recompressed is set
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
	if err := s.req.Decode(c.header.Version, c.body); err != nil {
		s.abort(err)
		return
	}
	slow, err := s.prepare()
	if err != nil {
		s.abort(err)
		return
	}
	s.throttle = c.chargeProduce()
	s.refs.Store(1)
	s.waiting.Store(1)
	next := unchecked
	if !slow && s.check(true) {
		next = s.append()
	}
	if next != appended {
		s.hold(next)
	}
}

// obstacle returns why append has stopped, for the recorder. when arranges that ready is called once,
// on any goroutine, as soon as append can continue.
func (s *produce) obstacle(next progress) (cause recorder.Cause, when func(ready func())) {
	switch next {
	case mustWait:
		return recorder.Disk, s.items[s.next].p.WhenReady
	case unchecked:
		return recorder.Worker, s.checkLater
	}
	return recorder.Coordinator, s.verify
}

// checkLater checks batches on a worker. Then it calls ready, on any goroutine.
func (s *produce) checkLater(ready func()) {
	check := func() {
		s.n.workers.Check.Go(func() {
			s.check(false)
			ready()
		})
	}
	if !s.needsRecompression {
		check()
		return
	}
	s.n.recompressions.Acquire(func() {
		s.recompressing = true
		check()
	})
}

// An event loop checks at most checkOnLoop bytes of one request, which takes about a millisecond. A
// compressed batch that record.Batch.Cheap accepts counts as cheapBatchIs bytes. A zstd batch
// counts four times as much, because its decompression takes four times as long.
const (
	checkOnLoop  = 4 << 20
	cheapBatchIs = 64 << 10
	zstdBatchIs  = 4 * cheapBatchIs
)

// prepare creates an item for each partition and finds its batch. slow reports that a worker has to
// check the batches.
func (s *produce) prepare() (slow bool, err error) {
	count := 0
	for i := range s.req.Topics {
		count += len(s.req.Topics[i].Partitions)
	}
	if count > maxPartitions {
		return false, errTooManyPartitions
	}
	s.items = s.items[:0]
	if cap(s.items) < count {
		// Waiters point into the items, so they must not move.
		s.items = make([]produceItem, 0, count)
	}
	refused := s.refused()
	s.txn.refused = s.deniedTxn()
	byID := s.c.header.Version >= 13
	work := 0
	for i := range s.req.Topics {
		t := &s.req.Topics[i]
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
			if it.err == nil && topic.Internal && s.c.header.ClientID != "__admin_client" {
				it.err = wire.InvalidTopicException
			}
			if it.err == nil {
				it.p, it.err = partitionOf(topic, t.Partitions[j].Index)
			}
			if it.err == nil && !topic.Internal && it.p.Log().NearlyFull() {
				it.err = engine.ErrDiskFull
			}
			if it.err == nil {
				it.batch, it.err = record.Only(t.Partitions[j].Records)
			}
			if it.err == nil && it.batch.Transactional() {
				s.addTransactional(it.batch)
			}
			work += len(it.batch)
			if it.err != nil {
				continue
			}
			// The whole check uses one version of the settings, because they may change meanwhile.
			it.config = topic.Config()
			if it.foreign() {
				slow, s.needsRecompression = true, true
			}
			if it.config.HeaderOnly {
				continue
			}
			switch it.batch.Codec() {
			case record.None:
			case record.Zstd:
				work += zstdBatchIs
			default:
				work += cheapBatchIs
			}
		}
	}
	if s.txn.refused != nil {
		for i := range s.items {
			s.items[i].err = s.txn.refused
		}
	}
	return slow || work > checkOnLoop, nil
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

// rawAtLeast is the size to which every batch may decompress, in bytes. A topic that allows larger
// messages raises the limit. It bounds the work and the memory of a worker.
const rawAtLeast = 64 << 20

// foreign reports whether the compression of the batch differs from the topic's compression.type.
func (it *produceItem) foreign() bool {
	return it.config.Recompress && record.Codec(it.config.Codec) != it.batch.Codec()
}

// recompressAtOnce is the number of recompressed bytes after which a worker stops, so that they are
// appended and freed first.
const recompressAtOnce = 4 << 20

// maxRecompressions limits the requests that hold recompressed batches at the same time. Each holds
// at most recompressAtOnce bytes and one more batch.
const maxRecompressions = 16

// check validates the batches and recompresses some of them. It runs on the event loop, or on a
// worker while the connection is held. On the loop it returns false at the first batch that takes
// too long.
func (s *produce) check(onLoop bool) bool {
	recompressed := 0
	for ; s.checked < len(s.items) && recompressed < recompressAtOnce; s.checked++ {
		it := &s.items[s.checked]
		if it.err != nil {
			continue
		}
		c := it.config
		foreign := it.foreign()
		oneTime := it.batch.LogAppendTime()
		time := it.batch.MaxTimestamp()
		rewritten := foreign || it.needsRecount
		it.err = it.batch.Check(&record.CheckOptions{
			Now:                s.wall,
			TimestampBeforeMax: c.TimestampBeforeMaxMs,
			TimestampAfterMax:  c.TimestampAfterMaxMs,
			LogAppendTime:      c.LogAppendTime,
			Compacted:          c.CleanupCompact,
			HeaderOnly:         c.HeaderOnly && !rewritten && maxRecord(c) == 0,
			ZstdAllowed:        s.c.header.Version >= 7,
			MaxBytes:           maxBatch(c),
			MaxRecord:          maxRecord(c),
			MaxRaw:             maxRaw(c),
			FromClient:         true,
			Rewritten:          rewritten,
			Quick:              onLoop,
		})
		if it.err == record.ErrSlow {
			it.err = nil
			return false
		}
		if it.err == record.ErrOffsetDeltas {
			it.err = nil
			it.needsRecount = true
			s.needsRecompression = true
			return true // a worker continues here, because recompression is slow
		}
		if it.err == nil && rewritten {
			o := record.RecompressOptions{MaxRaw: maxRaw(c), OneTime: oneTime, Time: time}
			if foreign { // otherwise the batch stays uncompressed and may grow by a few bytes
				o.Codec = record.Codec(c.Codec)
				o.Level = codecLevel(c)
				o.MaxBytes = int(c.MaxMessageBytes)
			}
			it.batch, it.err = it.batch.Recompress(o)
			it.recompressed = true
			recompressed += len(it.batch)
		}
		if it.err == nil && len(it.batch) > int(c.SegmentBytes) {
			it.err = wire.RecordListTooLarge
		}
	}
	return true
}

// maxBatch converts max.message.bytes for record.CheckOptions, where 0 means no limit. Here 0
// refuses every batch.
func maxBatch(c *config.TopicConfig) int {
	if c.MaxMessageBytes == 0 {
		return -1
	}
	return int(c.MaxMessageBytes)
}

// noRecordLimit is the default of max.decompressed.message.bytes, in bytes: the largest record that
// a Java client can hold.
const noRecordLimit = 2147483639

// maxRecord returns max.decompressed.message.bytes. It returns 0 for the default, so that the check
// need not read the records.
func maxRecord(c *config.TopicConfig) int64 {
	if c.MaxDecompressedBytes == noRecordLimit {
		return 0
	}
	return int64(c.MaxDecompressedBytes)
}

func maxRaw(c *config.TopicConfig) int64 { return max(rawAtLeast, 2*int64(c.MaxMessageBytes)) }

func codecLevel(c *config.TopicConfig) int {
	switch record.Codec(c.Codec) {
	case record.Gzip:
		return int(c.GzipLevel)
	case record.LZ4:
		return int(c.LZ4Level)
	case record.Zstd:
		return int(c.ZstdLevel)
	}
	return record.DefaultLevel
}

// progress is the result of append.
type progress uint8

const (
	appended   progress = iota // everything is appended; the produce may be in the pool again
	mustWait                   // a log needs file work first; the next item is not appended yet
	unchecked                  // the remaining items have to be checked first
	unverified                 // the next item begins a transaction, so the coordinator is asked first
)

// append appends the items that are checked, in the order of the request.
func (s *produce) append() progress {
	o := replica.AppendOptions{All: s.req.Acks == -1, Now: s.now}
	for ; s.next < s.checked; s.next++ {
		it := &s.items[s.next]
		if it.err != nil {
			continue
		}
		o.Guard = it.guard
		if o.All { // before the append, because another goroutine may call Done at once
			s.refs.Add(1)
			s.waiting.Add(1)
		}
		a, pending, err := it.p.Append(it.batch, o, &it.AckWaiter)
		it.appended = a
		if pending {
			continue // Done sets it.err, and may have done so already
		}
		if o.All {
			s.refs.Add(-1)
			s.waiting.Add(-1)
		}
		if err != nil && isWait(err) {
			return mustWait
		}
		if err != nil && !it.verified && it.batch.Transactional() {
			if err == wire.InvalidTxnState {
				return unverified
			}
			if err == wire.InvalidProducerEpoch { // Kafka finds this before it asks the coordinator
				it.refuse(err)
				continue
			}
		}
		it.err = err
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
		s.n.produceTimers.Add(&s.timer, int64(s.req.TimeoutMs))
	}
	s.completeOne()
	return appended
}

// endRecompression frees the recompressed batches, which are in the log now, and lets the next
// request recompress.
func (s *produce) endRecompression() {
	if !s.recompressing {
		return
	}
	s.recompressing = false
	for i := range s.items[:s.checked] {
		if it := &s.items[i]; it.recompressed {
			it.batch = nil
		}
	}
	s.n.recompressions.Release()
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
	since := recorder.Now()
	cause, when := s.obstacle(next)
	resume = func() {
		s.traceHold(cause, since)
		if conn.Closed() {
			s.giveUp()
		}
		if next := s.append(); next != appended {
			since = recorder.Now()
			cause, when = s.obstacle(next)
			when(ready)
		} else if !conn.Closed() {
			conn.Unhold()
		}
	}
	when(ready)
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
	for t := range s.req.Topics {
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
	if s.waiting.Add(-1) == 0 && s.timerSet && s.n.produceTimers.Cancel(&s.timer) {
		s.refs.Add(-1) // this is never the last reference, because the caller still holds one
	}
	if s.refs.Add(-1) == 0 {
		s.respond()
	}
}

// expire is called by the timer. Batches that are not acknowledged yet get REQUEST_TIMED_OUT. Their
// records stay in the log.
func (s *produce) expire() {
	for i := range s.items {
		it := &s.items[i]
		if it.p != nil && it.p.Cancel(&it.AckWaiter) {
			it.err = wire.RequestTimedOut
			s.waiting.Add(-1)
			s.refs.Add(-1) // this is never the last reference, because the timer still holds one
		}
	}
	if s.refs.Add(-1) == 0 {
		s.respond()
	}
}

// respond sends the response and returns the produce to the pool. It runs on any goroutine.
func (s *produce) respond() {
	c := s.c
	s.count()
	if s.req.Acks == 0 && s.refusedNothing() {
		s.free()
		c.drop()
		return
	}
	if s.req.Acks == 0 {
		// An acks=0 request has no response that could carry the error. Kafka closes the
		// connection, too, so that the client refreshes its metadata.
		err := s.firstError()
		s.free()
		c.fail(fmt.Errorf("produce with acks=0: %w", err))
		return
	}
	s.resp.Default()
	s.resp.ThrottleTimeMs = s.throttle
	i := 0
	for t := range s.req.Topics {
		from := &s.req.Topics[t]
		rt := s.resp.AddTopic()
		rt.TopicID = from.TopicID
		for j := range from.Partitions {
			it := &s.items[i]
			i++
			rt.Name = from.Name
			if it.topic != nil {
				rt.Name = it.topic.Name // the frame may be reused already
			}
			rp := rt.AddPartition()
			rp.Index = from.Partitions[j].Index
			if it.err != nil {
				s.explain(rp, it)
				continue
			}
			rp.BaseOffset = it.appended.BaseOffset
			rp.LogAppendTimeMs = it.appended.LogAppendTime
			rp.LogStartOffset = it.appended.LogStart
		}
	}
	r := c.begin()
	r.Buf = s.resp.Append(c.header.Version, r.Buf)
	s.free()
	c.send()
}

// explain writes the error of an item into the response.
func (s *produce) explain(rp *wire.ProduceResponsePartition, it *produceItem) {
	rp.BaseOffset = -1
	if rp.ErrorCode = codeOf(it.err); rp.ErrorCode == wire.KafkaStorageError && s.c.header.Version <= 3 {
		// Older clients do not know the code and would not retry.
		rp.ErrorCode = wire.NotLeaderOrFollower
	}
	rp.ErrorMessage = wire.StrOrNull(messageOf(it.err))
	// Kafka finds these errors when it appends to the log, and its response then has the log start.
	switch rp.ErrorCode {
	case wire.InvalidRecord, wire.InvalidTimestamp, wire.OutOfOrderSequenceNumber, wire.InvalidProducerEpoch, wire.InvalidTxnState:
		if it.config != nil {
			rp.LogStartOffset = it.p.LogStart()
		}
	}
	if check, ok := errors.AsType[*record.CheckError](it.err); ok && len(check.Records) > 0 {
		explainRecords(rp, it, check)
	}
	if rp.ErrorCode != wire.NotLeaderOrFollower || it.topic == nil {
		return
	}
	if h, ok := s.n.leaderOf(it.topic, rp.Index, s.c.conn); ok {
		rp.CurrentLeader = &wire.ProduceResponseLeader{LeaderID: h.id, LeaderEpoch: h.epoch}
		for _, e := range s.resp.NodeEndpoints {
			if e.NodeID == h.id {
				return
			}
		}
		if h.host != "" {
			s.resp.NodeEndpoints = append(s.resp.NodeEndpoints, wire.ProduceResponseNodeEndpoint{
				NodeID: h.id, Host: h.host, Port: h.port, Rack: wire.StrOrNull(h.rack),
			})
		}
	}
}

// explainRecords lists the records for which the batch was refused. The texts are Kafka's.
func explainRecords(rp *wire.ProduceResponsePartition, it *produceItem, check *record.CheckError) {
	for _, r := range check.Records {
		if r.MissingKey() {
			r.Reason = fmt.Sprintf("%s in topic partition %s-%d", r.Reason, it.topic.Name, it.p.Index)
		}
		rp.RecordErrors = append(rp.RecordErrors, wire.ProduceResponseRecordError{BatchIndex: r.Index, BatchIndexErrorMessage: wire.Str(r.Reason)})
	}
	if rp.ErrorCode != wire.InvalidRecord {
		return
	}
	var first []string
	for _, r := range rp.RecordErrors[:min(3, len(rp.RecordErrors))] {
		first = append(first, fmt.Sprintf("RecordError(batchIndex=%d, message='%s')", r.BatchIndex, r.BatchIndexErrorMessage.Value))
	}
	rp.ErrorMessage = wire.Str(fmt.Sprintf("%s due to %d record errors in total, and only showing the first three errors at most: [%s]",
		check.Reason, len(rp.RecordErrors), strings.Join(first, ", ")))
}

func (s *produce) refusedNothing() bool { return s.firstError() == nil }

func (s *produce) firstError() error {
	for i := range s.items {
		if s.items[i].err != nil {
			return s.items[i].err
		}
	}
	return nil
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
	s.checked = 0
	s.next = 0
	s.named = false
	s.needsRecompression = false
	s.timerSet = false
	if s.txn.begun {
		s.txn = produceTxn{asked: s.txn.asked[:0]}
	}
	produces.put(s)
}
