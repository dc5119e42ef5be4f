package sim

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

const (
	dataTopic       = "data"
	dataPartitions  = 3
	statePartitions = 2
	offsets         = int32(-1) // stands in place of a partition, and means the offset of the group
	maxTimeoutMs    = 1700
)

// transactions are the producers and consumers of transactions, and what they know about each
// transaction. These invariants are checked:
//
//   - no record of an aborted transaction is read by a consumer of committed records.
//   - it reads either all records of a transaction or none, and each record once.
//   - a committed transaction stays committed, and so does its offset.
//   - a producer that no other one has replaced is not fenced before its transaction times out.
//   - at the end no transaction is open for longer than its time-out.
type transactions struct {
	w           *world
	version     int16 // transaction.version
	nextID      int64 // producer ID
	owners      []*owner
	clients     []*transactor
	readers     [dataPartitions]reader
	inSyncSince int64 // ms; 0: a partition has not all its replicas
	all         []*transaction
	consumers   *consumers
	streams     *consumers
	shares      *shares
}

// owner is a transactional ID with the group of its offsets.
type owner struct {
	id          string
	inits       int           // requests for a producer ID that a coordinator has decided, perhaps in vain
	fencedBelow producerEpoch // earlier ones are fenced for certain
	committed   int           // number of the last transaction with an offset whose commit was confirmed
	offset      int           // the last offset that was read
	looks       int           // number of times that the offset was read
	over        bool          // the coordinator has no open transaction; set while the cluster heals
	asking      bool
}

// producerEpoch identifies a producer. Later ones of the same transactional ID are larger.
type producerEpoch struct {
	id    int64
	epoch int16
}

func (p producerEpoch) before(q producerEpoch) bool {
	return p.id < q.id || (p.id == q.id && p.epoch < q.epoch)
}

// transaction is what the simulation knows about one transaction.
type transaction struct {
	number    int
	of        *owner
	began     int64
	steps     []*step
	adding    *step // the producer adds its partition, and does not know the result
	sent      bool  // the producer has sent a request for the transaction
	asked     bool  // the producer has asked for the commit
	committed bool  // the producer knows that the commit has happened
	aborted   bool  // the producer knows that it was aborted
	fenced    bool  // a producer that was fenced already has begun the transaction
	read      int   // batches that consumers have read
}

// step is one batch of a transaction, or the offset of its group.
type step struct {
	of         *transaction
	partition  int32 // a partition, or the constant offsets
	batch      record.Batch
	count      int32
	id         string
	producerID int64
	epoch      int16
	sequence   int32
	adds       bool // the broker adds the partition to the transaction
	added      bool // the producer has added it
	tried      bool
	done       bool
	read       bool
}

func (s *step) String() string { return fmt.Sprintf("transaction %d", s.of.number) }

// transactor is a transactional producer with one transactional ID. Several may have the same one.
type transactor struct {
	*owner
	timeout    int32
	modern     bool // the producer knows the newer protocol (KIP-890)
	newer      bool // the producer uses the newer protocol, because the cluster does
	producerID int64
	epoch      int16
	next       map[int32]int32 // sequences by partition
	phase      transactorPhase
	current    *transaction
	commits    bool // the transaction that is ending is committed, not aborted
	doubt      bool // a batch may be in the log or not, so the sequences are unknown
	busy       bool
	pause      int64 // no request before this time, in ms
	init       int   // number of the request that has given it the epoch
}

type transactorPhase uint8

const (
	starting transactorPhase = iota
	idling
	writing
	ending
	gone
)

// transactionTopics are the topics that only transactions need.
var transactionTopics = []struct {
	name       string
	id         wire.UUID
	partitions int
}{
	{dataTopic, wire.UUID{6: 0x40, 8: 0x80, 15: 1}, dataPartitions},
	{meta.TransactionsTopic, wire.UUID{6: 0x40, 8: 0x80, 15: 2}, statePartitions},
	{meta.OffsetsTopic, wire.UUID{6: 0x40, 8: 0x80, 15: 3}, 1},
	{meta.ShareStateTopic, wire.UUID{6: 0x40, 8: 0x80, 15: 4}, 1},
}

