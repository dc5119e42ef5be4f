package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clusterinfo"
	"github.com/millrace/millrace/internal/client"
)

// partition returns a partition of topic t with the replicas 1, 2 and 3.
func partition(n, leader int32, isr ...int32) client.PartitionState {
	return client.PartitionState{PartitionName: client.PartitionName{Topic: "t", Partition: n}, Leader: leader, Replicas: []int32{1, 2, 3}, ISR: isr}
}

func TestHealthNamesWhatIsWrong(t *testing.T) {
	caughtUp := func(ago int64) *int64 { return &ago }
	s := &clusterinfo.State{
		Brokers:     []client.BrokerState{{ID: 1}, {ID: 2}, {ID: 3, Fenced: true}},
		Unreachable: []int32{2},
		Quorum:      &client.QuorumState{Leader: 1, Voters: []client.Voter{{ID: 1}, {ID: 2, CaughtUp: caughtUp(200)}, {ID: 3, CaughtUp: caughtUp(60_000)}}},
		Partitions:  []client.PartitionState{partition(0, 1, 1, 2, 3), partition(1, 1, 1, 3), partition(2, -1), partition(3, 2, 2)},
		MinISR:      map[string]int{"t": 2},
		Disks:       []clusterinfo.DiskTrouble{{Broker: 2, Path: "/data", What: "is full: 1 B left of 1.0 GiB"}},
	}
	h := s.Health()
	want := "1 broker cannot be reached (2), 1 broker fenced (3), 1 voter behind in the metadata quorum (3), /data of broker 2 is full: 1 B left of 1.0 GiB, " +
		"1 partition offline (t/2), 1 partition under min ISR (t/3), 2 partitions under-replicated (t/1, t/3)"
	if err := h.Failure(); h.Healthy || cli.Explain(err).Exit != cli.ExitUnhealthy || cli.Explain(err).Message != want || !strings.Contains(cli.Explain(err).Hint, "cluster partitions") {
		t.Errorf("%+v: %v, want %q", h, err, want)
	}
	s = &clusterinfo.State{QuorumErr: errors.New("nobody leads"), Partitions: s.Partitions[:1]}
	if h := s.Health(); h.Healthy || h.Sentence() != "no controller responds (nobody leads)" {
		t.Errorf("%+v", h)
	}
	s.QuorumErr = context.DeadlineExceeded
	if h := s.Health(); h.Sentence() != "no controller responds (the metadata quorum has no leader, or its leader cannot be reached)" || !strings.Contains(cli.Explain(h.Failure()).Hint, "a majority") {
		t.Errorf("%+v", h)
	}
	s.QuorumErr = nil
	if h := s.Health(); !h.Healthy || h.Failure() != nil {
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
