//go:build compat

package compat

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Conversations in which a verification fails run alone. Kafka verifies the requests of all
// producers together, and answers each with the error codes of the version of the first.
var txnConversations = []talking{
	{name: "txn-init", speak: txnInit},
	{name: "txn-partitions", speak: txnPartitions},
	{name: "txn-groups", speak: txnGroups},
	{name: "txn-end", speak: txnEnd},
	{name: "txn-offsets", alone: true, speak: txnOffsets},
	{name: "txn-members", speak: txnMembers},
	{name: "txn-produce", alone: true, speak: txnProduce},
	{name: "txn-read", speak: txnRead},
	{name: "txn-fenced", alone: true, speak: txnFenced},
	{name: "txn-late", alone: true, speak: txnLate},
	{name: "txn-markers", speak: txnMarkers},
	{name: "txn-lists", speak: txnLists},
}

// The versions in which both protocols of transactions differ. Since KIP-890 a partition is added
// to a transaction by the first records, and each end of a transaction raises the producer epoch.
const (
	produceAdds = 12 // Produce
	endRaises   = 5  // EndTxn
	commitAdds  = 5  // TxnOffsetCommit
)

// writer is a producer with a transactional id.
type writer struct {
	c        *talk
	id       string
	producer int64
	epoch    int16
	sequence map[string]int32 // sequence numbers by topic and partition
	timeout  int32
}

// writer returns a producer whose transactional id is new, and whose epoch is 1. So its last epoch
// is a valid one, too.
func (c *talk) writer(name string) *writer {
	w := &writer{c: c, id: c.own(name), producer: -1, epoch: -1, timeout: 60_000}
	w.open()
	w.open()
	return w
}

// awaitTxnCoordinator waits until transactional ids can be used. The first request makes Kafka create
// the topic.
func (c *talk) awaitTxnCoordinator() {
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKey, find.CoordinatorType = "any", 1
	until(c.speaker, "a transaction coordinator", 3, find, func(r *kmsg.FindCoordinatorResponse) bool { return r.ErrorCode == 0 })
	// This request uses up Kafka's producer id 0, which responses also have in place of a missing id.
	until(c.speaker, "a producer id", 4, kmsg.NewPtrInitProducerIDRequest(), func(r *kmsg.InitProducerIDResponse) bool { return r.ErrorCode == 0 })
	(&writer{c: c, id: "warm up", timeout: 60_000}).open()
}

// open gets the next epoch of the producer.
func (w *writer) open() {
	r := until(w.c.speaker, "a producer", 4, w.init(), func(r *kmsg.InitProducerIDResponse) bool { return r.ErrorCode == 0 })
	w.producer = r.ProducerID
	w.epoch = r.ProducerEpoch
	w.sequence = map[string]int32{}
}

func (w *writer) init() *kmsg.InitProducerIDRequest {
	r := kmsg.NewPtrInitProducerIDRequest()
	r.TransactionalID, r.TransactionTimeoutMillis = &w.id, w.timeout
	return r
}

func (w *writer) add(topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	r := kmsg.NewPtrAddPartitionsToTxnRequest()
	r.TransactionalID = w.id
	r.ProducerID = w.producer
	r.ProducerEpoch = w.epoch
	r.Topics = append(r.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: topic, Partitions: partitions})
	r.Transactions = append(r.Transactions, w.batched(false, topic, partitions...))
	return r
}

// batched is the form of AddPartitionsToTxn from version 4 on, which brokers use.
func (w *writer) batched(verify bool, topic string, partitions ...int32) kmsg.AddPartitionsToTxnRequestTransaction {
	return kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: w.id, ProducerID: w.producer, ProducerEpoch: w.epoch, VerifyOnly: verify,
		Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: partitions}}}
}

func (w *writer) addOffsets(group string) *kmsg.AddOffsetsToTxnRequest {
	r := kmsg.NewPtrAddOffsetsToTxnRequest()
	r.TransactionalID = w.id
	r.ProducerID = w.producer
	r.ProducerEpoch = w.epoch
	r.Group = group
	return r
}

func (w *writer) end(commit bool) *kmsg.EndTxnRequest {
	r := kmsg.NewPtrEndTxnRequest()
	r.TransactionalID = w.id
	r.ProducerID = w.producer
	r.ProducerEpoch = w.epoch
	r.Commit = commit
	return r
}

