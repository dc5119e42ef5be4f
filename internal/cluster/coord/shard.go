package coord

import (
	"errors"
	"log/slog"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Times for a shard that has failed.
const (
	// firstPause is the wait before the log is replayed again. It doubles with each failure, until
	// a batch succeeds.
	firstPause = 50 * time.Millisecond
	maxPause   = 5 * time.Second
	lastWait   = 5 * time.Second // longest wait for the batch in progress when the shard has to end
)

var (
	errResigned = errors.New("coord: the shard was told to end")
	errForeign  = errors.New("coord: somebody else has written to the partition")
	errLate     = errors.New("coord: a batch has waited for its replicas for too long")
)

// shard is one partition of the topic. While another broker leads it, the shard replays the log, so
// that little is left to load when this broker takes over.
//
// One goroutine at a time runs the shard. Its own goroutine loads the log, waits for timers and
// handles failures. Any other goroutine may run one round when it brings a quick task or the result
// of a batch and finds the shard idle. So an event loop responds to heartbeats itself, and a commit
// changes the goroutine once, to the flush and back. Such a guest does only a bounded amount of
// work (guest.go), and leaves the rest to the shard's goroutine.
type shard struct {
	runner    *runner
	partition *replica.Partition
	log       *slog.Logger

	wake     chan struct{} // the channel has one element when there is work
	resigned atomic.Bool
	memory   shardMemory

	inbox struct {
		sync.Mutex
		tasks   taskList
		count   int
		loading bool
		// refuse is the code with which new tasks are refused at once. None: they are accepted.
		refuse    wire.Code
		batchDone bool // the batch in progress is durable, or has failed with err
		err       error
	}

	// The holder of mu runs the shard. It guards the fields below.
	mu      sync.Mutex
	serving bool  // the log is loaded, so rounds may run
	failed  error // error of a round that another goroutine has run; for the shard's goroutine

	state state
	epoch int32 // leader epoch in which the log was loaded
	end   int64 // end of the log
	now   int64 // time of the round
	pause time.Duration

	queue    taskList // tasks that are accepted and not decided
	waiting  taskList // decided tasks whose response is not known yet: joins and syncs
	stepped  taskList // tasks that have begun and need further steps
	pending  round    // round that is decided and not appended
	inFlight round    // round that is appended (in part while phase is appending) and not durable
	phase    phase
	lateAt   int64 // time in ms at which the batch in progress is given up
	turn     turn
	until    time.Time   // end of the turn
	over     *time.Timer // fires at the end of the turn
	ack      replica.AckWaiter

	sender events.Sender  // origin of the task that is being decided
	events []events.Event // events of the state that belong to no round yet

	builder record.Builder
	scratch []byte

	timer *time.Timer
	armed int64 // when the timer fires; 0: it has fired
}

// round is the result of tasks that were decided together.
type round struct {
	records   []keyValue
	bytes     int
	next      int // earlier records have been appended
	responses taskList
	// writers are the producers of transactional records and markers that are not appended yet
	writers map[int64]struct{}
}

// keyValue is a record, or a marker without key and value.
type keyValue struct {
	Key, Value []byte
	// producer is set for a record of a transaction. Neighbours with the same one are one batch.
	producer *group.Producer
	marker   *engine.Marker
}

// bytes returns the approximate size of the record in a batch.
func (r *keyValue) bytes() int { return len(r.Key) + len(r.Value) + 24 }

func (r *round) add(x keyValue) {
	r.records = append(r.records, x)
	r.bytes += x.bytes()
	switch {
	case x.producer != nil:
		r.writes(x.producer.ID)
	case x.marker != nil:
		r.writes(x.marker.ProducerID)
	}
}

// afterDurable calls f when the records so far are durable, or with an error code if they are lost.
// quick says that f takes little time.
func (r *round) afterDurable(quick bool, f func(code wire.Code)) {
	r.responses.push(&job{done: f, quick: quick})
}

func (r *round) writes(producerID int64) {
	if r.writers == nil {
		r.writers = map[int64]struct{}{}
	}
	r.writers[producerID] = struct{}{}
}

func (r *round) clear() {
	clear(r.records)
	if r.records = r.records[:0]; cap(r.records) > 4096 {
		r.records = nil
	}
	r.bytes, r.next = 0, 0
	clear(r.writers)
}

// phase is the state of the batch in progress.
type phase uint8

const (
	idle       phase = iota // no batch is in progress
	appending               // the next batch of the round waits for the log
	committing              // the last batch of the round waits until it is durable
)

func newShard(r *runner, p *replica.Partition) *shard {
	s := &shard{runner: r, partition: p, log: r.o.Log.With("partition", p.Index), wake: make(chan struct{}, 1)}
	s.ack.Done = s.batchEnded
	s.over = time.AfterFunc(time.Hour, func() { r.turns.expire(s) })
	s.over.Stop()
	return s
}

// putOwn queues a task of the broker itself. It is never refused, and waits until the shard is
// active. A quick task is decided at once if the shard is idle.
func (s *shard) putOwn(t *job) {
	quick := t.quick // see put
	s.inbox.Lock()
	t.shard, t.own = s, true
	s.inbox.tasks.push(t)
	s.inbox.Unlock()
	if quick {
		s.runAsGuest()
	} else {
		s.signal()
	}
}

// put queues a task. It responds to the task at once if there is no room or if the shard is not
// active.
func (s *shard) put(t *job) {
	quick := t.quick // a queued task may get its response and be reused by another goroutine at once
	s.inbox.Lock()
	code := s.inbox.refuse
	if code == wire.None && (s.inbox.count >= maxQueued || !s.runner.makeRoom(t)) {
		code = wire.CoordinatorNotAvailable
	}
	first := s.inbox.count == 0
	if code == wire.None {
		t.shard = s
		s.inbox.tasks.push(t)
		s.inbox.count++
	}
	s.inbox.Unlock()
	switch {
	case code != wire.None:
		t.respond(code)
	case first && quick:
		s.runAsGuest()
	case first:
		s.signal()
	}
}

// refuse responds to the queued tasks and all later ones with code. With None it accepts tasks
// again.
func (s *shard) refuse(code wire.Code) {
	var queued taskList
	s.inbox.Lock()
	s.inbox.refuse = code
	if code != wire.None {
		queued = s.takeClientsLocked()
	}
	s.inbox.Unlock()
	s.runner.refuseTasks(&queued, code)
}

func (s *shard) takeLocked() (l taskList) {
	l, s.inbox.tasks = s.inbox.tasks, taskList{}
	s.inbox.count = 0
	return l
}

// takeClientsLocked removes the tasks of clients from the queue, and leaves those of the broker.
func (s *shard) takeClientsLocked() (l taskList) {
	all := s.takeLocked()
	for t := all.Pop(); t != nil; t = all.Pop() {
		if t.own {
			s.inbox.tasks.push(t)
		} else {
			l.push(t)
		}
	}
	return l
}

// refuseClients responds to clients that asked while this broker led the partition. It drops the
// broker's own tasks, which the next leader does, and forgets earlier failures.
func (s *shard) refuseClients() {
	s.inbox.Lock()
	s.inbox.refuse = wire.None
	queued := s.takeLocked()
	s.inbox.Unlock()
	s.runner.refuseTasks(&queued, wire.NotCoordinator)
}

// makeRoom counts an undecided task. It returns false if there is no room.
func (r *runner) makeRoom(t *job) bool {
	if r.queued.Add(int64(t.bytes)) > maxQueuedBytes {
		r.queued.Add(int64(-t.bytes))
		return false
	}
	return true
}

// refuseTasks responds to undecided tasks with an error.
func (r *runner) refuseTasks(l *taskList, code wire.Code) {
	for t := l.Pop(); t != nil; t = l.Pop() {
		r.queued.Add(int64(-t.bytes))
		t.respond(code)
	}
}

func (s *shard) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *shard) resign() {
	s.resigned.Store(true)
	s.signal()
}

