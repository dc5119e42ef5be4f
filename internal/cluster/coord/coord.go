// Package coord runs the coordinators of groups and transactions on their internal topics. It loads
// a partition of such a topic into the state machine of the coordinator (group.Shard, txn.Shard),
// lets it decide requests, appends the records that it emits, and responds.
//
// Each partition in use has a goroutine and a bounded inbox. One goroutine at a time uses the state
// machine. It works in rounds:
//
//	inbox --> Decide, each with the same now --> records of all --> one batch --> Partition.Append
//	--> durable --> Respond, all
//
// While a batch is being committed, the next round is decided and its records are collected. So one
// flush carries all commits that have arrived since the last one. A response leaves only when all
// records that were emitted before it are durable. That also holds for heartbeats, and for the
// markers of transactions. If nothing has to be appended, responses leave at once.
//
// Administration does not delay these rounds. Work that grows with the number of groups or
// transactional ids is a stepped task (steps.go), and other tasks are decided between its steps.
//
// Nothing is rolled back. If an append fails or waits too long for its replicas, the state is
// dropped, its clients are told to repeat their requests, and the log is replayed into a new state.
// The same happens when this broker stops leading the partition. A follower replays the log as its
// high watermark moves, so a new coordinator has at most 64 KiB left to read.
//
// docs/design/coordinators.md describes the design as a whole.
package coord

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf16"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/sleep"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Limits of memory that clients can make the broker use.
const (
	maxQueued      = 16 << 10 // tasks in one inbox
	maxQueuedBytes = 64 << 20 // size of undecided tasks in all shards of a coordinator
)

// Options are the settings that all coordinators have.
type Options struct {
	Table *replica.Table // finds the partitions
	Now   func() int64   // ms on a monotonic clock
	Wall  func() int64   // ms since 1970, for the records; nil: Now
	Log   *slog.Logger
	// MayExpire reports whether Wall can be trusted for deletions. nil: it always can.
	MayExpire func() bool
	// OnEvent gets each event of a shard when its records are durable. It must not block. nil: the
	// shards keep no events.
	OnEvent func(events.Event)

	// CommitMs is how long records wait for their replicas before clients are told to repeat their
	// requests. 0: 5,000.
	CommitMs  int64
	LoadBytes int // bytes of one read from a log; 0: 1 MiB
	// BatchBytes limits the records of one round. 0: 1,000,000. A larger record gets its own batch.
	BatchBytes int
	Codec      record.Codec // codec of the batches
	Simulation *Simulation  // nil: shards have goroutines

	// Limits that tests change. loadPatience is how long tasks wait for a load, before clients are
	// told that it is in progress. Most loads end sooner.
	loadPatience time.Duration
	turnFor      time.Duration // how long a batch in progress keeps its turn
}

func (o Options) withDefaults() Options {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Wall == nil {
		o.Wall = o.Now
	}
	o.CommitMs = cmp.Or(o.CommitMs, 5_000)
	o.LoadBytes = cmp.Or(o.LoadBytes, 1<<20)
	o.BatchBytes = cmp.Or(o.BatchBytes, 1_000_000)
	o.loadPatience = cmp.Or(o.loadPatience, time.Second)
	o.turnFor = cmp.Or(o.turnFor, 100*time.Millisecond)
	if o.Simulation != nil { // these limits count real time
		o.loadPatience, o.turnFor = time.Hour, time.Hour
	}
	return o
}

// runner is this broker's part of a coordinator. It has the shards of the partitions that this
// broker leads, and copies of those that it follows.
type runner struct {
	o     Options
	topic string // the internal topic of the coordinator
	kind  kind
	// loading has the partitions that this broker leads and replays. Half of the processors remain
	// for the other shards.
	loading loadOrder
	// copying is a semaphore for replaying the partitions that other brokers lead. They are
	// replayed one at a time, because no client waits for them.
	copying chan struct{}
	// stepping has one element while no shard runs steps. So administration uses at most one core
	// for each coordinator.
	stepping chan struct{}
	running  sync.WaitGroup
	turns    turns
	queued   atomic.Int64 // bytes of the undecided tasks
	loadAll  sync.Once
	found    atomic.Bool // LoadAll has finished

	mu     sync.Mutex
	shards map[int32]*shard // shards by partition
	closed bool
}

// kind is the part of a runner that differs between coordinators.
type kind interface {
	newState(s *shard) state
	// taken reports whether the states, including copies, use more than 1/part of their memory.
	taken(part int) bool
	copies() int // bytes of the copies
}

// state is the state machine of one partition. It is replayed, then loaded, and used until Release.
type state interface {
	// replay applies a record of the log. producerID is that of its transaction, or -1.
	replay(producerID int64, key, value []byte) error
	// endTransaction applies a marker of the log.
	endTransaction(producerID int64, commit bool)
	Loaded(now int64)
	Deadline() int64 // time in ms at which Advance has work; -1: never
	Advance(now int64)
	Release()

	// isLarge reports whether even a small request for the key may take long.
	isLarge(key string) bool
	// machine returns the argument of Task.Decide.
	machine() any
	// emit moves the records that the state has emitted to r. It is called after each other method.
	emit(r *round)
}