func (w *writer) offsets(v int16, group, topic string, partition int32, offset int64) *kmsg.TxnOffsetCommitRequest {
	r := kmsg.NewPtrTxnOffsetCommitRequest()
	r.TransactionalID = w.id
	r.ProducerID = w.producer
	r.ProducerEpoch = w.epoch
	r.Group = group
	r.Generation = -1
	t := kmsg.NewTxnOffsetCommitRequestTopic()
	t.Topic = topic
	if v >= 6 {
		t.Topic, t.TopicID = "", w.c.topicID(topic)
	}
	p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	p.Partition = partition
	p.Offset = offset
	p.LeaderEpoch = -1
	p.Metadata = ptr("of " + w.id)
	t.Partitions = append(t.Partitions, p)
	r.Topics = append(r.Topics, t)
	return r
}

// batch returns the next transactional batch of a partition.
func (w *writer) batch(topic string, partition int32, values ...string) *batch {
	b, key := newBatch(values...), fmt.Sprint(topic, partition)
	b.Attributes = 0x10
	b.ProducerID = w.producer
	b.ProducerEpoch = w.epoch
	b.FirstSequence = w.sequence[key]
	w.sequence[key] += int32(len(values))
	return b
}

func (w *writer) records(v int16, topic string, partition int32, b *batch) *kmsg.ProduceRequest {
	r := produceTo(topic, partition, -1, b.raw())
	r.TransactionID = &w.id
	if v > lastWithNames {
		r.Topics[0].Topic, r.Topics[0].TopicID = "", w.c.topicID(topic)
	}
	return r
}

func describeTxns(ids ...string) *kmsg.DescribeTransactionsRequest {
	r := kmsg.NewPtrDescribeTransactionsRequest()
	r.TransactionalIDs = ids
	return r
}

// await waits until the coordinator has written all markers.
func (w *writer) await(states ...string) {
	until(w.c.speaker, w.id+" in "+strings.Join(states, " or "), 0, describeTxns(w.id), func(r *kmsg.DescribeTransactionsResponse) bool {
		return len(r.TransactionStates) == 1 && slices.Contains(states, r.TransactionStates[0].State)
	})
}

// settled waits until no end of a transaction is in progress, and records the state.
func (w *writer) settled(label string) {
	w.await("Empty", "Ongoing", "CompleteCommit", "CompleteAbort")
	w.c.ask(label, 0, describeTxns(w.id))
}

// finish ends a transaction with the given version, and takes over the epoch of the answer.
func (w *writer) finish(v int16, commit bool) {
	// Each marker gets a timestamp of its own. Otherwise chance decides which one has the largest.
	time.Sleep(2 * time.Millisecond)
	r := w.c.quiet(v, w.end(commit)).(*kmsg.EndTxnResponse)
	if r.ErrorCode != 0 {
		panic(stop(fmt.Sprintf("the transaction of %s does not end: %d", w.id, r.ErrorCode)))
	}
	w.await("CompleteCommit", "CompleteAbort")
	if v >= endRaises {
		w.producer = r.ProducerID
		w.epoch = r.ProducerEpoch
		w.sequence = map[string]int32{}
	}
}

var txnStates = []string{"Empty", "Ongoing", "CompleteCommit", "CompleteAbort"}

