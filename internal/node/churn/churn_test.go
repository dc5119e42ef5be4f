package churn

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// stage sends the events of the group g, whose members all have the same client ID and host.
type stage struct {
	*Watch
	now     time.Duration
	members []string // the oldest first
	joins   int
	last    events.LastMember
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
	if e.GroupSize == 1 && (e.Kind == events.Left || e.Kind == events.SessionExpired) {
		e.LastMember = new(s.last)
	}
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

// Each group has one member at a time, which stays for 20 s and is away for a minute.
func TestAJobIsToldFromAStuckConsumer(t *testing.T) {
	im, err := meta.Empty().Apply([]meta.Record{meta.TopicRecord{Name: "t", ID: wire.UUID{1}},
		meta.PartitionRecord{TopicID: wire.UUID{1}, Partition: meta.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		topic      string // the topic of the committed offset; the member reads t
		moves, lag int64
		onlyMarker bool
		age        time.Duration // of the unread record; 0: an hour
		expires    bool
		silent     time.Duration
		isLong     bool // the member stays for longer than its poll interval
		isWide     bool // it subscribes to more topics than an event names
		warns      bool
	}{
		"records wait without a commit":  {isLong: true, warns: true},
		"a job starts at the end":        {},
		"a long job is at its end":       {topic: "t", isLong: true},
		"records wait":                   {topic: "t", lag: 9, warns: true},
		"a job commits":                  {topic: "t", lag: 9, moves: 1},
		"a job finds nothing":            {topic: "t"},
		"a record comes after each job":  {topic: "t", lag: 1, age: time.Second},
		"a job finds only a marker":      {topic: "t", lag: 1, onlyMarker: true},
		"a job has given up a topic":     {topic: "former", lag: 9},
		"a static job expires":           {topic: "t", lag: 9, moves: 1, expires: true, silent: 45 * time.Second},
		"a stuck static member expires":  {topic: "t", lag: 9, expires: true, silent: 45 * time.Second, warns: true},
		"a static member never commits":  {expires: true, silent: 45 * time.Second, warns: true},
		"its stuck topic is not named":   {isWide: true, expires: true, silent: 45 * time.Second, warns: true},
		"a member crashes after commits": {topic: "t", moves: 1, expires: true, warns: true},
	} {
		s := newStage(0)
		s.last = events.LastMember{Topics: []string{"t"}, PollInterval: 5 * time.Minute, SilentSession: test.silent}
		if test.isWide {
			s.last.Topics = slices.Repeat([]string{"other"}, events.MostMentions+1)
		}
		if test.isLong {
			s.last.PollInterval = 10 * time.Second
		}
		at := observe.Committed{Offset: 5, Lag: test.lag}
		sample := func() {
			g := observe.Group{Name: "g", Topics: []observe.GroupTopic{{Topic: test.topic, Partitions: []observe.Committed{at}}}}
			s.Sample([]observe.Group{g}, im, func(groups []observe.Group) {
				if p := groups[0].Topics[0].Partitions; len(p) > 0 && p[0].Lag > 0 && !test.onlyMarker {
					p[0].Age = cmp.Or(test.age, time.Hour)
				}
			})
		}
		for range 4 {
			s.join()
			sample()
			at.Offset += test.moves
			s.now += 20 * time.Second
			away := time.Minute
			if test.expires {
				s.now += 45 * time.Second
				away -= 45 * time.Second
				s.oldestDeparts(events.SessionExpired)
			} else {
				s.oldestDeparts(events.Left)
			}
			sample()
			s.now += away
		}
		if warns := s.Rebalancing() != nil; warns != test.warns || s.warned != test.warns {
			t.Errorf("%s: warns is %t, and %t after some event", name, warns, s.warned)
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
