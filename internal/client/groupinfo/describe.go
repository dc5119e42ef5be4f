package groupinfo

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/client"
)

// describer describes one or more groups of one type. It returns the first error.
type describer func(ctx context.Context, cl *client.Cluster, names []string, into map[string]Description) error

func describerOf(kind string) describer {
	switch kind {
	case Consumer:
		return describeConsumer
	case Share:
		return describeShare
	case Streams:
		return describeStreams
	}
	return describeClassic
}

// describeClassic describes groups with the classic protocol, in which a member assigns the
// partitions.
func describeClassic(ctx context.Context, cl *client.Cluster, names []string, into map[string]Description) error {
	response, err := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (kadm.DescribedGroups, error) {
		response, err := cl.DescribeGroups(ctx, names...)
		return response, errors.Join(err, groupsError(response, func(g kadm.DescribedGroup) (string, error) { return g.Group, g.Err }))
	})
	for _, g := range response {
		d := Description{Summary: Summary{g.Group, g.State, "", g.ProtocolType, g.Coordinator.NodeID}, Assignor: g.Protocol, Members: []Member{}}
		for _, m := range g.Members {
			one := Member{ID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost}
			assigned := kadm.TopicsSet{}
			if a, ok := m.Assigned.AsConsumer(); ok {
				for _, t := range a.Topics {
					assigned.Add(t.Topic, t.Partitions...)
				}
			}
			one.Assignment = sorted(assigned)
			d.Members = append(d.Members, one)
		}
		if g.Err != nil {
			d.fail(g.Err)
		}
		into[g.Group] = d
	}
	return err
}

// describeConsumer describes groups with the protocol of KIP-848, in which the broker assigns the
// partitions.
func describeConsumer(ctx context.Context, cl *client.Cluster, names []string, into map[string]Description) error {
	response, err := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (kadm.DescribedConsumerGroups, error) {
		response, err := cl.DescribeConsumerGroups(ctx, names...)
		return response, errors.Join(err, groupsError(response, func(g kadm.DescribedConsumerGroup) (string, error) { return g.Group, g.Err }))
	})
	for _, g := range response {
		d := Description{Summary: Summary{g.Group, g.State, "", "consumer", g.Coordinator.NodeID}, Assignor: g.AssignorName, Members: []Member{},
			GroupEpoch: &g.Epoch, AssignmentEpoch: &g.AssignmentEpoch}
		for _, m := range g.Members {
			one := Member{ID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost, Epoch: &m.MemberEpoch, Classic: m.MemberType == 0}
			one.assign(m.Assignment, m.TargetAssignment)
			d.Members = append(d.Members, one)
		}
		if g.Err != nil {
			d.fail(g.Err)
		}
		into[g.Group] = d
	}
	return err
}

// assign sets the assignment of a member, and its target if that differs.
func (m *Member) assign(current, target kadm.TopicsSet) {
	m.Assignment = sorted(current)
	if target := sorted(target); !reflect.DeepEqual(target, m.Assignment) {
		m.Target = &target
	}
}

// sorted returns the partitions of a set in order. The result is not nil.
func sorted(set kadm.TopicsSet) []client.TopicPartitions {
	return slices.DeleteFunc(client.PartitionsByTopic(set), func(t client.TopicPartitions) bool { return len(t.Partitions) == 0 })
}