// writerIn returns a new writer in the given state. Version v of EndTxn determines the protocol.
func (c *talk) writerIn(state string, v int16, name, topic string) *writer {
	w := c.writer(name)
	if state == "Empty" {
		return w
	}
	var code int16
	if v >= endRaises {
		code = c.quiet(produceAdds, w.records(produceAdds, topic, 0, w.batch(topic, 0, "x"))).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
	} else {
		code = c.quiet(3, w.add(topic, 0)).(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode
	}
	if code != 0 {
		panic(stop(fmt.Sprintf("the transaction of %s does not begin: %d", w.id, code)))
	}
	if state != "Ongoing" {
		w.finish(v, state == "CompleteCommit")
	}
	return w
}

// claim is a producer id and an epoch that a request may contain, right or wrong.
type claim struct {
	label string
	edit  func(w *writer)
}

var claims = []claim{
	{"", func(*writer) {}},
	{", with the last epoch", func(w *writer) { w.epoch-- }},
	{", with an epoch long ago", func(w *writer) { w.epoch -= 2 }},
	{", with an epoch to come", func(w *writer) { w.epoch++ }},
	{", with the id of nobody", func(w *writer) { w.producer += 500_000 }},
	{", with the transactional id of nobody", func(w *writer) { w.id += "-not" }},
	{", with an empty transactional id", func(w *writer) { w.id = "" }},
}

// claimed calls f with copies of the writer that make each claim.
func (w *writer) claimed(f func(label string, w *writer)) {
	for _, one := range claims {
		as := *w
		one.edit(&as)
		f(one.label, &as)
	}
}

func txnInit(c *talk) {
	topic := c.topic("a", 1)
	c.each(kmsg.InitProducerID, func(v int16) {
		if v > 5 { // two-phase commit: Kafka's listener supports it but marks it as unstable
			return
		}
		name := func(of string) string { return of + itoa(int(v)) }
		w := &writer{c: c, id: c.own(name("new")), timeout: 60_000}
		for _, timeout := range []int32{60_000, 900_000, 900_001, 1, 0, -1} {
			w.timeout = timeout
			c.ask("with a time-out of "+itoa(int(timeout))+" ms", v, w.init())
		}
		if v < 3 {
			return
		}
		for _, state := range txnStates {
			for i, one := range claims[:5] {
				w := c.writerIn(state, 4, name(state+itoa(i)), topic)
				as := *w
				one.edit(&as)
				r := as.init()
				r.ProducerID, r.ProducerEpoch = as.producer, as.epoch
				label := "again, " + state + one.label
				w.askPatiently(label, v, r)
				w.settled(label)
			}
		}
	})
}

// askPatiently records the answer after the end of the open transaction. Until then Kafka answers
// CONCURRENT_TRANSACTIONS, and Millrace waits.
func (w *writer) askPatiently(label string, v int16, r *kmsg.InitProducerIDRequest) {
	n := len(w.c.exchanges)
	for w.c.ask(label, v, r).(*kmsg.InitProducerIDResponse).ErrorCode == 51 {
		w.c.exchanges = w.c.exchanges[:n]
		w.await("Empty", "CompleteCommit", "CompleteAbort")
	}
}

func txnPartitions(c *talk) {
	topic := c.topic("a", 3)
	c.each(kmsg.AddPartitionsToTxn, func(v int16) {
		for _, state := range txnStates {
			w := c.writerIn(state, 4, state+itoa(int(v)), topic)
			ask := func(label string, r *kmsg.AddPartitionsToTxnRequest) { c.ask(state+", "+label, v, r) }
			w.claimed(func(label string, w *writer) {
				if label != "" {
					ask("one"+label, w.add(topic, 1))
				}
			})
			several := w.add(topic, 0, 1, 7)
			several.Topics = append(several.Topics, w.add(c.own("unknown"), 0).Topics...)
			several.Transactions[0].Topics = append(several.Transactions[0].Topics, w.batched(false, c.own("unknown"), 0).Topics...)
			ask("some unknown", several)
			ask("no partition", w.add(topic))
			nothing := w.add(topic)
			nothing.Topics, nothing.Transactions[0].Topics = nil, nil
			ask("no topic", nothing)
			if v >= 4 {
				verify := w.add(topic, 0, 1)
				verify.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{w.batched(true, topic, 0, 1)}
				ask("verified", verify)
				w.claimed(func(label string, w *writer) {
					verify.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{w.batched(true, topic, 0)}
					ask("verified"+label, verify)
				})
			}
			w.settled(state + ", before")
			ask("one", w.add(topic, 1))
			ask("the same again", w.add(topic, 1))
			ask("one of two new", w.add(topic, 1, 2))
			ask("one twice", w.add(topic, 2, 2))
			w.settled(state + ", after")
			w.finish(1, true)
		}
		if v >= 4 {
			one, two := c.writerIn("Ongoing", 4, "one"+itoa(int(v)), topic), c.writerIn("Empty", 4, "two"+itoa(int(v)), topic)
			r := one.add(topic, 1)
			r.Transactions = append(r.Transactions, two.batched(false, topic, 1, 2), one.batched(true, topic, 0, 2))
			r.Transactions[2].TransactionalID += "-not"
			c.ask("three transactions", v, r)
		}
	})
}

func txnGroups(c *talk) {
	topic := c.topic("a", 1)
	c.each(kmsg.AddOffsetsToTxn, func(v int16) {
		for _, state := range txnStates {
			w := c.writerIn(state, 4, state+itoa(int(v)), topic)
			w.claimed(func(label string, w *writer) {
				if label != "" {
					c.ask(state+label, v, w.addOffsets(c.own("g")))
				}
			})
			c.ask(state+", of no group", v, w.addOffsets(""))
			w.settled(state + ", of no group")
			c.ask(state, v, w.addOffsets(c.own("g")))
			c.ask(state+", again", v, w.addOffsets(c.own("g")))
			w.settled(state)
		}
	})
}

func txnEnd(c *talk) {
	topic := c.topic("a", 1)
	c.each(kmsg.EndTxn, func(v int16) {
		for _, state := range txnStates {
			for i, one := range claims {
				if i > 0 && v != 1 && v != 2 && v != endRaises { // the versions in which an answer changes
					continue
				}
				for _, commit := range []bool{true, false} {
					w := c.writerIn(state, v, fmt.Sprint(state, v, i, commit), topic)
					as := *w
					one.edit(&as)
					label := fmt.Sprintf("%s, commit %v%s", state, commit, one.label)
					c.ask(label, v, as.end(commit))
					w.settled(label)
					if i == 0 { // the answer was lost, and the client repeats its request
						c.ask(label+", the same again", v, as.end(commit))
						w.settled(label + ", the same again")
						c.ask(label+", then the opposite", v, as.end(!commit))
						w.settled(label + ", then the opposite")
					}
				}
			}
		}
	})
}

// stable returns a request for offsets that waits for open transactions.
func stableOffsets(group string, topics ...string) *kmsg.OffsetFetchRequest {
	r := offsetsOf(7, group, topics...)
	r.RequireStable = true
	return r
}

func txnOffsets(c *talk) {
	topic := c.topic("a", 3)
	c.each(kmsg.TxnOffsetCommit, func(v int16) {
		end := int16(4)
		if v >= commitAdds {
			end = endRaises
		}
		group := c.own("g" + itoa(int(v)))
		show := func(label string) {
			c.ask(label, 7, offsetsOf(7, group, topic))
			c.ask(label+", stable", 7, stableOffsets(group, topic))
		}
		w := c.writer("w" + itoa(int(v)))
		ask := func(label string, w *writer, partition int32, offset int64) {
			c.ask(label, v, w.offsets(v, group, topic, partition, offset))
		}
		ask("without a transaction", w, 0, 5)
		w.settled("without a transaction")
		show("without a transaction")
		if v < commitAdds {
			c.quiet(3, w.addOffsets(group))
		}
		w.claimed(func(label string, w *writer) {
			if label != "" {
				ask("one"+label, w, 0, 6)
			}
		})
		ask("one", w, 0, 7)
		ask("another", w, 1, 8)
		ask("the first again", w, 0, 9)
		w.settled("one")
		show("while it is open")
		nothing := w.offsets(v, group, topic, 0, 0)
		nothing.Topics = nil
		c.ask("nothing", v, nothing)
		long := w.offsets(v, group, topic, 0, 5)
		long.Topics[0].Partitions[0].Metadata = ptr(strings.Repeat("m", 101))
		c.ask("long metadata", v, long)
		ask("an unknown partition", w, 9, 5)
		c.ask("no group", v, w.offsets(v, "", topic, 0, 5))
		unknown := w.offsets(v, group, topic, 0, 5)
		unknown.Topics[0].Topic = c.own("unknown")
		if v >= 6 {
			unknown.Topics[0].Topic, unknown.Topics[0].TopicID = "", [16]byte{9, 9}
		}
		c.ask("an unknown topic", v, unknown)
		c.ask("deleted meanwhile", 2, deletionOf(group))
		w.finish(end, true)
		until(c.speaker, "stable offsets", 7, stableOffsets(group, topic), func(r *kmsg.OffsetFetchResponse) bool { return r.ErrorCode == 0 && stableAll(r) })
		show("committed")

		if v < commitAdds {
			c.quiet(3, w.addOffsets(group))
		}
		ask("for an abort", w, 0, 20)
		ask("for an abort", w, 2, 21)
		c.ask("by a consumer meanwhile", 8, commitOf(group, topic, 1, 30))
		show("before the abort")
		w.finish(end, false)
		until(c.speaker, "stable offsets", 7, stableOffsets(group, topic), func(r *kmsg.OffsetFetchResponse) bool { return r.ErrorCode == 0 && stableAll(r) })
		show("aborted")
	})
}

func stableAll(r *kmsg.OffsetFetchResponse) bool {
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return false
			}
		}
	}
	return true
}

