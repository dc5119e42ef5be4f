package coord

import (
	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// Task is one request to a coordinator. Its owner embeds it and sets Answer and either Decide or
// DecideTxn. Between Submit and Answer, only Decide may use it.
type Task struct {
	// Decide runs on the goroutine that runs the shard. It passes the request to the shard, keeps
	// the result, and calls Ready. Or it leaves a func with the shard that calls Ready later.
	Decide func(s *group.Shard, now int64)
	// DecideTxn is Decide for a task of Transactions.
	DecideTxn func(s *txn.Shard, now int64)
	// Answer is called once, on any goroutine, and must not block. With None the result that Decide
	// kept may be sent. With another code the request was not decided, or its result is lost.
	// Decide may have run or not.
	Answer func(code wire.Code)
	// Quick tasks are decided at once on the caller's goroutine, such as an event loop, if the
	// shard is idle.
	Quick bool
	// Bytes is the memory that the request holds until it is decided.
	Bytes int

	shard *shard
	own   bool // a task of the broker itself, which is never refused
	waits bool // on the shard's list of undecided answers
	ready bool
	// producers are those whose state in the partition the task depends on
	producers []int64
	refused   wire.Code // reason why the partition does not accept the task
	link      list.Link[Task]
}

// Ready reports that the result is known. Call it only from inside Decide, of this or another task,
// or from another method of the shard.
func (t *Task) Ready() {
	if t.ready {
		panic("coord: a task was ready twice")
	}
	t.ready = true
	if t.waits {
		t.waits = false
		t.shard.waiting.Remove(&t.link)
	}
	t.shard.pending.answers.push(t)
}

// taskList has tasks in the order of their arrival.
type taskList struct{ list.List[Task] }

func (l *taskList) push(t *Task) { l.PushBack(t, &t.link) }

// answer answers all tasks of the list, which is empty afterwards.
func (l *taskList) answer(code wire.Code) {
	for t := l.Pop(); t != nil; t = l.Pop() {
		t.answer(code)
	}
}

func (t *Task) answer(code wire.Code) {
	if code == wire.None {
		code = t.refused
	}
	// the owner may reuse the task inside Answer
	t.shard, t.ready, t.waits, t.refused = nil, false, false, wire.None
	t.Answer(code)
}
