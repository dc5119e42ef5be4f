package sim

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Times of the coordinators in ms.
const (
	abortEveryMs = 200 // time between two searches for transactions that have timed out
	patienceMs   = 20  // longest wait for the end of a producer's last transaction; see broker.verifier
	withinMs     = 100
)

// coordinators are a broker's part of the coordinators in one life, and what package broker does
// between them, the partitions and other brokers.
type coordinators struct {
	n            *node
	table        *replica.Table // identifies the life
	threads      threads
	transactions *coord.Transactions
	groups       *coord.Groups
	shares       *coord.Shares
	over         int64 // ms since the end of the life
}

func newCoordinators(n *node) *coordinators {
	c := &coordinators{n: n, table: n.table}
	o := coord.Options{Table: n.table, Now: c.now, Wall: n.wall, CommitMs: 1000, Simulation: &coord.Simulation{Go: c.threads.start, Wait: c.threads.wait}}
	c.groups = coord.NewGroups(coord.GroupOptions{Options: o, Group: consumerOptions(n)})
	c.shares = coord.NewShares(shareOptions(n, o))
	c.transactions = coord.NewTransactions(coord.TransactionOptions{Options: o, AbortMs: abortEveryMs, Write: c.writeMarkers,
		Txn: txn.Options{NewProducerID: n.w.transactions.newProducerID, Version: func() int16 { return n.w.transactions.version }}})
	return c
}

// now returns the time. After the life each call moves it, so that nothing waits for long.
func (c *coordinators) now() int64 {
	if !c.alive() {
		c.over += 1000
	}
	return c.n.w.now + c.over
}

func (c *coordinators) alive() bool { return c.n.up && c.n.table == c.table }

// whenReady calls again when p is ready, unless the broker has crashed meanwhile.
func (c *coordinators) whenReady(p *replica.Partition, again func()) {
	p.WhenReady(func() {
		if c.alive() {
			again()
		}
	})
}

// load begins to replay the partitions on the disk, and learn follows a change of the image, as the
// broker does.
func (c *coordinators) load() {
	for _, d := range c.n.dir.Partitions() {
		switch d.Topic {
		case meta.TransactionsTopic:
			c.transactions.Load(d.Partition)
		case meta.OffsetsTopic:
			c.groups.Load(d.Partition)
		case meta.ShareStateTopic:
			c.shares.Load(d.Partition)
		}
	}
}

func (c *coordinators) learn(was, is *meta.Image) {
	meta.EachTopicChange(was, is, func(was, is *meta.Topic) {
		switch {
		case is == nil:
		case is.Name == meta.OffsetsTopic:
			c.groups.Changed()
		case is.Name == meta.TransactionsTopic:
			c.transactions.Changed()
		case is.Name == meta.ShareStateTopic:
			c.shares.Changed()
		}
	})
	if c.n.registered(is) && !c.n.registered(was) {
		c.groups.Changed()
		c.transactions.Changed()
		c.shares.Changed()
	}
}

// stop ends the coordinators of a life that is over.
func (c *coordinators) stop() {
	c.transactions.Stop()
	c.groups.Stop()
	c.shares.Stop()
	c.threads.finish()
}

// leaderOf returns the leader of a partition as this broker knows it.
func (n *node) leaderOf(topic string, partition int32) (leader int32, exists bool) {
	t := n.image.TopicByName(topic)
	if t == nil || t.Partition(partition) == nil {
		return meta.NoLeader, false
	}
	return t.Partition(partition).Leader, true
}

func statePartition(id string) int32 { return coord.Partition(id, statePartitions) }

// decide lets the coordinator on this broker decide. With patience it waits for the end of the last
// transaction of the producer.
func (c *coordinators) decide(id string, patience int64, decide func(s *txn.Shard, now int64) wire.Code, done func(code wire.Code)) {
	result := wire.None
	t := &coord.Task[txn.Shard]{Quick: c.n.w.r.IntN(2) == 0}
	t.Respond = func(code wire.Code) {
		w := c.n.w
		if result == wire.ProducerFenced && w.controller.newest().TopicByName(meta.TransactionsTopic).Partition(statePartition(id)).Leader != c.n.id {
			w.deposedFencedAt = w.now
		}
		done(cmp.Or(code, result))
	}
	t.Decide = func(s *txn.Shard, now int64) {
		if result = decide(s, now); result != wire.ConcurrentTransactions || patience == 0 {
			t.Ready()
			return
		}
		s.WhenComplete(now, id, now+patience, func(now int64) {
			result = decide(s, now)
			t.Ready()
		})
	}
	c.transactions.Submit(id, t)
}