// txnMembers compares the check of the group's member in a transaction (KIP-447).
func txnMembers(c *talk) {
	topic := c.topic("a", 1)
	m := c.member("m", c.own("g"), 7)
	m.session, m.instance = 600_000, ptr("i")
	c.stable(m)
	for v := int16(3); v <= c.side.versions[kmsg.TxnOffsetCommit.Int16()][1]; v++ {
		for _, one := range []struct {
			label      string
			id         string
			instance   *string
			generation int32
		}{
			{"nobody", "", nil, -1}, {"the member", m.id, m.instance, m.generation}, {"the member, without its instance", m.id, nil, m.generation},
			{"an old generation", m.id, m.instance, m.generation - 1}, {"a generation to come", m.id, m.instance, m.generation + 1}, {"no generation", m.id, m.instance, -1},
			{"an unknown member", "nobody", nil, m.generation}, {"another id of the instance", "nobody", m.instance, m.generation}, {"an unknown instance", m.id, ptr("j"), m.generation},
			{"a generation only", "", nil, m.generation},
		} {
			w := c.writer(fmt.Sprint("w", v, one.label))
			if v < commitAdds {
				c.quiet(3, w.addOffsets(m.group))
			}
			r := w.offsets(v, m.group, topic, 0, 5)
			r.MemberID = one.id
			r.InstanceID = one.instance
			r.Generation = one.generation
			c.ask("by "+one.label, v, r)
			w.settled("by " + one.label)
			c.quiet(4, w.end(false))
			w.await("CompleteAbort", "Empty")
		}
	}
}

