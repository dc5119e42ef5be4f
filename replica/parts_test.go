package replica

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestRequestsDuringAFlushShareTheNextOne(t *testing.T) {
	var s flushState
	if !s.request() {
		t.Fatal("the first request starts no flush")
	}
	s.begin(false)
	if first, second := s.request(), s.request(); first || second {
		t.Fatal("a second flush starts beside the first")
	}
	if !s.end(true) {
		t.Fatal("no flush follows for the later records")
	}
	s.begin(false)
	if s.end(true) {
		t.Fatal("a third flush follows without a request")
	}
}

func TestADiskIsBehindUntilNoFlushIsDue(t *testing.T) {
	var s flushState
	s.request()
	s.begin(false)
	s.noteAppend(1000)
	s.noteAppend(1000 + AheadFor - 1)
	if s.outrun {
		t.Fatal("the disk is behind before AheadFor")
	}
	s.noteAppend(1000 + AheadFor)
	s.request()
	for _, want := range []bool{true, false} {
		s.noteSuccess()
		s.end(true)
		if s.outrun != want {
			t.Fatalf("outrun is %t, want %t", s.outrun, want)
		}
		s.begin(false)
	}
}

// leaderOfThree returns the state of broker 1, whose followers 2 and 3 have subscribed.
func leaderOfThree(isr ...int32) *leading {
	l := &leading{}
	for _, id := range isr {
		l.isr = append(l.isr, meta.Member{ID: id})
	}
	for _, id := range []int32{2, 3} {
		l.followers = append(l.followers, follower{id: id, subscribed: true, sub: &subscription{}})
	}
	return l
}

func TestOnlyALaggingFollowerLeavesTheISR(t *testing.T) {
	const lagMax, end = 500, 10
	l, c := leaderOfThree(1, 2, 3), &config.TopicConfig{Durability: config.Fsync}
	l.follower(2).acknowledge(end, end, false)
	l.follower(3).acknowledge(end, end-1, false)
	l.tick(1000, end, c, lagMax, 0)
	if stay := l.tick(1000+lagMax, end, c, lagMax, 0); len(stay) != 3 {
		t.Errorf("at the limit of the lag the ISR is %v", stay)
	}
	if stay := l.tick(1001+lagMax, end, c, lagMax, 0); !slices.Equal(stay, l.isr[:2]) {
		t.Errorf("beyond the limit of the lag the ISR is %v", stay)
	}
}

func TestARefusedFollowerCountsWhileAnEarlierRequestCanSucceed(t *testing.T) {
	const askMax = 500
	l, c := leaderOfThree(1, 2), &config.TopicConfig{}
	l.change = &ISRChange{unsure: true, ISRChange: meta.ISRChange{ISR: []meta.Member{{ID: 1}, {ID: 2}, {ID: 3}}}}
	if !l.answered(wire.IneligibleReplica, true) {
		t.Fatal("the refusal has not ended the change")
	}
	for _, now := range []int64{1000, 1000 + askMax, 1001 + askMax} {
		l.tick(now, 0, c, 0, askMax)
		if got, want := l.inMaximalISR(3), now <= 1000+askMax; got != want {
			t.Errorf("at %d ms the follower counts: %t, want %t", now, got, want)
		}
	}
}