// init prepares a runner without shards. A shard starts when it is first used, or by Load.
func (r *runner) init(topic string, k kind, o Options) {
	r.o = o.withDefaults()
	r.topic = topic
	r.kind = k
	r.shards = map[int32]*shard{}
	r.loading.atOnce = max(1, sleep.Cores()/2)
	if r.o.Simulation != nil {
		r.loading.atOnce = 1 // on every machine
	}
	r.copying = newTurn()
	r.stepping = newTurn()
}

func newTurn() chan struct{} {
	c := make(chan struct{}, 1)
	c <- struct{}{}
	return c
}

// Partition returns the partition of a group or of a transactional id, as Kafka does. Tools that
// read the topic rely on it.
func Partition(id string, partitions int32) int32 {
	var hash int32 // Java's String.hashCode, over UTF-16
	for _, c := range id {
		if c < 1<<16 {
			hash = 31*hash + c
			continue
		}
		high, low := utf16.EncodeRune(c)
		hash = 31*(31*hash+high) + low
	}
	if hash == -1<<31 {
		return 0 // as Kafka's Utils.abs
	}
	return max(hash, -hash) % partitions
}

// shard returns the shard of a partition that this broker leads, and starts it if necessary. If
// there is none, code is the reason.
func (r *runner) shard(partition int32) (s *shard, code wire.Code) {
	p := r.o.Table.Lookup(r.topic, partition)
	if p == nil {
		return nil, wire.NotCoordinator
	}
	if _, leads := p.Leads(); !leads {
		return nil, wire.NotCoordinator
	}
	return r.start(p)
}

// start returns the shard of a partition, and starts it if necessary.
func (r *runner) start(p *replica.Partition) (s *shard, code wire.Code) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, wire.CoordinatorNotAvailable
	}
	s = r.shards[p.Index]
	if s != nil && s.partition == p {
		return s, wire.None
	}
	if s != nil {
		s.resign() // the shard of a deleted topic with the same name
	}
	s = newShard(r, p)
	r.shards[p.Index] = s
	r.running.Add(1)
	if sim := r.o.Simulation; sim != nil {
		sim.Go(s.run)
	} else {
		go s.run()
	}
	return s, wire.None
}

// ended removes a shard whose goroutine is about to end.
func (r *runner) ended(s *shard) {
	r.mu.Lock()
	if r.shards[s.partition.Index] == s {
		delete(r.shards, s.partition.Index)
	}
	r.mu.Unlock()
}

// Load starts the shard of a partition that is not empty, so that its timers run as soon as this broker
// leads it. It does not block.
func (r *runner) Load(partition int32) {
	if p := r.o.Table.Lookup(r.topic, partition); p != nil {
		r.start(p)
	}
}

// LoadAll calls Load for each partition with data in dirs, at its first call. Sessions then expire,
// transactions end and the states of deleted topics are removed, also without a request. It may have
// to read many partition directories, so it must not run on an event loop.
func (r *runner) LoadAll(dirs engine.Dirs) {
	r.loadAll.Do(func() {
		for _, d := range dirs.Partitions() {
			if d.Topic == r.topic {
				r.Load(d.Partition)
			}
		}
		r.found.Store(true)
	})
}

// FoundAll reports whether LoadAll has finished.
func (r *runner) FoundAll() bool { return r.found.Load() }

// Running returns the partitions with a shard, in no order. Other partitions are empty.
func (r *runner) Running() []int32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(make([]int32, 0, len(r.shards)), maps.Keys(r.shards))
}

// Changed makes all shards check whether this broker still leads their partition, and starts those
// that this broker follows. It does not block.
func (r *runner) Changed() {
	for _, s := range r.all() {
		s.signal()
	}
	topic := r.o.Table.Topic(r.topic)
	if topic == nil {
		return
	}
	for i := range topic.Partitions() {
		if p, _ := topic.Partition(i); p != nil && p.Follows() {
			r.start(p)
		}
	}
}

// giveRoom drops copies when the active shards need their memory.
func (r *runner) giveRoom() {
	if !r.kind.taken(1) || r.kind.copies() == 0 {
		return
	}
	for _, s := range r.all() {
		if s.partition.Follows() {
			s.signal()
		}
	}
}

func (r *runner) all() []*shard {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(make([]*shard, 0, len(r.shards)), maps.Values(r.shards))
}

// Stop ends all shards and waits for them, except in a simulation. Requests whose records were
// appended still get their responses. The others are told to repeat. Later tasks are refused.
func (r *runner) Stop() {
	r.mu.Lock()
	r.closed = true
	for _, s := range r.shards {
		s.resign()
	}
	r.mu.Unlock()
	if r.o.Simulation == nil {
		r.running.Wait()
	}
}
