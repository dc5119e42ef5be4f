package ops

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
)

// Reassignment is a move of a partition in progress.
type Reassignment struct {
	client.PartitionName
	Replicas []int32 `json:"replicas"`
	Adding   []int32 `json:"adding"`
	Removing []int32 `json:"removing"`
	InSync   []int32 `json:"isr"`
}

// ListReassignments returns the reassignments in progress.
func ListReassignments(ctx context.Context, cl *client.Cluster, topics client.Selection) ([]Reassignment, error) {
	// A request without topics returns all reassignments.
	request := kmsg.NewPtrListPartitionReassignmentsRequest()
	request.TimeoutMillis = int32(cl.Timeout.Milliseconds())
	response, err := request.RequestWith(ctx, cl.MetadataSource())
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return nil, err
	}
	list := []Reassignment{}
	var names []string
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if topics.Has(t.Topic, p.Partition) {
				list = append(list, Reassignment{client.PartitionName{Topic: t.Topic, Partition: p.Partition}, client.EmptyIfNil(p.Replicas),
					client.EmptyIfNil(p.AddingReplicas), client.EmptyIfNil(p.RemovingReplicas), []int32{}})
				names = append(names, t.Topic)
			}
		}
	}
	if len(list) == 0 {
		return list, nil
	}
	states, err := cl.Partitions(ctx, slices.Compact(slices.Sorted(slices.Values(names)))...)
	if err != nil {
		return nil, err
	}
	for i := range list {
		at, ok := slices.BinarySearchFunc(states, list[i].PartitionName, func(s client.PartitionState, n client.PartitionName) int { return s.Compare(n) })
		if ok {
			list[i].InSync = client.EmptyIfNil(states[at].ISR)
		}
	}
	slices.SortFunc(list, func(a, b Reassignment) int { return a.Compare(b.PartitionName) })
	return list, nil
}

// ChosenPartitions returns the partitions of arguments such as TOPIC:0,2-5, or all partitions
// without arguments. It returns an error if a topic or partition does not exist.
func ChosenPartitions(ctx context.Context, cl *client.Cluster, topics client.Selection) ([]client.PartitionState, error) {
	all, err := cl.PartitionsWithMoves(ctx, topics.Names()...)
	if err != nil {
		return nil, err
	}
	for _, name := range topics.Names() {
		count := 0
		for i := range all {
			if all[i].Topic == name {
				count++
			}
		}
		if count == 0 {
			return nil, cl.NoSuchTopic(ctx, name)
		}
		for _, p := range topics[name] {
			if int(p) >= count {
				return nil, client.NoSuchPartition(name, p, count)
			}
		}
	}
	return slices.DeleteFunc(all, func(p client.PartitionState) bool { return !topics.Has(p.Topic, p.Partition) }), nil
}