// batchEnded gets the result of the batch in progress.
func (s *shard) batchEnded(_ *replica.AckWaiter, err error) {
	s.inbox.Lock()
	s.inbox.batchDone, s.inbox.err = true, err
	s.inbox.Unlock()
	s.runAsGuest()
}

// run is the shard's goroutine.
func (s *shard) run() {
	defer s.runner.running.Done()
	s.timer = time.NewTimer(time.Hour)
	defer s.timer.Stop()
	for {
		err := s.load()
		if err == nil {
			s.refuse(wire.None)
			err = s.serve()
		}
		over := s.resigned.Load() || errors.Is(err, wire.UnknownTopicOrPartition)
		if over {
			s.runner.ended(s)
		}
		s.drop(err)
		if over {
			return
		}
		if errors.Is(err, wire.NotLeaderOrFollower) {
			s.refuse(wire.None)
			continue
		}
		s.pause = min(max(2*s.pause, firstPause), maxPause)
		s.log.Warn("the coordinator of a partition has failed, and is loaded again", "pause", s.pause, "err", err)
		s.rest()
	}
}

// serve runs rounds until one fails.
func (s *shard) serve() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = true
	mode := asOwner
	for {
		err := s.failed
		if err == nil {
			err = s.round(s.runner.o.Now(), mode)
		}
		if mode == withSteps {
			s.runner.stepping <- struct{}{}
			mode = asOwner
		}
		if err != nil {
			s.serving, s.failed = false, nil
			return err
		}
		if !s.canDecide() {
			mode = s.sleep()
		}
	}
}

