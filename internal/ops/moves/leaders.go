package moves

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
)

// Election has the partitions whose leader is not the preferred replica.
type Election struct {
	Applied    bool           `json:"applied"`
	Partitions []LeaderChange `json:"partitions"`
	Unknown    error          `json:"-"` // set if the list may be incomplete
}

// LeaderChange is one partition of an Election.
type LeaderChange struct {
	client.PartitionName
	From  int32  `json:"from"`
	To    int32  `json:"to"`
	Error string `json:"error,omitempty"`
}

// Elect elects the preferred replica of each partition that has another leader.
func Elect(ctx context.Context, cl *client.Cluster, topics client.Selection, dryRun bool) (*Election, error) {
	current, currency := cl.Current(ctx)
	all, err := ops.ChosenPartitions(ctx, current, topics)
	if err != nil {
		return nil, err
	}
	d := &Election{Applied: !dryRun, Partitions: []LeaderChange{}}
	set := kadm.TopicsSet{}
	for i := range all {
		if p := &all[i]; len(p.Replicas) > 0 && p.Leader != p.Replicas[0] {
			d.Partitions = append(d.Partitions, LeaderChange{PartitionName: p.PartitionName, From: p.Leader, To: p.Replicas[0]})
			set.Add(p.Topic, p.Partition)
		}
	}
	if len(d.Partitions) > 0 && !dryRun {
		results, err := cl.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
		if err != nil {
			return nil, err
		}
		for i := range d.Partitions {
			row := &d.Partitions[i]
			if r := results[row.Topic][row.Partition]; r.Err != nil && !errors.Is(r.Err, kerr.ElectionNotNeeded) {
				row.Error = electionRefusal(r)
			}
		}
	}
	var hidden error
	if topics == nil {
		hidden = current.HiddenTopics(ctx)
	}
	d.Unknown = problem.NoVerdict("further partitions may lack their preferred leader", currency.Gap, hidden)
	return d, nil
}

// electionRefusal returns the reason why a preferred replica was not elected.
func electionRefusal(r kadm.ElectLeadersResult) string {
	// Kafka's standard message names no cause, but that of a cancelled handover does.
	if errors.Is(r.Err, kerr.PreferredLeaderNotAvailable) && !strings.Contains(r.ErrMessage, "hand over") {
		return "PREFERRED_LEADER_NOT_AVAILABLE: the broker of the preferred replica is down or demoted, " +
			"a network path to it is broken, its disk is full, or the replica is not in sync"
	}
	return client.KafkaError(r.Err, r.ErrMessage)
}
