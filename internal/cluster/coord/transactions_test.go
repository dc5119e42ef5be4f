package coord

import (
	"slices"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// registrar is the transaction coordinator on the disk of a world. It keeps the markers that it has
// to write.
type registrar struct {
	*world
	transactions *Transactions

	mu      sync.Mutex
	markers []sent
}

type sent struct {
	*txn.Marker
	epoch   int32
	written func([]Written)
}

var transactionsTopicID = wire.UUID{6: 0x40, 8: 0x80, 15: 8}

func newRegistrar(t *testing.T) *registrar {
	r := &registrar{world: newWorld(t, 1)}
	r.start()
	t.Cleanup(func() { r.transactions.Stop() })
	return r
}

// start starts the coordinator on the log as it is.
func (r *registrar) start() {
	r.apply(meta.TopicRecord{Name: meta.TransactionsTopic, ID: transactionsTopicID},
		meta.PartitionRecord{TopicID: transactionsTopicID, Partition: meta.Partition{Replicas: r.on, ISR: r.on, Leader: 1}})
	ids := int64(r.now.Load()) // above those of the last start
	r.transactions = NewTransactions(TransactionOptions{
		Options: Options{Table: r.table, Now: r.now.Load},
		Txn:     txn.Options{NewProducerID: func() (int64, bool) { ids++; return ids, true }},
		Write: func(ms []*txn.Marker, epoch int32, written func([]Written)) {
			r.mu.Lock()
			defer r.mu.Unlock()
			for _, m := range ms {
				r.markers = append(r.markers, sent{m, epoch, written})
			}
		},
	})
}

// crash loses what is not synced, and starts again.
func (r *registrar) crash() {
	r.transactions.Stop()
	r.now.Add(1000)
	r.restart(1, false)
	r.start()
	r.transactions.Load(0)
}

func (r *registrar) decide(decide func(s *txn.Shard, now int64)) *result {
	done := &result{done: make(chan struct{})}
	t := &Task[txn.Shard]{Respond: func(code wire.Code) { done.code = code; close(done.done) }, Quick: r.asked.Add(1)%2 == 0}
	t.Decide = func(s *txn.Shard, now int64) {
		decide(s, now)
		t.Ready()
	}
	r.transactions.Submit("id", t)
	return done
}

// begin opens a transaction over two partitions.
func (r *registrar) begin() (producer txn.ProducerResponse) {
	r.t.Helper()
	var code wire.Code
	wait.For(r.t, "a producer id", func() bool {
		return r.decide(func(s *txn.Shard, now int64) {
			producer = s.InitProducerID(now, &txn.InitRequest{Version: 5, TransactionalID: "id", TimeoutMs: 60_000, ProducerID: -1, ProducerEpoch: -1})
			code = s.AddPartitions(now, &txn.PartitionsRequest{Version: 5, TransactionalID: "id", ProducerID: producer.ProducerID,
				ProducerEpoch: producer.ProducerEpoch, Topics: []txn.TopicPartitions{{Topic: "t", Partitions: []int32{0, 1}}}})
		}).wait(r.t) == wire.None
	})
	if producer.Code != wire.None || code != wire.None {
		r.t.Fatalf("%+v, %v", producer, code)
	}
	return producer
}

func (r *registrar) commit(p txn.ProducerResponse) (got *txn.ProducerResponse, done *result) {
	got = new(txn.ProducerResponse)
	return got, r.decide(func(s *txn.Shard, now int64) {
		*got = s.End(now, &txn.EndRequest{Version: 5, TransactionalID: "id", ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: true})
	})
}

func (r *registrar) state() (state txn.State) {
	r.t.Helper()
	wait.For(r.t, "the state", func() bool {
		return r.decide(func(s *txn.Shard, _ int64) { state = s.Describe("id").State }).wait(r.t) == wire.None
	})
	return state
}

// takeMarkers waits for markers and returns them.
func (r *registrar) takeMarkers() (ms []sent) {
	r.t.Helper()
	wait.For(r.t, "markers", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		ms, r.markers = r.markers, nil
		return len(ms) > 0
	})
	return ms
}

// A marker tells readers that a transaction is committed. It must not exist before the decision is
// durable, because a crash would undo that.
func TestMarkersWaitForTheDecision(t *testing.T) {
	r := newRegistrar(t)
	p := r.begin()
	release := r.holdFlushes()
	got, done := r.commit(p)
	wait.For(r.t, "the decision", func() bool { return r.table.Lookup(meta.TransactionsTopic, 0).Log().LogEnd() == 3 })
	r.mu.Lock()
	if len(r.markers) > 0 || done.answered() {
		t.Errorf("%d markers and an answer (%v) before the decision is durable", len(r.markers), done.answered())
	}
	r.mu.Unlock()
	release()
	if code := done.wait(t); code != wire.None || got.Code != wire.None || got.ProducerEpoch != p.ProducerEpoch+1 {
		t.Fatalf("%v, %+v", code, got)
	}
	ms := r.takeMarkers()
	if len(ms) != 1 || !ms[0].Commit || len(ms[0].Partitions) != 2 {
		t.Fatalf("%+v", ms)
	}
	if s := r.state(); s != txn.PrepareCommit {
		t.Errorf("%v before the markers are written", s)
	}
	ms[0].written([]Written{{Marker: ms[0].Marker, Index: 0}})
	ms[0].written([]Written{{Marker: ms[0].Marker, Index: 1}})
	wait.For(r.t, "the end of the transaction", func() bool { return r.state() == txn.CompleteCommit })
}

