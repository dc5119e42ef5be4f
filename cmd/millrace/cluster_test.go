package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// partition returns a partition of topic t with the replicas 1, 2 and 3.
func partition(n, leader int32, isr ...int32) partitionState {
	return partitionState{partitionName: partitionName{"t", n}, leader: leader, replicas: []int32{1, 2, 3}, isr: isr}
}

func TestHealthNamesWhatIsWrong(t *testing.T) {
	caughtUp := func(ago int64) *int64 { return &ago }
	s := &clusterState{
		brokers:     []brokerState{{id: 1}, {id: 2}, {id: 3, fenced: true}},
		unreachable: []int32{2},
		quorum:      &quorumState{Leader: 1, Voters: []voterRow{{ID: 1}, {ID: 2, CaughtUp: caughtUp(200)}, {ID: 3, CaughtUp: caughtUp(60_000)}}},
		partitions:  []partitionState{partition(0, 1, 1, 2, 3), partition(1, 1, 1, 3), partition(2, -1), partition(3, 2, 2)},
		least:       map[string]int{"t": 2},
		disks:       []diskTrouble{{2, "/data", "is full: 1 B left of 1.0 GiB"}},
	}
	h := s.health()
	want := "1 broker cannot be reached (2), 1 broker fenced (3), 1 voter behind in the metadata quorum (3), /data of broker 2 is full: 1 B left of 1.0 GiB, " +
		"1 partition offline (t/2), 1 partition under min ISR (t/3), 2 partitions under-replicated (t/1, t/3)"
	if err := h.failure(); h.Healthy || explain(err).exit != exitUnhealthy || explain(err).message != want || !strings.Contains(explain(err).hint, "cluster partitions") {
		t.Errorf("%+v: %v, want %q", h, err, want)
	}
	s = &clusterState{quorumErr: errors.New("nobody leads"), partitions: s.partitions[:1]}
	if h := s.health(); h.Healthy || h.sentence() != "no controller answers (nobody leads)" {
		t.Errorf("%+v", h)
	}
	s.quorumErr = context.DeadlineExceeded
	if h := s.health(); h.sentence() != "no controller answers (the metadata quorum has no leader, or its leader cannot be reached)" || !strings.Contains(explain(h.failure()).hint, "a majority") {
		t.Errorf("%+v", h)
	}
	s.quorumErr = nil
	if h := s.health(); !h.Healthy || h.failure() != nil {
		t.Errorf("%+v", h)
	}
}

func TestReplicasGoRoundTheBrokers(t *testing.T) {
	var got []string
	for i := range 4 {
		got = append(got, fmt.Sprint(replicasFor([]int32{4, 5, 6}, 2, i)))
	}
	if diff := cmp.Diff([]string{"[4 5]", "[5 6]", "[6 4]", "[4 5]"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestMovesThatMakeNoSense(t *testing.T) {
	for _, c := range []struct {
		flags moveFlags
		args  []string
		want  string
	}{
		{moveFlags{}, []string{"t"}, "use one of --to, --leaders, --list and --cancel"},
		{moveFlags{to: []string{"1"}, leaders: true}, []string{"t"}, "use one of --to, --leaders, --list and --cancel"},
		{moveFlags{to: []string{"1"}}, nil, "TOPIC is missing: name the topics or partitions to move"},
		{moveFlags{to: []string{"1", "2"}, replicas: 3}, []string{"t"}, "-r 3: expected a number from 1 to the number of brokers in --to"},
		{moveFlags{leaders: true, replicas: 1}, nil, "-r 1: expected a number from 1 to the number of brokers in --to"},
		{moveFlags{to: []string{"1", "1"}}, []string{"t"}, "--to contains broker 1 twice"},
		{moveFlags{to: []string{"a"}}, []string{"t"}, "--to a: expected ids of brokers"},
		{moveFlags{to: []string{"1"}, wait: -1}, []string{"t"}, "--wait must not be less than 0"},
	} {
		if _, err := c.flags.check(c.args); err == nil || err.Error() != c.want {
			t.Errorf("%+v %v: %v, want %s", c.flags, c.args, err, c.want)
		}
	}
	to, err := (&moveFlags{to: []string{"3", "1"}, replicas: 2}).check([]string{"t"})
	if diff := cmp.Diff([]int32{3, 1}, to); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func TestElectionRefusals(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{kerr.PreferredLeaderNotAvailable, "PREFERRED_LEADER_NOT_AVAILABLE: the broker of the preferred replica is down, its disk is full, or the replica is not in sync"},
		{kerr.UnknownTopicOrPartition, "UNKNOWN_TOPIC_OR_PARTITION: gone"},
	} {
		if got := electionRefusal(kadm.ElectLeadersResult{Err: c.err, ErrMessage: "gone"}); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}