// roundMode says how much a round may do.
type roundMode uint8

const (
	asGuest   roundMode = iota // only a little quick work
	asOwner                    // everything but the further steps of stepped tasks
	withSteps                  // also those steps; the shard has the turn for them
)

// round accepts new tasks, decides them, and appends their records if possible.
func (s *shard) round(now int64, mode roundMode) error {
	hadQueue := !s.queue.Empty()
	if err := s.takeInbox(); err != nil {
		return err
	}
	if s.resigned.Load() {
		return errResigned
	}
	if epoch, leads := s.partition.Leads(); !leads || epoch != s.epoch {
		return wire.NotLeaderOrFollower
	}
	s.now = max(s.now, now)
	if s.late() {
		return errLate
	}
	s.advance()
	s.decide(mode)
	if hadQueue && s.queue.Empty() {
		s.signal() // takeInbox has left the newer tasks in the inbox
	}
	if mode == withSteps {
		s.runSteps()
	}
	s.runner.giveRoom()
	if mode == asGuest && !s.pending.isSmall() {
		s.signal()
		return nil
	}
	return s.dispatch()
}

// due returns the time of the next work that needs no new task.
func (s *shard) due() int64 {
	at := int64(math.MaxInt64)
	if s.phase != idle {
		at = s.lateAt
	}
	if deadline := s.state.Deadline(); deadline >= 0 {
		at = min(at, deadline)
	}
	return at
}

// late gives up a batch that has waited too long. Its replicas may never respond.
func (s *shard) late() bool {
	// Cancel returns false when the batch has just finished.
	if s.phase == idle || s.now < s.lateAt || (s.phase == committing && !s.partition.Cancel(&s.ack)) {
		return false
	}
	s.phase = idle
	return true
}

// takeInbox accepts new tasks, and responds to those of a finished batch.
func (s *shard) takeInbox() error {
	s.inbox.Lock()
	if s.queue.Empty() {
		s.queue = s.takeLocked()
	}
	down, err := s.inbox.batchDone, s.inbox.err
	s.inbox.batchDone, s.inbox.err = false, nil
	s.inbox.Unlock()
	if !down {
		return nil
	}
	return s.finishBatch(err)
}

