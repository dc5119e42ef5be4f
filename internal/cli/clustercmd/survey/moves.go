package survey

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
)

// Move is a reassignment in progress.
type Move struct {
	client.PartitionName
	Replicas []int32 `json:"replicas"`
	Adding   []int32 `json:"adding"`
	Removing []int32 `json:"removing"`
	InSync   []int32 `json:"isr"`
}

// ListMoves returns the reassignments in progress.
func ListMoves(ctx context.Context, cl *client.Cluster, topics client.Selection) ([]Move, error) {
	// A request without topics returns all reassignments.
	request := kmsg.NewPtrListPartitionReassignmentsRequest()
	request.TimeoutMillis = int32(cl.Timeout.Milliseconds())
	response, err := request.RequestWith(ctx, cl.Raw)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return nil, err
	}
	list := []Move{}
	var names []string
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if topics.Has(t.Topic, p.Partition) {
				list = append(list, Move{client.PartitionName{Topic: t.Topic, Partition: p.Partition}, client.EmptyIfNil(p.Replicas),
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
	slices.SortFunc(list, func(a, b Move) int { return a.Compare(b.PartitionName) })
	return list, nil
}