func txnProduce(c *talk) {
	topic := c.topic("a", 2)
	for v := int16(3); v <= c.side.versions[kmsg.Produce.Int16()][1]; v++ {
		end := int16(4)
		if v >= produceAdds {
			end = endRaises
		}
		w := c.writer("w" + itoa(int(v)))
		ask := func(label string, w *writer, partition int32, edit func(r *kmsg.ProduceRequest, b *batch), values ...string) {
			b := w.batch(topic, partition, values...)
			r := w.records(v, topic, partition, b)
			if edit != nil {
				edit(r, b)
				r.Topics[0].Partitions[0].Records = b.raw()
			}
			c.ask(label, v, r)
		}
		fresh := func(w *writer) *writer { // with its own sequences
			one := *w
			one.sequence = map[string]int32{}
			return &one
		}
		if v < produceAdds {
			ask("without a transaction", fresh(w), 0, nil, "x")
			w.settled("without a transaction")
			c.quiet(3, w.add(topic, 0))
		}
		w.claimed(func(label string, w *writer) {
			if label != "" {
				ask("the first batch"+label, fresh(w), 0, nil, "x")
			}
		})
		ask("the first batch, with a sequence in the middle", fresh(w), 0, func(_ *kmsg.ProduceRequest, b *batch) { b.FirstSequence = 5 }, "x")
		w.settled("before all")
		ask("the first batch", w, 0, nil, "a", "b")
		again := fresh(w)
		ask("the same again", again, 0, nil, "a", "b")
		ask("the next", w, 0, nil, "c")
		ask("a gap", fresh(w), 0, func(_ *kmsg.ProduceRequest, b *batch) { b.FirstSequence = 9 }, "x")
		w.claimed(func(label string, w *writer) {
			if label != "" {
				ask("a later batch"+label, fresh(w), 0, func(_ *kmsg.ProduceRequest, b *batch) { b.FirstSequence = 3 }, "x")
			}
		})
		ask("not transactional, with the id", fresh(w), 0, func(_ *kmsg.ProduceRequest, b *batch) { b.Attributes, b.FirstSequence = 0, 3 }, "x")
		ask("not transactional, without the id", fresh(w), 0, func(r *kmsg.ProduceRequest, b *batch) {
			r.TransactionID = nil
			b.Attributes = 0
			b.FirstSequence = 3
		}, "x")
		ask("transactional, without the id", fresh(w), 0, func(r *kmsg.ProduceRequest, b *batch) { r.TransactionID, b.FirstSequence = nil, 3 }, "x")
		ask("a control batch", fresh(w), 0, func(_ *kmsg.ProduceRequest, b *batch) { b.Attributes = 0x30 }, "x")
		ask("without a producer", fresh(w), 0, func(_ *kmsg.ProduceRequest, b *batch) {
			b.ProducerID = -1
			b.ProducerEpoch = -1
			b.FirstSequence = -1
		}, "x")
		ask("acks 1", fresh(w), 0, func(r *kmsg.ProduceRequest, b *batch) { r.Acks, b.FirstSequence = 1, 3 }, "d")
		ask("a partition that was not added", w, 1, nil, "x")
		w.settled("after all")
		c.ask("the open end", 7, listOffsets(topic, 2, -1))
		stable := listOffsets(topic, 2, -1)
		stable.IsolationLevel = 1
		c.ask("the stable end", 7, stable)
		w.finish(end, v%2 == 0)
		ask("after the end", fresh(w), 0, nil, "x")
		w.settled("after the end")
		c.quiet(4, w.end(false))
		w.await("CompleteAbort", "CompleteCommit", "Empty")
	}
}