func (s *shard) finishBatch(err error) error {
	s.phase = idle
	s.runner.turns.end(s)
	if err != nil {
		return err
	}
	s.pause = 0
	s.inFlight.clear()
	s.inFlight.responses.respond(wire.None)
	return nil
}

// full reports whether the shard must wait for the batch in progress before it decides more.
func (s *shard) full() bool { return s.pending.bytes >= s.runner.o.BatchBytes }

// advance handles timers that are due.
func (s *shard) advance() {
	if at := s.state.Deadline(); at >= 0 && at <= s.now {
		s.state.Advance(s.now)
		s.state.emit(&s.pending)
		s.emitEvents()
	}
}

// canDecide reports whether the first queued task can be decided now.
func (s *shard) canDecide() bool {
	return !s.queue.Empty() && !s.full() && !s.mustWait(s.queue.First())
}

// decide lets the shard decide the queued tasks.
func (s *shard) decide(mode roundMode) {
	for n := 0; s.canDecide(); n++ {
		if mode == asGuest && !s.guestMayDecide(s.queue.First(), n) {
			return
		}
		s.decideTask(s.queue.Pop())
	}
}

// decideTask decides a task, or one step of a stepped task.
func (s *shard) decideTask(t *job) {
	s.sender = *t.sender
	t.task.decideOn(s.state.machine(), s.now)
	s.sender = events.Sender{}
	s.state.emit(&s.pending)
	s.emitEvents()
	if t.stepped && !t.ready {
		s.stepped.push(t)
		return
	}
	s.runner.queued.Add(-int64(t.bytes))
	if !t.ready {
		t.waits = true
		s.waiting.push(t)
	}
}

// dispatch appends the collected records if no batch is in progress. It responds to tasks that need
// no batch.
func (s *shard) dispatch() error {
	if s.phase == appending {
		if err := s.append(); err != nil {
			return err
		}
	}
	switch {
	case s.phase == idle && len(s.pending.records) > 0:
		if !s.runner.turns.take(s) {
			return nil // it keeps collecting
		}
		s.inFlight, s.pending = s.pending, s.inFlight
		s.lateAt = deadline.After(s.now, s.runner.o.CommitMs)
		return s.append()
	case s.phase == idle:
		s.pending.responses.respond(wire.None)
	case len(s.pending.records) == 0:
		s.inFlight.responses.Join(&s.pending.responses.List)
	}
	return nil
}

// append appends the remaining records of the batch in progress.
func (s *shard) append() error {
	r := &s.inFlight
	pending := false
	for r.next < len(r.records) {
		appendNext := s.appendBatch
		if r.records[r.next].marker != nil {
			appendNext = s.appendMarkers
		}
		next, waits, err := appendNext()
		if errors.Is(err, replica.ErrWait) {
			s.phase = appending
			s.partition.WhenReady(s.signal)
			return nil
		}
		if err != nil {
			if waits && !s.partition.Cancel(&s.ack) {
				s.phase = committing // Done will be called
			}
			return err
		}
		r.next, pending = next, waits
	}
	clear(r.writers)
	if !pending {
		return s.finishBatch(nil)
	}
	s.phase = committing
	return nil
}

// appendBatch appends the next records of the batch in progress. next is the first record that is
// not appended. If pending is set, they are the last ones, and s.ack waits until they are durable.
func (s *shard) appendBatch() (next int, pending bool, err error) {
	b, next, err := s.build()
	if err != nil {
		return next, false, err
	}
	o := replica.AppendOptions{All: next == len(s.inFlight.records), Now: s.now}
	if p := s.inFlight.records[s.inFlight.next].producer; p != nil {
		o.Coordinator, o.Guard = true, engine.Guard(p.Guard)
	}
	a, pending, err := s.partition.Append(b, o, &s.ack)
	if err != nil {
		return next, false, err
	}
	if a.BaseOffset != s.end {
		return next, pending, errForeign
	}
	s.end = a.LastOffset + 1
	return next, pending, nil
}

