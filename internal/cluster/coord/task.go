package coord

import (
	"github.com/millrace/millrace/group"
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
	producers  []int64
	refused    wire.Code // reason why the partition does not accept the task
	next, prev *Task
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
		t.shard.waiting.remove(t)
	}
	t.shard.pending.answers.push(t)
}

// taskList is a doubly linked list in the order of arrival.
type taskList struct {
	first, last *Task
}

func (l *taskList) empty() bool { return l.first == nil }

func (l *taskList) push(t *Task) {
	t.prev, t.next = l.last, nil
	if l.last == nil {
		l.first = t
	} else {
		l.last.next = t
	}
	l.last = t
}

func (l *taskList) remove(t *Task) {
	if t.prev == nil {
		l.first = t.next
	} else {
		t.prev.next = t.next
	}
	if t.next == nil {
		l.last = t.prev
	} else {
		t.next.prev = t.prev
	}
	t.next, t.prev = nil, nil
}

// pop removes and returns the first task, or nil.
func (l *taskList) pop() *Task {
	t := l.first
	if t != nil {
		l.remove(t)
	}
	return t
}

// join appends all tasks of m, which is empty afterwards.
func (l *taskList) join(m *taskList) {
	switch {
	case m.first == nil:
		return
	case l.first == nil:
		*l = *m
	default:
		l.last.next, m.first.prev = m.first, l.last
		l.last = m.last
	}
	*m = taskList{}
}

// answer answers all tasks of the list, which is empty afterwards.
func (l *taskList) answer(code wire.Code) {
	for t := l.pop(); t != nil; t = l.pop() {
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
