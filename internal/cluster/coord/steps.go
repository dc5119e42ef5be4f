package coord

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// A stepped task does long work in short steps, such as a list of all groups. Its first step is
// decided in the order of arrival, like any task. The further steps run on the shard's goroutine
// after the other tasks of a round, and end as soon as a new task arrives. The shards of a coordinator
// take turns with these steps, and so do the stepped tasks of a shard.
const (
	stepsPerTurn = 16
	// stepBytes pauses the steps while so many bytes of records wait for their append. Responses
	// wait for all earlier records, so a long run of tombstones would delay commits.
	stepBytes = 32 << 10
)

// NewSteppedTask returns a task that calls step until it returns false. The shard decides other
// tasks between two calls. After an error code the task may have run any number of steps.
//
// Those other tasks include later ones of the same client. So the handler of a request holds the
// connection until the response.
func NewSteppedTask[S any](bytes int, step func(s *S, now int64) (more bool), respond func(code wire.Code)) *Task[S] {
	t := &Task[S]{Bytes: bytes, Respond: respond}
	t.stepped = true
	t.Decide = func(s *S, now int64) {
		if !step(s, now) {
			t.Ready()
		}
	}
	return t
}

// NewWalk returns a stepped task for a method like group.Shard.ListFrom. The first step gets "", and
// each further one the result of the previous step. The result "" ends the task.
func NewWalk[S any](step func(s *S, now int64, from string) (next string), respond func(code wire.Code)) *Task[S] {
	from := ""
	return NewSteppedTask(0, func(s *S, now int64) bool {
		from = step(s, now, from)
		return from != ""
	}, respond)
}

// noResponse is the Respond of a task for which nobody waits.
func noResponse(wire.Code) {}

// beginSteps adds a stepped task of the shard's own state. It is called inside a round.
func (s *shard) beginSteps(t *job) {
	t.shard = s
	s.stepped.push(t)
}

func (s *shard) canStep() bool { return !s.stepped.Empty() && s.pending.bytes < stepBytes }

// runSteps runs the steps of one turn. It runs at least one, so that a busy shard makes progress.
func (s *shard) runSteps() {
	for n := 0; n < stepsPerTurn && s.canStep(); n++ {
		s.decideTask(s.stepped.Pop())
		if len(s.wake) > 0 {
			return
		}
	}
}

// SubmitEach lets the shards of several groups or transactional ids in an image decide. Each shard
// gets one stepped task, with a step for each of its ids. i is an index in ids. done is called when
// all shards have responded, with one error code for each id. Like Task.Respond, it must leave long
// work to another goroutine.
func (c *coordinator[S]) SubmitEach(im *meta.Image, ids []string, bytes int, decide func(s *S, now int64, i int), done func(codes []wire.Code)) {
	c.SubmitEachFrom(nil, im, ids, bytes, decide, done)
}

// SubmitEachFrom is SubmitEach for a request whose client may appear in events.
func (c *coordinator[S]) SubmitEachFrom(
	client *events.Client, im *meta.Image, ids []string, bytes int, decide func(s *S, now int64, i int), done func(codes []wire.Code),
) {
	codes := make([]wire.Code, len(ids))
	topic := im.TopicByName(c.topic)
	if topic == nil || len(ids) == 0 {
		for i := range codes {
			codes[i] = wire.NotCoordinator
		}
		done(codes)
		return
	}
	places := map[int32][]int{}
	for i, id := range ids {
		p := Partition(id, int32(len(topic.Partitions)))
		places[p] = append(places[p], i)
	}
	var left atomic.Int32
	left.Store(int32(len(places)))
	for p, places := range places {
		rest := places
		c.SubmitTo(p, NewSteppedTask(bytes/len(ids)*len(places), func(s *S, now int64) bool {
			decide(s, now, rest[0])
			rest = rest[1:]
			return len(rest) > 0
		}, func(code wire.Code) {
			for _, i := range places {
				codes[i] = code
			}
			if left.Add(-1) == 0 {
				done(codes)
			}
		}).From(client))
	}
}