// askRecords records a fetch with a description of its batches, because markers contain the
// current time.
func (c *talk) askRecords(label string, v int16, r *kmsg.FetchRequest) {
	p := c.begin(label, v, r)
	resp, _, err := p.read()
	if err != nil {
		c.close()
		p.exchange.lines = []line{{"answer", reason(err)}}
		return
	}
	var records []line
	for i, t := range resp.(*kmsg.FetchResponse).Topics {
		for j := range t.Partitions {
			one := &t.Partitions[j]
			for n, b := range c.batches(one.RecordBatches) {
				records = append(records, line{fmt.Sprintf("Topics[%d].Partitions[%d].batch[%d]", i, one.Partition, n), b})
			}
			one.RecordBatches = nil
		}
	}
	p.exchange.lines = append(c.ids.flatten(resp), records...)
}

func (c *talk) batches(raw []byte) (all []string) {
	for len(raw) > 61 {
		var b kmsg.RecordBatch
		if err := b.ReadFrom(raw); err != nil {
			break // the last batch may be incomplete
		}
		raw = raw[12+b.Length:]
		s := fmt.Sprintf("offset %d to %d, leader epoch %d, attributes %#x, producer %s, epoch %d, sequence %d, %d records", b.FirstOffset, b.FirstOffset+int64(b.LastOffsetDelta),
			b.PartitionLeaderEpoch, b.Attributes, c.ids.name("producer", fmt.Sprint(b.ProducerID)), b.ProducerEpoch, b.FirstSequence, b.NumRecords)
		if b.Attributes&0x20 != 0 {
			s += fmt.Sprintf(": %x", b.Records)
		}
		all = append(all, s)
	}
	return all
}

// txnRead compares what readers get of committed, aborted and open transactions.
func txnRead(c *talk) {
	topic := c.topic("a", 1)
	id := c.topicID(topic)
	one := c.writer("one")
	two := c.writer("two")
	three := c.writer("three")
	send := func(w *writer, values ...string) {
		r := c.quiet(produceAdds, w.records(produceAdds, topic, 0, w.batch(topic, 0, values...))).(*kmsg.ProduceResponse)
		if code := r.Topics[0].Partitions[0].ErrorCode; code != 0 {
			panic(stop(fmt.Sprintf("the records of %s are refused: %d", w.id, code)))
		}
	}
	send(one, "a", "b")
	send(two, "c")
	c.quiet(9, produceTo(topic, 0, -1, batchOf("plain")))
	send(one, "d")
	one.finish(endRaises, false)
	send(three, "e")
	send(one, "f")
	two.finish(endRaises, true)
	one.finish(endRaises, false)
	c.quiet(9, produceTo(topic, 0, -1, batchOf("plain")))
	show := func(label string) {
		c.each(kmsg.Fetch, func(v int16) {
			for _, isolation := range []int8{0, 1} {
				for _, offset := range []int64{0, 1, 2, 4, 5, 6, 8, 9, 10, 11, 12, 13, 14} {
					if offset > 0 && v != 4 && v != c.side.versions[1][1] {
						continue
					}
					r := fetchOf(topic, 0, offset)
					r.IsolationLevel = isolation
					if v > lastWithNames {
						r.Topics[0].Topic, r.Topics[0].TopicID = "", id
					}
					c.askRecords(fmt.Sprintf("%s, isolation %d, from %d", label, isolation, offset), v, r)
				}
			}
		})
		c.each(kmsg.ListOffsets, func(v int16) {
			for _, at := range []int64{-1, -2, -3, 1000, 1001} {
				for _, isolation := range []int8{0, 1} {
					r := listOffsets(topic, 1, at)
					r.IsolationLevel = isolation
					c.ask(fmt.Sprintf("%s, isolation %d, at %d", label, isolation, at), v, r)
				}
			}
		})
	}
	show("one is open")
	little := fetchOf(topic, 0, 0)
	little.IsolationLevel, little.Topics[0].Partitions[0].PartitionMaxBytes = 1, 100
	c.askRecords("little", 12, little)
	three.finish(endRaises, true)
	show("none is open")
	c.ask("trimmed", 2, trimming(topic, 5))
	c.askRecords("trimmed", 12, func() *kmsg.FetchRequest { r := fetchOf(topic, 0, 5); r.IsolationLevel = 1; return r }())
}