// build makes a batch of the next records. next is the first record that is not in it. The offsets
// that a producer commits together are one batch, because a marker must not come between them.
func (s *shard) build() (b record.Batch, next int, err error) {
	r := &s.inFlight
	next = r.next
	producer := r.records[next].producer
	o := record.BuildOptions{Codec: s.runner.o.Codec}
	if producer != nil {
		o.Transactional = true
		o.Idempotent = true
		o.ProducerID = producer.ID
		o.ProducerEpoch = producer.Epoch
	}
	s.builder.Reset(o)
	timestamp := s.runner.o.Wall()
	for next < len(r.records) {
		x := &r.records[next]
		if x.producer != producer || x.marker != nil || (producer == nil && next > r.next && s.builder.Size()+x.bytes() > s.runner.o.BatchBytes) {
			break
		}
		s.builder.Add(timestamp, x.Key, x.Value)
		next++
	}
	if cap(s.scratch) > 2*s.runner.o.BatchBytes {
		s.scratch = nil
	}
	s.scratch, b, err = s.builder.Build(s.scratch[:0])
	return b, next, err
}

// sleep waits for work. Other goroutines may run the shard meanwhile. It returns the mode of
// the next round.
func (s *shard) sleep() roundMode {
	if at := s.due(); s.armed == 0 || at < s.armed {
		s.armed = at
		s.timer.Reset(deadline.Milliseconds(max(at-s.now, 1)))
	}
	at := s.armed
	var turn <-chan struct{}
	if s.canStep() {
		turn = s.runner.stepping
	}
	s.mu.Unlock()
	if turn != nil {
		runtime.Gosched() // the turn may be free at once, and other goroutines may wait for this core
	}
	event := s.await(turn, s.timer, at)
	s.mu.Lock()
	switch event {
	case isReady:
		return withSteps
	case isLate:
		s.armed = 0
	}
	return asOwner
}

// drop removes the state of the shard, and responds to all waiting clients with an error.
func (s *shard) drop(err error) {
	s.awaitInFlight()
	s.runner.turns.end(s)
	code := codeOf(err)
	s.refuse(code)
	s.runner.refuseTasks(&s.queue, code)
	s.runner.refuseTasks(&s.stepped, code)
	s.inFlight.responses.respond(code)
	s.pending.responses.respond(code)
	s.waiting.respond(code)
	s.inFlight.clear()
	s.pending.clear()
	if s.state != nil { // nil after a failed load
		s.state.Release()
	}
	s.state = nil
	s.memory.set(0, 0)
	s.scratch = nil
	s.events = nil
	s.armed = 0
}

// awaitInFlight waits for the batch in progress, which may still become durable and be
// acknowledged. Afterwards no batch is in progress.
func (s *shard) awaitInFlight() {
	patience, at := time.NewTimer(lastWait), s.after(lastWait)
	defer patience.Stop()
	for s.phase == committing {
		s.inbox.Lock()
		down, err := s.inbox.batchDone, s.inbox.err
		s.inbox.batchDone, s.inbox.err = false, nil
		s.inbox.Unlock()
		if down {
			_ = s.finishBatch(err) // drop responds to the clients
			break
		}
		if s.await(nil, patience, at) == isLate && s.partition.Cancel(&s.ack) {
			s.phase = idle
		}
	}
	s.phase = idle
}

// rest waits for the end of the pause.
func (s *shard) rest() {
	over, at := time.NewTimer(s.pause), s.after(s.pause)
	defer over.Stop()
	for !s.resigned.Load() && s.await(nil, over, at) == isWoken {
		continue
	}
}

// codeOf returns the code for clients after a failure. Each of these codes makes them look for the
// coordinator and repeat the request.
func codeOf(err error) wire.Code {
	switch {
	case errors.Is(err, errResigned), errors.Is(err, wire.NotLeaderOrFollower), errors.Is(err, wire.UnknownTopicOrPartition):
		return wire.NotCoordinator
	}
	return wire.CoordinatorNotAvailable
}