func newTransactions(w *world) *transactions {
	t := &transactions{w: w, nextID: 5000, version: []int16{2, 2, 2, 1, 0}[w.r.IntN(5)]}
	for i := range 10 {
		o := &owner{id: fmt.Sprint("id-", i), committed: -1, offset: -1}
		t.owners = append(t.owners, o)
		t.join(o)
	}
	t.consumers = newConsumers(w, group.Consumer)
	t.streams = newConsumers(w, group.Streams)
	t.shares = newShares(w)
	w.tell("transaction.version=%d", t.version)
	return t
}

func (t *transactions) newProducerID() (int64, bool) {
	if t.w.r.IntN(20) == 0 {
		return 0, false
	}
	t.nextID++
	return t.nextID, true
}

// join adds a new producer.
func (t *transactions) join(o *owner) {
	t.clients = append(t.clients,
		&transactor{owner: o, timeout: 200 + int32(t.w.r.IntN(maxTimeoutMs-200)), modern: t.w.r.IntN(3) > 0, producerID: -1, epoch: -1})
}

// oldProducer is the record of a producer whose epochs are nearly used up.
var oldProducer = sync.OnceValue(func() txn.Record {
	s := txn.New(txn.Options{NewProducerID: func() (int64, bool) { return 4999, true }})
	s.Loaded(1)
	var last txn.Record
	for range math.MaxInt16 - 7 {
		s.InitProducerID(1, &txn.InitRequest{Version: 5, TransactionalID: "id-0", TimeoutMs: 1000, ProducerID: -1, ProducerEpoch: -1})
		last = s.TakeRecords()[0]
	}
	return last
})

// addOldProducer gives the first transactional ID a producer whose epochs are nearly used up.
func (t *transactions) addOldProducer() {
	leader := t.w.node(t.w.controller.newest().TopicByName(meta.TransactionsTopic).Partition(statePartition("id-0")).Leader)
	p := leader.table.Lookup(meta.TransactionsTopic, statePartition("id-0"))
	var b record.Builder
	b.Reset(record.BuildOptions{})
	b.Add(t.w.now, oldProducer().Key, oldProducer().Value)
	_, batch, err := b.Build(nil)
	for err == nil {
		if _, _, err = p.Append(batch, replica.AppendOptions{Now: t.w.now}, nil); err == nil {
			return
		}
		if errors.Is(err, replica.ErrWait) {
			leader.finish()
			err = nil
		}
	}
	t.w.fail("the first record of %s: %v", meta.TransactionsTopic, err)
}

// step runs one random event.
func (t *transactions) step() {
	w := t.w
	switch x := w.r.IntN(100); {
	case x < 92:
		t.proceed()
	case x < 96:
		i := w.r.IntN(dataPartitions)
		t.readers[i].read(w, int32(i))
	case x < 98:
		t.lookAtOffset(t.owners[w.r.IntN(len(t.owners))])
	case !w.healing && w.r.IntN(100) == 0:
		t.version = int16(w.r.IntN(3))
		w.tell("transaction.version=%d", t.version)
	case w.healing:
		t.describe(t.owners[w.r.IntN(len(t.owners))])
	default:
		t.replace()
		t.repair()
	}
}

// proceed does some work that is due. If everybody waits, it lets time pass.
func (t *transactions) proceed() {
	w := t.w
	work := [...]func() bool{w.deliverCall, w.runThread, w.deliver, w.pump, w.work, t.act, t.consumers.act, t.streams.act, t.shares.act}
	first := w.r.IntN(len(work))
	for i := range work {
		if work[(first+i)%len(work)]() {
			return
		}
	}
	w.pass(4)
}

// act lets a producer send its next request. It returns false if all of them wait.
func (t *transactions) act() bool {
	c := t.clients[t.w.pick(len(t.clients), func(i int) bool { return t.clients[i].ready(t.w.now) })]
	return c.ready(t.w.now) && c.act(t)
}

