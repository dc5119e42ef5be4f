package coord

import (
	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/wire"
)

// Task is one request to a coordinator whose state machine has the type S, such as group.Shard. Its
// owner embeds it and sets Decide and Respond. Between Submit and Respond, only Decide may use it.
type Task[S any] struct {
	// Decide runs on the goroutine that runs the shard. It passes the request to the shard, keeps
	// the result, and calls Ready. Or it leaves a func with the shard that calls Ready later.
	Decide func(s *S, now int64)
	// Respond is called once, on any goroutine, and must not block. With None the result that
	// Decide kept may be sent. With another code the request was not decided, or its result is
	// lost. Decide may have run or not.
	Respond func(code wire.Code)
	// Quick tasks are decided at once on the caller's goroutine, such as an event loop, if the
	// shard is idle. Both Decide and Respond must take little time.
	Quick bool
	// Bytes is the memory that the request holds until it is decided.
	Bytes int
	// Sender is the origin of the request, for the events that its decision causes.
	Sender events.Sender

	job
}

// QuickBytes is the size of the largest request that an event loop should decide.
const QuickBytes = 4 << 10

// NewTask returns a task whose result is known when decide returns.
func NewTask[S any](bytes int, decide func(s *S, now int64), respond func(code wire.Code)) *Task[S] {
	t := &Task[S]{Bytes: bytes, Respond: respond}
	t.Decide = func(s *S, now int64) {
		decide(s, now)
		t.Ready()
	}
	return t
}

// From sets the client of the task's Sender, and returns the task.
func (t *Task[S]) From(client *events.Client) *Task[S] {
	t.Sender.Client = client
	return t
}

// asJob returns the task in the form in which a shard queues it.
func (t *Task[S]) asJob() *job {
	t.task = t
	t.done = t.Respond
	t.quick = t.Quick
	t.bytes = t.Bytes
	t.sender = &t.Sender
	return &t.job
}

func (t *Task[S]) decideOn(machine any, now int64) { t.Decide(machine.(*S), now) }

// job is the part of a task that is the same for all state machines.
type job struct {
	task  interface{ decideOn(machine any, now int64) }
	done  func(code wire.Code)
	quick bool
	bytes int
	key   string // the group or the transactional id, if the task came through Submit
	// stepped means that Decide is called again until the task is ready.
	stepped bool
	sender  *events.Sender

	shard *shard
	own   bool // a task of the broker itself, which is never refused
	waits bool // the job is on the shard's list of undecided responses
	ready bool
	// producers are those whose state in the partition the task depends on
	producers []int64
	refused   wire.Code // reason why the partition does not accept the task
	link      list.Link[job]
}

// Ready reports that the result is known. Call it only from inside Decide, of this or another task,
// or from another method of the shard.
func (t *job) Ready() {
	if t.ready {
		panic("coord: a task was ready twice")
	}
	t.ready = true
	if t.waits {
		t.waits = false
		t.shard.waiting.Remove(&t.link)
	}
	t.shard.pending.responses.push(t)
}

// taskList has tasks in the order of their arrival.
type taskList struct{ list.List[job] }

func (l *taskList) push(t *job) { l.PushBack(t, &t.link) }

// respond responds to all tasks of the list, which is empty afterwards.
func (l *taskList) respond(code wire.Code) {
	for t := l.Pop(); t != nil; t = l.Pop() {
		t.respond(code)
	}
}

func (t *job) respond(code wire.Code) {
	if code == wire.None {
		code = t.refused
	}
	// the owner may reuse the task inside Respond
	t.shard = nil
	t.key = ""
	t.ready = false
	t.waits = false
	t.refused = wire.None
	t.done(code)
}

// coordinator is a runner whose state machines have the type S.
type coordinator[S any] struct{ runner }

// Submit gives a task to the shard of a key, such as a group or a transactional id. It never
// blocks. Respond may be called before it returns.
func (c *coordinator[S]) Submit(id string, t *Task[S]) {
	topic := c.o.Table.Topic(c.topic)
	if topic == nil || topic.Partitions() == 0 {
		t.asJob().respond(wire.NotCoordinator)
		return
	}
	t.key = id
	c.SubmitTo(Partition(id, topic.Partitions()), t)
}

// SubmitTo gives a task to the shard of a partition, like Submit.
func (c *coordinator[S]) SubmitTo(partition int32, t *Task[S]) {
	s, code := c.shard(partition)
	if s == nil {
		t.asJob().respond(code)
		return
	}
	s.put(t.asJob())
}

// tellActive gives a task from newTask to each shard that this broker leads. It is never refused.
func (c *coordinator[S]) tellActive(newTask func() *Task[S]) {
	for _, s := range c.all() {
		if _, leads := s.partition.Leads(); leads {
			s.putOwn(newTask().asJob())
		}
	}
}