// verify asks the coordinator whether a partition belongs to the transaction of a producer, or adds
// it for a producer with an epoch for each transaction.
func (c *coordinators) verify(r *txn.PartitionsRequest, adds bool, began int64, done func(code wire.Code)) {
	w := c.n.w
	respond := func(code wire.Code) {
		switch {
		case !c.alive():
			return
		case code == wire.ConcurrentTransactions && adds && w.now-began < withinMs:
			c.verify(r, adds, began, done)
			return
		case code == wire.ProducerFenced:
			code = wire.InvalidProducerEpoch
		case code == wire.ConcurrentTransactions && !adds, slices.Contains(passing, code):
			code = wire.NotEnoughReplicas
		}
		done(code)
	}
	ask := func(at *coordinators, done func(code wire.Code)) {
		if adds {
			at.decide(r.TransactionalID, patienceMs, func(s *txn.Shard, now int64) wire.Code { return s.AddPartitions(now, r) }, done)
			return
		}
		at.decide(r.TransactionalID, 0, func(s *txn.Shard, _ int64) wire.Code { return s.Verify(r)[0] }, done)
	}
	leader, _ := c.n.leaderOf(meta.TransactionsTopic, statePartition(r.TransactionalID))
	switch leader {
	case meta.NoLeader:
		respond(wire.CoordinatorNotAvailable)
	case c.n.id:
		ask(c, respond)
	default:
		var code wire.Code
		w.ask(c.n, w.node(leader), true, func(x *call) {
			ask(x.to.coordinators, func(is wire.Code) {
				code = is
				x.respond()
			})
		}, func(ok bool) {
			if !ok {
				code = wire.NetworkException
			}
			respond(code)
		})
	}
}

// passing are the codes after which a client looks for the coordinator and repeats its request.
var passing = []wire.Code{wire.CoordinatorLoadInProgress, wire.CoordinatorNotAvailable, wire.NotCoordinator, wire.NetworkException}

// produce appends a batch of a transaction, as the broker does for a Produce request.
func (c *coordinators) produce(s *step, done func(code wire.Code)) {
	w := c.n.w
	p := c.table.Lookup(dataTopic, s.partition)
	if p == nil {
		done(wire.NotLeaderOrFollower)
		return
	}
	g, needed, err := p.BeginVerification(s.producerID, s.epoch, s.sequence, s.adds, w.now)
	switch {
	case errors.Is(err, replica.ErrWait):
		c.whenReady(p, func() { c.produce(s, done) })
	case err != nil:
		done(c.codeOf(err))
	case !needed:
		c.append(p, s, g, done)
	default:
		r := &txn.PartitionsRequest{Version: 5, TransactionalID: s.id, ProducerID: s.producerID, ProducerEpoch: s.epoch,
			Topics: []txn.TopicPartitions{{Topic: dataTopic, Partitions: []int32{s.partition}}}}
		c.verify(r, s.adds, w.now, func(code wire.Code) {
			if code != wire.None {
				done(code)
				return
			}
			c.append(p, s, g, done)
		})
	}
}

func (c *coordinators) append(p *replica.Partition, s *step, g engine.Guard, done func(code wire.Code)) {
	ack := &replica.AckWaiter{Done: func(_ *replica.AckWaiter, err error) { done(c.codeOf(err)) }}
	a, pending, err := p.Append(slices.Clone(s.batch), replica.AppendOptions{All: true, Now: c.n.w.now, Guard: g}, ack)
	if errors.Is(err, replica.ErrWait) {
		c.whenReady(p, func() { c.append(p, s, g, done) })
		return
	}
	if err == nil {
		c.n.w.tell("broker %d appends %v to partition %d at %d, again %v", c.n.id, s, s.partition, a.BaseOffset, a.Duplicate)
	}
	// A replaced leader lacks the batches of its successor. A real client that has written to the
	// successor knows the later leader epoch, and does not come back.
	if errors.Is(err, wire.OutOfOrderSequenceNumber) && c.n.w.controller.newest().TopicByName(dataTopic).Partition(s.partition).Leader != c.n.id {
		err = wire.NotLeaderOrFollower
	}
	if !pending {
		done(c.codeOf(err))
	}
}