// work runs a background job of a broker.
func (w *world) work() bool {
	return w.nodes[w.pick(len(w.nodes), func(i int) bool { return w.nodes[i].runs() && len(w.nodes[i].jobs) > 0 })].work()
}

// repair starts brokers, and mends disks that have failed or are full. Otherwise transactions would
// mostly wait for them.
func (t *transactions) repair() {
	if t.w.r.IntN(8) == 0 {
		t.w.restart()
	}
	for _, n := range t.w.nodes {
		switch {
		case n.given:
			t.w.crash(n)
			return
		case n.full && t.w.r.IntN(4) == 0:
			n.empty()
		}
	}
}

func (c *transactor) ready(now int64) bool { return c.phase != gone && !c.busy && c.pause <= now }

// runThread runs a thread of a coordinator. It returns false if none has work.
func (w *world) runThread() bool {
	first := w.r.IntN(len(w.nodes))
	for i := range w.nodes {
		n := w.nodes[(first+i)%len(w.nodes)]
		if !n.runs() || len(n.coordinators.threads.all) == 0 {
			continue
		}
		all := len(n.coordinators.threads.all)
		at := w.r.IntN(all)
		for j := range all {
			if n.coordinators.threads.run((at + j) % all) {
				return true
			}
		}
	}
	return false
}

// replace starts a new producer for a transactional ID. The last one may be gone or not.
func (t *transactions) replace() {
	o := t.owners[t.w.r.IntN(len(t.owners))]
	t.clients = slices.DeleteFunc(t.clients, func(c *transactor) bool { return c.phase == gone })
	if t.w.r.IntN(50) == 0 || !slices.ContainsFunc(t.clients, func(c *transactor) bool { return c.owner == o }) {
		t.join(o)
	}
}

// ask sends a request to the broker that leads a partition, as any broker knows it.
func (c *transactor) ask(
	t *transactions, topic string, partition int32, late bool, work func(at *coordinators, done func(code wire.Code)), then func(code wire.Code),
) {
	leader, _ := t.w.anyNode().leaderOf(topic, partition)
	if leader == meta.NoLeader {
		return
	}
	c.busy = true
	var code wire.Code
	t.w.ask(nil, t.w.node(leader), late, func(x *call) {
		work(x.to.coordinators, func(is wire.Code) {
			code = is
			x.respond()
		})
	}, func(ok bool) {
		c.busy = false
		if !ok {
			code = wire.NetworkException
		}
		if code != wire.None {
			c.pause = t.w.now + int64(t.w.r.IntN(50))
		}
		then(code)
	})
}

// act sends the next request. It returns false if the producer has none.
func (c *transactor) act(t *transactions) bool {
	w := t.w
	switch c.phase {
	case starting:
		if w.healing {
			return false
		}
		c.start(t)
	case idling:
		if w.healing {
			return false
		}
		c.begin(t)
	case writing:
		c.write(t)
	case ending:
		c.end(t)
	}
	return true
}

// start gets the producer ID and epoch.
func (c *transactor) start(t *transactions) {
	isNew, decided := c.producerID < 0, 0
	if isNew {
		c.newer = c.modern && t.version >= 2
	}
	version := int16(4)
	if c.newer {
		version = 5
	}
	r := &txn.InitRequest{Version: version, TransactionalID: c.id, TimeoutMs: c.timeout, ProducerID: c.producerID, ProducerEpoch: c.epoch}
	var got txn.ProducerResponse
	c.ask(t, meta.TransactionsTopic, statePartition(c.id), false, func(at *coordinators, done func(code wire.Code)) {
		at.decide(c.id, withinMs, func(s *txn.Shard, now int64) wire.Code {
			if got = s.InitProducerID(now, r); got.Code == wire.None || got.Code == wire.ConcurrentTransactions {
				c.inits++
				decided = c.inits
			}
			return got.Code
		}, done)
	}, func(code wire.Code) {
		t.w.tell("%s gets the producer ID %d, epoch %d: %v", c.id, got.ProducerID, got.ProducerEpoch, code)
		switch {
		case code == wire.None:
			c.producerID = got.ProducerID
			c.epoch = got.ProducerEpoch
			c.next = map[int32]int32{}
			c.doubt = false
			c.phase = idling
			c.init = decided
			if is := (producerEpoch{c.producerID, c.epoch}); isNew && c.fencedBelow.before(is) {
				c.fencedBelow = is
			}
		case !repeats(code):
			c.refused(t, "InitProducerId", code)
		}
	})
}