// A coordinator that takes over writes the markers of decided transactions again, with its own
// epoch. Results of its predecessor's markers do not count, and a request that has waited for them is
// told to look for the coordinator.
func TestMarkersAfterAChangeOfTheCoordinator(t *testing.T) {
	r := newRegistrar(t)
	_, done := r.commit(r.begin())
	done.wait(t)
	old := r.takeMarkers()
	waits := &result{done: make(chan struct{})}
	task := &Task[txn.Shard]{Respond: func(code wire.Code) { waits.code = code; close(waits.done) }}
	task.Decide = func(s *txn.Shard, now int64) { s.WhenComplete(now, "id", now+60_000, func(int64) { task.Ready() }) }
	r.transactions.Submit("id", task)
	r.state() // the task is decided
	r.apply(meta.PartitionChangeRecord{TopicID: transactionsTopicID, Leader: 1, ISR: r.on})
	r.transactions.Changed()
	again := r.takeMarkers()
	if len(again) != 1 || again[0].epoch <= old[0].epoch || !again[0].Commit || !slices.Equal(again[0].Partitions, old[0].Partitions) {
		t.Fatalf("%+v, then %+v", old, again)
	}
	if code := waits.wait(t); code != wire.NotCoordinator {
		t.Errorf("a request that waits for the last coordinator gets %v", code)
	}
	old[0].written([]Written{{Marker: old[0].Marker, Index: 0}, {Marker: old[0].Marker, Index: 1}})
	if s := r.state(); s != txn.PrepareCommit {
		t.Errorf("%v, but the new markers are not written", s)
	}
	r.crash()
	if again = r.takeMarkers(); len(again) != 1 {
		t.Fatalf("%+v after a crash", again)
	}
	again[0].written([]Written{{Marker: again[0].Marker, Index: 0}, {Marker: again[0].Marker, Index: 1}})
	wait.For(r.t, "the end of the transaction", func() bool { return r.state() == txn.CompleteCommit })
}

// A partition may have no leader while the broker starts. When this broker becomes the leader later, it
// ends the transactions, although no client asks.
func TestLoadBeforeTheElection(t *testing.T) {
	r := newRegistrar(t)
	_, done := r.commit(r.begin())
	done.wait(t)
	r.takeMarkers()
	r.transactions.Stop()
	r.restart(1, true)
	r.start()
	r.apply(meta.PartitionChangeRecord{TopicID: transactionsTopicID, Leader: meta.NoLeader, ISR: r.on})
	r.transactions.Load(0)
	r.apply(meta.PartitionChangeRecord{TopicID: transactionsTopicID, Leader: 1, ISR: r.on})
	r.transactions.Changed()
	if ms := r.takeMarkers(); !ms[0].Commit {
		t.Errorf("%+v", ms[0].Marker)
	}
}

// Transactions time out and transactional ids expire although no client asks.
func TestTransactionsGrowOld(t *testing.T) {
	r := newRegistrar(t)
	r.begin()
	r.now.Add(61_000)
	r.transactions.all()[0].signal() // the shard's timer counts real time
	ms := r.takeMarkers()
	if ms[0].Commit {
		t.Fatalf("%+v", ms[0].Marker)
	}
	ms[0].written([]Written{{Marker: ms[0].Marker, Index: 0, Code: wire.NotLeaderOrFollower}, {Marker: ms[0].Marker, Index: 1}})
	r.state()
	r.now.Add(1000)
	r.transactions.all()[0].signal()
	ms = r.takeMarkers()
	if len(ms[0].Partitions) != 1 || ms[0].Partitions[0].Partition != 0 {
		t.Fatalf("%+v is repeated", ms[0].Partitions)
	}
	ms[0].written([]Written{{Marker: ms[0].Marker, Index: 0}})
	wait.For(r.t, "the abort", func() bool { return r.state() == txn.CompleteAbort })
	if n := r.transactions.Len(); n != 1 {
		t.Errorf("%d transactional ids", n)
	}
	r.now.Add(8 * 24 * 60 * 60 * 1000)
	r.transactions.all()[0].signal()
	wait.For(r.t, "the expiry", func() bool {
		var code wire.Code
		r.decide(func(s *txn.Shard, _ int64) { code = s.Describe("id").Code }).wait(t)
		return code == wire.TransactionalIDNotFound
	})
	if n := r.transactions.Len(); n != 0 {
		t.Errorf("%d transactional ids after the expiry", n)
	}
}
