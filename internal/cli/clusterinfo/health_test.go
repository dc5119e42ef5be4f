package clusterinfo

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
)

func TestHealthSaysWhatItHasNotSeen(t *testing.T) {
	quorum := &client.QuorumState{Leader: 1, Voters: []client.Voter{{ID: 1}}}
	state := func(change func(*State)) *State {
		s := &State{Brokers: []client.BrokerState{{ID: 1}}, Quorum: quorum}
		change(s)
		return s
	}
	moving := func(inSync ...int32) []client.PartitionState {
		name := client.PartitionName{Topic: "t"}
		return []client.PartitionState{{PartitionName: name, Leader: 1, Replicas: []int32{3, 1, 2}, ISR: inSync, Move: &client.Move{PartitionName: name, Adding: []int32{3}, Removing: []int32{2}}}}
	}
	for want, s := range map[string]*State{
		"1 unknown: the log directories of broker 1 could not be read": state(func(s *State) { s.addLogDirs(client.BrokerDirs{Broker: 1, Err: context.DeadlineExceeded}) }),
		"6 unknown: this user may not describe the cluster": state(func(s *State) {
			s.addLogDirs(client.BrokerDirs{Broker: 1, Err: kerr.ClusterAuthorizationFailed})
		}),
		"3 1 broker cannot be reached (2); there may be more": state(func(s *State) { s.Unreachable, s.Gaps.Topics = []int32{2}, client.ErrClusterHidden }),
		"6 unknown: no voters": state(func(s *State) {
			s.Brokers, s.Gaps.Voters = append(s.Brokers, client.BrokerState{ID: 2}), client.Denial("no voters")
		}),
		"0 all partitions have a leader, and all replicas are in sync except the new ones of 1 move (t/0 is moving to broker 3)": state(func(s *State) { s.Partitions = moving(1, 2) }),
		"3 1 partition under-replicated (t/0)": state(func(s *State) { s.Partitions = moving(1, 3) }),
	} {
		h, exit := s.Health(), 0
		if err := h.Failure(); err != nil {
			exit = cli.Explain(err).Exit
		}
		if got := fmt.Sprint(exit, " ", h.Sentence()); !strings.HasPrefix(got, want) || h.Healthy != (exit == 0) {
			t.Errorf("%s (healthy: %v), want %s", got, h.Healthy, want)
		}
	}
}

// The controller fences a frozen broker while the command waits for it. The client then asks only
// the others.
func TestABrokerThatIsFencedMeanwhileIsAProblem(t *testing.T) {
	s := &State{Brokers: []client.BrokerState{{ID: 1}, {ID: 2}}}
	s.addVersions(kadm.BrokersApiVersions{1: {NodeID: 1, Err: context.DeadlineExceeded}})
	if h := s.Health(); h.Sentence() != "1 broker cannot be reached (1), 1 broker fenced (2)" {
		t.Error(h.Sentence())
	}
}
