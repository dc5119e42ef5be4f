package client

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
)

// Move is a partition on its way to other brokers.
type Move struct {
	PartitionName
	Adding   []int32 `json:"adding"`
	Removing []int32 `json:"removing"`
}

// Moves returns the moves in progress, as a broker or the client lists them.
func Moves(ctx context.Context, broker kmsg.Requestor) (map[PartitionName]Move, error) {
	response, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, broker)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	moves := map[PartitionName]Move{}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			name := PartitionName{t.Topic, p.Partition}
			moves[name] = Move{name, EmptyIfNil(p.AddingReplicas), EmptyIfNil(p.RemovingReplicas)}
		}
	}
	return moves, nil
}

// PartitionsWithMoves is like Partitions, and also sets Move. If the moves cannot be listed, their
// new replicas count as out of sync.
func (cl *Cluster) PartitionsWithMoves(ctx context.Context, topics ...string) ([]PartitionState, error) {
	// A move may begin or end between two requests. So a partition counts as under-replicated when
	// it has the same replicas before and after the list of the moves.
	const mostLists = 3
	suspects := map[PartitionName][]int32{}
	for lists := 0; ; lists++ {
		all, err := cl.Partitions(ctx, topics...)
		if err != nil || !slices.ContainsFunc(all, func(p PartitionState) bool { return p.UnderReplicated() }) {
			return all, err
		}
		one, cancel := context.WithTimeout(ctx, cl.Timeout)
		moves, err := Moves(one, cl.MetadataSource())
		cancel()
		if err != nil {
			return all, ctx.Err()
		}
		settled := true
		for i := range all {
			p := &all[i]
			if m, moving := moves[p.PartitionName]; moving {
				p.Move = &m
			}
			if p.UnderReplicated() && !slices.Equal(suspects[p.PartitionName], p.Replicas) {
				suspects[p.PartitionName], settled = p.Replicas, false
			}
		}
		if settled || lists+1 == mostLists {
			return all, nil
		}
	}
}

// FormatMoves counts moves, and names the first few.
func FormatMoves(moves []Move) string {
	const shown = 5
	var texts []string
	for _, m := range moves[:min(len(moves), shown)] {
		texts = append(texts, fmt.Sprintf("%s is moving to broker %s", m.PartitionName, text.NumbersOrDash(m.Adding)))
	}
	if len(moves) > shown {
		texts = append(texts, fmt.Sprintf("and %d more", len(moves)-shown))
	}
	return fmt.Sprintf("%s (%s)", text.Counted(len(moves), "move"), strings.Join(texts, "; "))
}