// commitOffset stores the number of a transaction as the offset of its group.
func (c *coordinators) commitOffset(s *step, done func(code wire.Code)) {
	w := c.n.w
	p := c.table.Lookup(meta.OffsetsTopic, 0)
	if p == nil {
		done(wire.NotCoordinator)
		return
	}
	g, needed, err := p.BeginVerification(s.producerID, s.epoch, record.NoSequence, s.adds, w.now)
	switch {
	case errors.Is(err, replica.ErrWait):
		c.whenReady(p, func() { c.commitOffset(s, done) })
		return
	case err != nil:
		done(c.codeOf(err))
		return
	}
	commit := func() {
		producer := &group.Producer{ID: s.producerID, Epoch: s.epoch, Guard: uint64(g)}
		r := &group.CommitRequest{Group: s.id, Generation: -1, RetentionMs: -1, Producer: producer,
			Topics: []group.CommitTopic{{Name: dataTopic, Partitions: []group.CommitPartition{{Offset: int64(s.of.number), LeaderEpoch: -1}}}}}
		var result wire.Code
		t := &coord.Task[group.Shard]{Quick: w.r.IntN(2) == 0}
		t.Decide = func(s *group.Shard, now int64) {
			if result = s.Commit(now, r); result == wire.None {
				result = r.Topics[0].Partitions[0].Code
			}
			t.Ready()
		}
		t.Respond = func(code wire.Code) {
			done(cmp.Or(code, result))
		}
		c.groups.CommitTransactional(0, t, producer)
	}
	if !needed {
		commit()
		return
	}
	r := &txn.PartitionsRequest{Version: 5, TransactionalID: s.id, ProducerID: s.producerID, ProducerEpoch: s.epoch,
		Topics: []txn.TopicPartitions{{Topic: meta.OffsetsTopic, Partitions: []int32{0}}}}
	c.verify(r, s.adds, w.now, func(code wire.Code) {
		if code != wire.None {
			done(code)
			return
		}
		commit()
	})
}

// writeMarkers is coord.TransactionOptions.Write. The markers of one partition go together.
func (c *coordinators) writeMarkers(ms []*txn.Marker, epoch int32, written func([]coord.Written)) {
	type list struct {
		at      txn.Partition
		markers []engine.Marker
		results []coord.Written
	}
	var lists []*list
	for _, m := range ms {
		for i, p := range m.Partitions {
			at := slices.IndexFunc(lists, func(l *list) bool { return l.at == p })
			if at < 0 {
				at = len(lists)
				lists = append(lists, &list{at: p})
			}
			l := lists[at]
			l.results = append(l.results, coord.Written{Marker: m, Index: i})
			l.markers = append(l.markers, engine.Marker{Version: m.Version, Marker: record.Marker{Commit: m.Commit, ProducerID: m.ProducerID,
				ProducerEpoch: m.ProducerEpoch, CoordinatorEpoch: epoch}})
		}
	}
	for _, l := range lists {
		report := func(codes []wire.Code) {
			for i := range codes {
				l.results[i].Code = codes[i]
			}
			written(l.results)
		}
		c.sendMarkers(l.at, l.markers, report)
	}
}

func (c *coordinators) sendMarkers(at txn.Partition, ms []engine.Marker, done func(codes []wire.Code)) {
	w := c.n.w
	leader, _ := c.n.leaderOf(at.Topic, at.Partition)
	switch leader {
	case meta.NoLeader:
		done(slices.Repeat([]wire.Code{wire.LeaderNotAvailable}, len(ms)))
		return
	case c.n.id:
		c.endTransactions(at, ms, done)
		return
	}
	// Before the newer protocol a late marker can end the next transaction of the same producer.
	late := !slices.ContainsFunc(ms, func(m engine.Marker) bool { return m.Version < 2 })
	var codes []wire.Code
	w.ask(c.n, w.node(leader), late, func(x *call) {
		x.to.coordinators.endTransactions(at, ms, func(are []wire.Code) {
			codes = are
			x.respond()
		})
	}, func(ok bool) {
		if !ok {
			codes = slices.Repeat([]wire.Code{wire.NetworkException}, len(ms))
		}
		done(codes)
	})
}

// endTransactions writes markers to a partition of this broker.
func (c *coordinators) endTransactions(at txn.Partition, ms []engine.Marker, done func(codes []wire.Code)) {
	if at.Topic == meta.OffsetsTopic {
		c.groups.WriteMarkers(at.Partition, ms, done)
		return
	}
	errs := make([]error, len(ms))
	finish := func(err error) {
		codes := make([]wire.Code, len(ms))
		for i := range codes {
			codes[i] = c.codeOf(errors.Join(errs[i], err))
		}
		done(codes)
	}
	p := c.table.Lookup(at.Topic, at.Partition)
	if p == nil {
		finish(wire.NotLeaderOrFollower)
		return
	}
	pending, err := p.AppendMarkers(ms, c.n.w.now, errs, &replica.AckWaiter{Done: func(_ *replica.AckWaiter, err error) { finish(err) }})
	if errors.Is(err, replica.ErrWait) {
		c.whenReady(p, func() { c.endTransactions(at, ms, done) })
		return
	}
	if err == nil {
		c.n.w.tell("broker %d ends transactions in %s-%d: %+v %v", c.n.id, at.Topic, at.Partition, ms, errs)
	}
	if !pending {
		finish(err)
	}
}

// codeOf returns the code for the client of an append.
func (c *coordinators) codeOf(err error) wire.Code {
	var code wire.Code
	switch {
	case err == nil:
		return wire.None
	case errors.As(err, &code):
		return code
	case !c.n.tolerant && c.alive():
		c.n.w.fail("broker %d: append: %v", c.n.id, err)
	}
	return wire.KafkaStorageError
}
