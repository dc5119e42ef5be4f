package sharelink

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// patience is how long AskPatiently repeats calls. It covers an election.
const (
	patience   = 3 * time.Second
	firstPause = 10 * time.Millisecond
)

// AskPatiently is Ask for the group coordinator. For a few seconds it repeats the calls whose
// coordinator is not available, or does not know a new topic yet.
func (l *Link) AskPatiently(op share.Op, groupID string, calls []*Call, done func()) {
	over, pause := time.Now().Add(patience), firstPause
	calls = slices.Clone(calls)
	var ask func()
	ask = func() {
		l.Ask(op, groupID, calls, func() {
			calls = slices.DeleteFunc(calls, func(c *Call) bool {
				return !c.Retriable() && (c.Code != wire.UnknownTopicOrPartition || !l.exists(c.TopicPartition))
			})
			if len(calls) == 0 || time.Now().After(over) || l.o.Stopping() {
				done()
				return
			}
			pause = min(2*pause, patience/10)
			time.AfterFunc(pause, ask)
		})
	}
	ask()
}

func (l *Link) exists(p share.TopicPartition) bool {
	t := l.o.Image().TopicByID(p.Topic)
	return t != nil && t.Partition(p.Index) != nil
}

// Change asks the share coordinators for a change whose first records are durable, and reports the
// outcome to its group. then runs in the same decision, and may be nil. done gets None when the
// outcome is durable. The partitions of the change have their codes then.
func (l *Link) Change(c *group.ShareChange, then func(s *group.Shard, now int64), done func(wire.Code)) {
	op, calls := share.OpInitialize, make([]*Call, len(c.Partitions))
	if c.Delete {
		op = share.OpDelete
	}
	for i, p := range c.Partitions {
		calls[i] = &Call{TopicPartition: share.TopicPartition{Topic: p.Topic, Index: p.Partition}, Arg: share.State{StateEpoch: c.StateEpoch, Start: p.Start}}
	}
	l.AskPatiently(op, c.Group, calls, func() {
		var failed *Call
		for i, call := range calls {
			switch p := &c.Partitions[i]; {
			case call.Code == wire.None, c.Delete && !l.exists(call.TopicPartition): // a deleted topic has no states
			case call.Retriable(): // NOT_COORDINATOR would mean the group coordinator
				p.Code, failed = wire.CoordinatorNotAvailable, call
				c.AtLimit = c.AtLimit || call.Message == capacity.ShareStatesFull
			default:
				p.Code, failed = call.Code, call
			}
		}
		if failed != nil && l.exists(failed.TopicPartition) && !l.o.Stopping() {
			l.o.Log.Warn("the share coordinator has not changed the state of a share partition", "group", c.Group, "topicId", failed.Topic,
				"partition", failed.Index, "err", failed.Message)
		}
		outcome := wire.NotCoordinator
		t := &coord.Task[group.Shard]{}
		t.Decide = func(s *group.Shard, now int64) {
			if s.FinishShareChange(now, c) {
				outcome = wire.None
				if then != nil {
					then(s, now)
				}
			}
			t.Ready()
		}
		t.Respond = func(code wire.Code) {
			done(cmp.Or(code, outcome))
		}
		l.o.Groups.Submit(c.Group, t)
	})
}