// txnFenced compares the answers to a producer after another one with its transactional id.
func txnFenced(c *talk) {
	topic := c.topic("a", 1)
	for _, state := range txnStates {
		old := c.writerIn(state, 4, "w"+state, topic)
		now := *old
		now.open()
		ask := func(label string) {
			c.each(kmsg.AddPartitionsToTxn, func(v int16) { c.ask(label, v, old.add(topic, 0)) })
			c.each(kmsg.AddOffsetsToTxn, func(v int16) { c.ask(label, v, old.addOffsets(c.own("g"))) })
			c.each(kmsg.EndTxn, func(v int16) {
				c.ask(label+", commit", v, old.end(true))
				c.ask(label+", abort", v, old.end(false))
			})
			c.each(kmsg.TxnOffsetCommit, func(v int16) { c.ask(label, v, old.offsets(v, c.own("g"), topic, 0, 5)) })
			for v := int16(3); v <= c.side.versions[kmsg.Produce.Int16()][1]; v++ {
				sequences := *old
				sequences.sequence = map[string]int32{}
				c.ask(label, v, old.records(v, topic, 0, sequences.batch(topic, 0, "x")))
			}
			now.settled(label)
		}
		ask("fenced, " + state)
		c.quiet(3, now.add(topic, 0))
		ask("fenced, " + state + ", and the next one writes")
		now.finish(4, true)
	}
}

// txnLate compares transactions that the coordinator aborts, because they take too long.
func txnLate(c *talk) {
	topic := c.topic("a", 1)
	for _, v := range []int16{1, 4, endRaises} {
		w := &writer{c: c, id: c.own("w" + itoa(int(v))), timeout: 300}
		w.open()
		if v >= endRaises {
			c.ask("begins", produceAdds, w.records(produceAdds, topic, 0, w.batch(topic, 0, "x")))
		} else {
			c.ask("begins", 3, w.add(topic, 0))
		}
		w.await("CompleteAbort")
		c.ask("too late", 0, describeTxns(w.id))
		c.ask("commits", v, w.end(true))
		c.ask("aborts", v, w.end(false))
		c.ask("adds", 3, w.add(topic, 0))
		c.ask("adds", 1, w.add(topic, 0))
		c.ask("sends", 11, w.records(11, topic, 0, w.batch(topic, 0, "y")))
		c.ask("sends", produceAdds, w.records(produceAdds, topic, 0, w.batch(topic, 0, "y")))
		r := w.init()
		r.ProducerID, r.ProducerEpoch = w.producer, w.epoch
		c.ask("opens with its epoch", 4, r)
		c.ask("opens anew", 4, w.init())
		w.settled("in the end")
	}
}

func markers(w *writer, commit bool, coordinator int32, version int8, topic string, partitions ...int32) *kmsg.WriteTxnMarkersRequest {
	r := kmsg.NewPtrWriteTxnMarkersRequest()
	r.Markers = append(r.Markers, kmsg.WriteTxnMarkersRequestMarker{ProducerID: w.producer, ProducerEpoch: w.epoch, Committed: commit, CoordinatorEpoch: coordinator,
		TransactionVersion: version, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: partitions}}})
	return r
}