// repeats reports whether a producer repeats its request after a code.
func repeats(code wire.Code) bool {
	return code == wire.ConcurrentTransactions || slices.Contains(passing, code)
}

// alone reports whether no later request for a producer ID can have fenced the producer.
func (c *transactor) alone() bool { return c.init == c.inits }

// mayBeFenced reports whether the open transaction may fail without another producer. As in Kafka, a
// coordinator that has not learned of its successor refuses the epochs that the successor has given.
func (c *transactor) mayBeFenced(w *world) bool {
	return w.mayTimeOut(c.current.began, int64(c.timeout)) || w.deposedFencedAt >= c.current.began
}

// refused ends a producer that was fenced.
func (c *transactor) refused(t *transactions, what string, code wire.Code) {
	if c.alone() && (c.current == nil || !c.mayBeFenced(t.w)) {
		t.w.fail("fencing: %s of the only producer of %s gets %v", what, c.id, code)
	}
	t.w.tell("the producer %d/%d of %s is fenced: %v", c.producerID, c.epoch, c.id, code)
	c.phase = gone
}

// begin begins a transaction with a few batches.
func (c *transactor) begin(t *transactions) {
	if is := c.modern && t.version >= 2; is != c.newer {
		c.newer = is
		if is { // requests of the older protocol must not reach the next transaction (KAFKA-18227)
			c.phase = starting
			return
		}
	}
	tx := &transaction{number: len(t.all), of: c.owner, began: t.w.now, fenced: producerEpoch{c.producerID, c.epoch}.before(c.fencedBelow)}
	t.all = append(t.all, tx)
	for range t.w.r.IntN(5) {
		s := &step{of: tx, id: c.id, partition: int32(t.w.r.IntN(dataPartitions+1)) - 1, producerID: c.producerID, epoch: c.epoch, adds: c.newer}
		if s.partition == offsets && slices.ContainsFunc(tx.steps, func(o *step) bool { return o.partition == offsets }) {
			continue
		}
		tx.steps = append(tx.steps, s)
	}
	c.current, c.phase = tx, writing
	t.w.tell("%s begins transaction %d: producer %d/%d, %d batches, time-out %d ms", c.id, tx.number, c.producerID, c.epoch, len(tx.steps), c.timeout)
}

func (c *transactor) write(t *transactions) {
	tx := c.current
	i := slices.IndexFunc(tx.steps, func(s *step) bool { return !s.done })
	switch {
	case t.w.r.IntN(60) == 0:
		t.w.tell("the producer %d/%d of %s dies in transaction %d", c.producerID, c.epoch, c.id, tx.number)
		c.phase = gone
	case tx.adding != nil: // clients repeat this request before the end, too
		c.add(t, tx.adding)
	case i < 0 || t.w.r.IntN(30) == 0:
		c.finish(i < 0 && t.w.r.IntN(4) > 0)
	case !c.newer && !tx.added(tx.steps[i].partition):
		c.add(t, tx.steps[i])
	default:
		c.send(t, tx.steps[i])
	}
}

func (tx *transaction) added(partition int32) bool {
	return slices.ContainsFunc(tx.steps, func(s *step) bool { return s.added && s.partition == partition })
}

// finish begins to commit or to abort the transaction.
func (c *transactor) finish(commits bool) {
	c.commits, c.phase = commits, ending
	c.doubt = c.doubt || slices.ContainsFunc(c.current.steps, func(s *step) bool { return s.tried && !s.done })
}

