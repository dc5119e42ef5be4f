package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/effort"
)

func TestEachNameHasARepresentative(t *testing.T) {
	r := rand.New(rand.NewPCG(effort.Seed(t), 1))
	name := func() string {
		text := make([]byte, 1+r.IntN(3))
		for i := range text {
			text[i] = "_-.an"[r.IntN(5)]
		}
		return string(text)
	}
	for range 300 {
		acls := make([]kmsg.DescribeACLsResponseResource, r.IntN(8))
		for i := range acls {
			acls[i].ResourceName = name()
			acls[i].ResourcePatternType = []kmsg.ACLResourcePatternType{kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed}[r.IntN(2)]
		}
		covering := func(name string) (indexes []int) {
			for i, a := range acls {
				if a.ResourceName == name || a.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed && strings.HasPrefix(name, a.ResourceName) {
					indexes = append(indexes, i)
				}
			}
			return indexes
		}
		all := representatives(acls)
		for range 50 {
			if one := name(); !slices.ContainsFunc(all, func(other string) bool { return slices.Equal(covering(one), covering(other)) }) {
				t.Fatalf("none of %q stands for %q under %+v", all, one, acls)
			}
		}
	}
}

func TestHealthSaysWhatItHasNotSeen(t *testing.T) {
	quorum := &QuorumState{Leader: 1, Voters: []Voter{{ID: 1}}}
	state := func(change func(*ClusterState)) *ClusterState {
		s := &ClusterState{Brokers: []BrokerState{{ID: 1}}, Quorum: quorum}
		change(s)
		return s
	}
	moving := func(inSync ...int32) []PartitionState {
		name := PartitionName{"t", 0}
		return []PartitionState{{PartitionName: name, Leader: 1, Replicas: []int32{3, 1, 2}, ISR: inSync, Move: &Move{name, []int32{3}, []int32{2}}}}
	}
	for want, s := range map[string]*ClusterState{
		"1 unknown: the log directories of broker 1 could not be read": state(func(s *ClusterState) { s.addLogDirs(brokerDirs{broker: 1, err: context.DeadlineExceeded}) }),
		"6 unknown: this user may not describe the cluster":            state(func(s *ClusterState) { s.addLogDirs(brokerDirs{broker: 1, err: kerr.ClusterAuthorizationFailed}) }),
		"3 1 broker cannot be reached (2); there may be more":          state(func(s *ClusterState) { s.Unreachable, s.Gaps.Topics = []int32{2}, errClusterHidden }),
		"6 unknown: no voters": state(func(s *ClusterState) {
			s.Brokers, s.Gaps.Voters = append(s.Brokers, BrokerState{ID: 2}), denial("no voters")
		}),
		"0 all partitions have a leader, and all replicas are in sync except the new ones of 1 move (t/0 is moving to broker 3)": state(func(s *ClusterState) { s.Partitions = moving(1, 2) }),
		"3 1 partition under-replicated (t/0)": state(func(s *ClusterState) { s.Partitions = moving(1, 3) }),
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