// txnMarkers compares markers that an administrator writes, for example to end a hanging
// transaction.
func txnMarkers(c *talk) {
	c.each(kmsg.WriteTxnMarkers, func(v int16) {
		for _, version := range []int8{0, 2} {
			if version > 0 && v < 2 {
				continue
			}
			topic := c.topic(fmt.Sprintf("a%d-%d", v, version), 2)
			label := func(s string) string { return fmt.Sprintf("%s, transaction version %d", s, version) }
			w := c.writer(fmt.Sprint("w", v, version))
			send := func() {
				c.quiet(produceAdds, w.records(produceAdds, topic, 0, w.batch(topic, 0, "x")))
			}
			c.ask(label("nothing open"), v, markers(w, false, 0, version, topic, 0))
			w.open()
			send()
			w.claimed(func(which string, as *writer) {
				if which != "" && as.id == w.id && as.epoch < w.epoch {
					c.ask(label("one"+which), v, markers(as, false, 0, version, topic, 0))
				}
			})
			c.ask(label("partitions that are not there"), v, markers(w, false, 0, version, topic, 1, 7))
			c.ask(label("a topic that is not there"), v, markers(w, false, 0, version, c.own("unknown"), 0))
			c.ask(label("no partition"), v, markers(w, false, 0, version, topic))
			c.ask(label("the one"), v, markers(w, false, 0, version, topic, 0))
			c.ask(label("the same again"), v, markers(w, false, 0, version, topic, 0))
			c.ask(label("of a later coordinator"), v, markers(w, false, 5, version, topic, 0))
			c.ask(label("of the coordinator before"), v, markers(w, false, 4, version, topic, 0))
			w.epoch++
			c.ask(label("of the next epoch"), v, markers(w, true, 5, version, topic, 0))
			w.epoch--
			c.askRecords(label("all records"), 12, fetchOf(topic, 0, 0))
		}
		c.ask("none", v, kmsg.NewPtrWriteTxnMarkersRequest())
	})
}

func txnLists(c *talk) {
	topic := c.topic("a", 2)
	all := map[string]*writer{}
	var ids []string
	var producers []int64
	for _, state := range txnStates {
		w := c.writerIn(state, endRaises, state, topic)
		all[state] = w
		ids = append(ids, w.id)
		producers = append(producers, w.producer)
	}
	c.ask("all", 0, describeTxns(ids...))
	c.ask("one twice", 0, describeTxns(ids[0], ids[0]))
	c.ask("some unknown", 0, describeTxns(ids[0], c.own("unknown"), ""))
	c.ask("none", 0, describeTxns())
	c.each(kmsg.ListTransactions, func(v int16) {
		ask := func(label string, edit func(r *kmsg.ListTransactionsRequest)) {
			r := kmsg.NewPtrListTransactionsRequest()
			r.ProducerIDFilters, r.DurationFilterMillis = producers, -1
			edit(r)
			c.ask(label, v, r)
		}
		ask("these", func(*kmsg.ListTransactionsRequest) {})
		ask("one", func(r *kmsg.ListTransactionsRequest) { r.ProducerIDFilters = producers[:1] })
		ask("of nobody", func(r *kmsg.ListTransactionsRequest) { r.ProducerIDFilters = []int64{1 << 60} })
		for _, state := range append(txnStates, "PrepareCommit", "Dead", "ongoing", "NoSuch", "") {
			ask("in state "+state, func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{state} })
		}
		ask("in two states", func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{"Ongoing", "Empty", "NoSuch"} })
		if v >= 1 {
			for _, duration := range []int64{0, 1_000_000, -2} {
				ask(fmt.Sprintf("for %d ms", duration), func(r *kmsg.ListTransactionsRequest) { r.DurationFilterMillis = duration })
			}
		}
		if v >= 2 {
			for _, pattern := range []string{"", "txn-lists.*", ".*Commit", "Commit", "txn-lists\\.(Empty|Ongoing)", "(", "[a", "*"} {
				ask("named "+pattern, func(r *kmsg.ListTransactionsRequest) { r.TransactionalIDPattern = &pattern })
			}
		}
	})
	describe := func(label string, topics ...kmsg.DescribeProducersRequestTopic) {
		r := kmsg.NewPtrDescribeProducersRequest()
		r.Topics = topics
		c.ask(label, 0, r)
	}
	describe("the producers", kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: []int32{0, 1}})
	describe("unknown ones", kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: []int32{7}}, kmsg.DescribeProducersRequestTopic{Topic: c.own("unknown"), Partitions: []int32{0}})
	describe("no topic", kmsg.DescribeProducersRequestTopic{Topic: "", Partitions: []int32{0}})
	describe("a bad name", kmsg.DescribeProducersRequestTopic{Topic: "a/b", Partitions: []int32{0}})
	describe("none")
	all["Ongoing"].finish(endRaises, false)
	describe("after the end", kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: []int32{0}})
}