// add adds a partition to the transaction, in the older protocol.
func (c *transactor) add(t *transactions, s *step) {
	s.of.sent, s.of.adding = true, s
	r := &txn.PartitionsRequest{Version: 3, TransactionalID: c.id, ProducerID: c.producerID, ProducerEpoch: c.epoch, Topics: []txn.TopicPartitions{s.place()}}
	c.ask(t, meta.TransactionsTopic, statePartition(c.id), false, func(at *coordinators, done func(code wire.Code)) {
		at.decide(c.id, 0, func(s *txn.Shard, now int64) wire.Code { return s.AddPartitions(now, r) }, done)
	}, func(code wire.Code) {
		switch {
		case code == wire.None:
			s.added, s.of.adding = true, nil
		case !repeats(code):
			c.refused(t, "AddPartitionsToTxn", code)
		}
	})
}

func (s *step) place() txn.TopicPartitions {
	if s.partition == offsets {
		return txn.TopicPartitions{Topic: meta.OffsetsTopic, Partitions: []int32{0}}
	}
	return txn.TopicPartitions{Topic: dataTopic, Partitions: []int32{s.partition}}
}

// send sends a batch or an offset.
func (c *transactor) send(t *transactions, s *step) {
	topic := dataTopic
	partition := s.partition
	work := (*coordinators).produce
	if s.partition == offsets {
		topic = meta.OffsetsTopic
		partition = 0
		work = (*coordinators).commitOffset
	} else if s.batch == nil {
		s.sequence = c.next[s.partition]
		s.batch, s.count = t.w.build(record.BuildOptions{
			Transactional: true, Idempotent: true, ProducerID: c.producerID, ProducerEpoch: c.epoch, BaseSequence: s.sequence,
		})
	}
	s.tried, s.of.sent = true, true
	// Offsets have no sequences. In the older protocol a late one can get into the next
	// transaction.
	late := s.partition != offsets || c.newer
	c.ask(t, topic, partition, late, func(at *coordinators, done func(code wire.Code)) { work(at, s, done) }, func(code wire.Code) {
		if code != wire.None {
			t.w.tell("%v of %s: partition %d: %v", s, c.id, s.partition, code)
		}
		switch code {
		case wire.None:
			s.done = true
			c.next[s.partition] = s.sequence + s.count
		case wire.InvalidProducerIDMapping, wire.ProducerFenced:
			c.refused(t, "Produce", code)
		case wire.InvalidProducerEpoch, wire.InvalidTxnState, wire.TransactionAbortable, wire.OutOfOrderSequenceNumber:
			if c.alone() && !c.mayBeFenced(t.w) {
				t.w.fail("fencing: Produce of the only producer of %s gets %v", c.id, code)
			}
			c.finish(false)
		}
	})
}

// end commits or aborts the transaction.
func (c *transactor) end(t *transactions) {
	tx := c.current
	if !tx.sent && (!c.newer || c.commits || tx.number%2 == 0) {
		c.phase = idling // there was no transaction
		return
	}
	r := &txn.EndRequest{Version: 4, TransactionalID: c.id, ProducerID: c.producerID, ProducerEpoch: c.epoch, Commit: c.commits}
	if c.newer {
		r.Version = 5
	}
	tx.asked = c.commits
	var got txn.ProducerResponse
	c.ask(t, meta.TransactionsTopic, statePartition(c.id), c.newer, func(at *coordinators, done func(code wire.Code)) {
		at.decide(c.id, 0, func(s *txn.Shard, now int64) wire.Code {
			got = s.End(now, r)
			return got.Code
		}, done)
	}, func(code wire.Code) {
		t.w.tell("end of transaction %d of %s, commit %v: %v", tx.number, c.id, c.commits, code)
		if code != wire.None {
			if !repeats(code) {
				c.refused(t, "EndTxn", code)
			}
			return
		}
		tx.committed, tx.aborted = c.commits, !c.commits
		if c.commits && slices.ContainsFunc(tx.steps, func(s *step) bool { return s.partition == offsets }) {
			c.committed = tx.number
		}
		c.phase = idling
		switch {
		case c.newer:
			c.producerID = got.ProducerID
			c.epoch = got.ProducerEpoch
			c.next = map[int32]int32{}
			c.doubt = false
		case c.doubt:
			c.phase = starting // it needs another epoch
		}
	})
}
