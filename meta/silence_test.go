package meta

import (
	"fmt"
	"slices"
	"testing"
)

// silence is a cluster whose three brokers lead one partition each, and have sessions of a second.
type silence struct {
	*compared
	fences []string // the brokers of each decision
}

func newSilence(t *testing.T) *silence {
	s := &silence{compared: newCompared(t, NewestLevel, 2)}
	s.sessions = NewSessions(1000, 0)
	all := []int32{1, 2, 3}
	for _, id := range all[1:] {
		s.apply([]Record{PartitionRecord{comparedTopic, id - 1, Partition{Replicas: all, ISR: all, Leader: id}}}, nil)
	}
	s.hear(3000, all...)
	return s
}

// hear lets time pass in which the heartbeats of some brokers arrive.
func (s *silence) hear(ms int64, ids ...int32) {
	for end := s.now + ms; s.now < end; {
		s.now += 100
		for _, id := range ids {
			s.beat(id, LogEnd{})
		}
		expired, fenced := s.sessions.AllExpired(s.im, s.now), ""
		for _, b := range expired {
			fenced += fmt.Sprint(b.ID)
		}
		if fenced != "" {
			s.fences = append(s.fences, fenced)
			s.apply(FenceBrokers(s.im, expired, &s.rules), nil)
		}
	}
}

func (s *silence) expectLeaders(want string, fences ...string) {
	s.t.Helper()
	p := s.im.TopicByID(comparedTopic).Partitions
	if got := fmt.Sprint(p[0].Leader, p[1].Leader, p[2].Leader); got != want || !slices.Equal(s.fences, fences) {
		s.t.Fatalf("at %d ms the leaders are %s after the fences %v, want %s after %v", s.now, got, s.fences, want, fences)
	}
}

func TestASharedSilenceFencesNoBroker(t *testing.T) {
	for _, ms := range []int64{800, 1500, 6000} {
		s := newSilence(t)
		s.hear(100, 2, 3)
		s.hear(ms)
		s.hear(1000, 1) // the connections return one by one
		s.hear(1000, 1, 2)
		s.hear(100, 1, 2, 3)
		s.expectLeaders("1 2 3")
		s.hear(1000, 1, 2) // a single failure takes one session again
		s.expectLeaders("1 2 1", "3")
	}
}

func TestSilentBrokersAreFencedAndUnfencedTogether(t *testing.T) {
	s := newSilence(t)
	s.hear(100, 2, 3)
	s.hear(8800)
	s.expectLeaders("1 2 3")
	s.hear(100)
	s.expectLeaders("-1 -1 -1", "123")
	s.hear(1000, 3)
	s.hear(100, 1, 2, 3)
	s.expectLeaders("1 2 3", "123")
}

func TestAReturningBrokerWaitsOnlyBriefly(t *testing.T) {
	s := newSilence(t)
	s.hear(20_000)
	s.hear(returnWithin+100, 3)
	s.expectLeaders("3 3 3", "123")
}

func TestAnEndedProcessIsNoPartOfASharedSilence(t *testing.T) {
	s := newSilence(t)
	s.crash(1)
	s.hear(1000, 3)
	s.expectLeaders("3 3 3", "1", "2")

	s = newSilence(t)
	s.hear(2000)
	s.crash(1)
	s.hear(100)
	s.expectLeaders("2 2 3", "1")
}

func TestAJustFencedBrokerCountsTowardsASharedSilence(t *testing.T) {
	s := newSilence(t)
	s.hear(500, 1, 2)
	s.hear(8900, 1)
	s.expectLeaders("1 2 1", "3")
	s.hear(100, 1)
	s.expectLeaders("1 1 1", "3", "2")

	s = newSilence(t)
	s.hear(1000, 1, 2)
	s.hear(1000, 1) // a silence that begins after the fence is a separate failure
	s.expectLeaders("1 1 1", "3", "2")
}
