package churn

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/events"
)

// stage sends the events of the group g, whose members all have the same client ID and host.
type stage struct {
	*Watch
	now     time.Duration
	members []string // the oldest first
	joins   int
	warned  bool // the group was reported after some event
}

func newStage(members int) *stage {
	s := &stage{now: time.Hour}
	s.Watch = New(func() int64 { return s.now.Milliseconds() })
	s.repeat(members, 0, s.join)
	return s
}

func (s *stage) send(e events.Event) {
	e.Group, e.GroupSize = "g", len(s.members)
	s.Observe(e)
	s.warned = s.warned || s.Rebalancing() != nil
}

func (s *stage) join() {
	s.joins++
	id := fmt.Sprint("member-", s.joins)
	s.members = append(s.members, id)
	s.send(events.Event{Kind: events.Joined, Member: id})
}

func (s *stage) oldestDeparts(kind events.Kind) {
	s.send(events.Event{Kind: kind, Member: s.members[0]})
	s.members = s.members[1:]
}

func (s *stage) newestDeparts(kind events.Kind, reason string) {
	last := len(s.members) - 1
	s.send(events.Event{Kind: kind, Member: s.members[last], Reason: reason})
	s.members = s.members[:last]
}

func (s *stage) rejoin() {
	s.send(events.Event{Kind: events.Rejoined, Member: s.members[0]})
	s.send(events.Event{Kind: events.Rebalanced})
}

func (s *stage) replace(instance int) {
	s.joins++
	s.send(events.Event{Kind: events.Replaced, Member: fmt.Sprint("member-", s.joins), Cause: fmt.Sprint("took over ", instance)})
}

func (s *stage) repeat(times int, pause time.Duration, steps ...func()) {
	for range times {
		for _, step := range steps {
			s.now += pause
			step()
		}
	}
}

func TestWhichGroupsKeepRebalancing(t *testing.T) {
	const size = 50
	leaves := func(s *stage) func() { return func() { s.oldestDeparts(events.Left) } }
	dies := func(s *stage) func() { return func() { s.oldestDeparts(events.SessionExpired) } }
	newest := func(s *stage, kind events.Kind, reason string) func() {
		return func() { s.newestDeparts(kind, reason) }
	}
	for name, test := range map[string]struct {
		members int
		play    func(*stage)
		warns   bool
	}{
		"three deployments":          {size, func(s *stage) { s.repeat(3*size, time.Second, leaves(s), s.join) }, false},
		"new members start first":    {size, func(s *stage) { s.repeat(3*size, time.Second, s.join, leaves(s)) }, false},
		"old members are killed":     {size, func(s *stage) { s.repeat(3*size, time.Second, s.join, dies(s)) }, false},
		"a cooperative deployment":   {size, func(s *stage) { s.repeat(size, time.Second, leaves(s), s.rejoin, s.join, s.rejoin, s.rejoin) }, false},
		"a deployment each hour":     {2, func(s *stage) { s.repeat(size, 15*time.Minute, leaves(s), s.join) }, false},
		"scaling out and in":         {1, func(s *stage) { s.repeat(size, time.Second, s.join); s.repeat(size, time.Second, leaves(s)) }, false},
		"a job each two minutes":     {0, func(s *stage) { s.repeat(size, time.Minute, s.join, leaves(s)) }, false},
		"probing of Kafka Streams":   {size, func(s *stage) { s.repeat(size, 10*time.Minute, func() { s.repeat(3, time.Second, s.rejoin) }) }, false},
		"static members are renewed": {size, func(s *stage) { s.repeat(3*size, time.Second, func() { s.replace(s.joins % size) }) }, false},
		"all members see a new topic": {size, func(s *stage) {
			s.repeat(size, 0, func() { s.send(events.Event{Kind: events.SubscriptionChanged}) })
		}, false},

		"one member crashes again":   {size, func(s *stage) { s.repeat(4, time.Minute, s.join, newest(s, events.SessionExpired, "")) }, true},
		"all members crash again":    {1000, func(s *stage) { s.repeat(4000, time.Millisecond, dies(s), s.join) }, true},
		"one member blocks the rest": {size, func(s *stage) { s.repeat(4, 3*time.Minute, s.join, newest(s, events.RebalanceTimedOut, "")) }, true},
		"the only member is slow": {0, func(s *stage) {
			s.repeat(4, 3*time.Minute, s.join, newest(s, events.Left, "consumer poll timeout has expired."))
		}, true},
		"it gives no reason":        {1, func(s *stage) { s.repeat(4, 10*time.Second, leaves(s), s.join) }, true},
		"two share one instance id": {size, func(s *stage) { s.repeat(5, time.Second, func() { s.replace(1) }) }, true},
		"a member keeps rejoining":  {size, func(s *stage) { s.repeat(8, time.Second, s.rejoin) }, true},
	} {
		s := newStage(test.members)
		test.play(s)
		if s.warned != test.warns {
			t.Errorf("%s: warned is %t", name, s.warned)
		}
	}
}

func TestTheWarningEndsAndTheGroupIsForgotten(t *testing.T) {
	s := newStage(3)
	s.repeat(4, 5*time.Second, s.join, func() { s.newestDeparts(events.SessionExpired, "") })
	s.now += time.Minute
	if got := s.Rebalancing(); len(got) != 1 || got[0].Times != 4 || got[0].Within != 90*time.Second || got[0].Last.Member != "member-7" {
		t.Errorf("a minute later: %+v", got)
	}
	s.now += 21 * time.Second
	if got := s.Rebalancing(); got != nil {
		t.Errorf("after two more periods: %+v", got)
	}
	s.join()
	s.now += roundsWindow + time.Minute
	s.Rebalancing()
	if len(s.groups) != 0 || s.Watch.members != 0 {
		t.Errorf("%d groups and %d members remain", len(s.groups), s.Watch.members)
	}
}

func TestAFloodOfGroupsIsBoundedAndHidesNoWarning(t *testing.T) {
	s := newStage(3)
	for i := range 2 * mostGroups {
		s.now += time.Millisecond
		for member := range 12 {
			s.Observe(events.Event{Kind: events.Joined, Object: events.Object{Group: fmt.Sprint(i)}, Member: fmt.Sprint(member)})
		}
		if i%1000 == 0 {
			s.repeat(1, 0, s.join, func() { s.newestDeparts(events.SessionExpired, "") })
		}
	}
	if len(s.groups) > mostGroups || s.Watch.members > mostMembers+mostGroups || len(s.Rebalancing()) != 1 {
		t.Errorf("%d groups, %d members, warnings %+v", len(s.groups), s.Watch.members, s.Rebalancing())
	}
}
