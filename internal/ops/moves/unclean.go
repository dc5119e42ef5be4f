package moves

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
)

// UncleanElection has the partitions without a leader.
type UncleanElection struct {
	Applied    bool               `json:"applied"`
	Partitions []OfflinePartition `json:"partitions"`
	Unknown    error              `json:"-"` // set if the list may be incomplete
}

// OfflinePartition is one partition of an UncleanElection.
type OfflinePartition struct {
	client.PartitionName
	Replicas []int32 `json:"replicas"`
	ELR      []int32 `json:"elr"`
	// ShortLogs has the running brokers that know that they have lost records of the partition.
	ShortLogs []int32 `json:"short_logs"`
	Error     string  `json:"error,omitempty"`
}

// PlanUncleanElection finds the chosen partitions that have no leader.
func PlanUncleanElection(ctx context.Context, cl *client.Cluster, topics client.Selection) (*UncleanElection, error) {
	current, currency := cl.Current(ctx)
	all, err := ops.ChosenPartitions(ctx, current, topics)
	if err != nil {
		return nil, err
	}
	e := &UncleanElection{Partitions: []OfflinePartition{}}
	for i := range all {
		if p := &all[i]; p.Offline() {
			e.Partitions = append(e.Partitions, OfflinePartition{PartitionName: p.PartitionName, Replicas: p.Replicas, ELR: client.EmptyIfNil(p.ELR)})
		}
	}
	if len(e.Partitions) > 0 {
		short := ops.ShortLogs(ctx, cl)
		for i := range e.Partitions {
			e.Partitions[i].ShortLogs = client.EmptyIfNil(short[e.Partitions[i].PartitionName])
		}
	}
	var hidden error
	if topics == nil {
		hidden = current.HiddenTopics(ctx)
	}
	e.Unknown = problem.NoVerdict("further partitions may be offline", currency.Gap, hidden)
	return e, nil
}

// Apply asks the controller for the elections. It changes no setting, so a later outage waits again.
func (e *UncleanElection) Apply(ctx context.Context, cl *client.Cluster) error {
	set := kadm.TopicsSet{}
	for _, p := range e.Partitions {
		set.Add(p.Topic, p.Partition)
	}
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout) // the client retries while there is no controller
	defer cancel()
	results, err := cl.ElectLeaders(ctx, kadm.ElectLiveReplica, set)
	if err != nil {
		return err
	}
	for i := range e.Partitions {
		p := &e.Partitions[i]
		switch r, found := results[p.Topic][p.Partition]; {
		case !found:
			p.Error = "the controller has returned no result"
		case errors.Is(r.Err, kerr.EligibleLeadersNotAvailable):
			p.Error = "ELIGIBLE_LEADERS_NOT_AVAILABLE: none of its replicas runs on a working disk, so start one of their brokers"
		case r.Err != nil && !errors.Is(r.Err, kerr.ElectionNotNeeded):
			p.Error = client.KafkaError(r.Err, r.ErrMessage)
		}
		e.Applied = e.Applied || p.Error == ""
	}
	return nil
}
