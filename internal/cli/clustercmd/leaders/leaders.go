// Package leaders elects the preferred leaders for the command cluster move --leaders.
package leaders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/status"
	"github.com/millrace/millrace/internal/client"
)

type (
	leaderRow struct {
		client.PartitionName
		From  int32  `json:"from"`
		To    int32  `json:"to"`
		Error string `json:"error,omitempty"`
	}
	leaderDocument struct {
		Schema  string `json:"schema"`
		Applied bool   `json:"applied"`
		// Partitions: partitions whose leader is not the preferred replica
		Partitions []leaderRow `json:"partitions"`

		hidden error // the gap if the list of all topics is incomplete
	}
)

// Elect elects the preferred replica of each partition that has another leader.
func Elect(ctx context.Context, cl *client.Cluster, topics client.Selection, dryRun bool, output string) error {
	all, err := status.ChosenPartitions(ctx, cl, topics)
	if err != nil {
		return err
	}
	d := leaderDocument{Schema: "millrace.cluster.move.leaders/v1", Applied: !dryRun, Partitions: []leaderRow{}}
	set := kadm.TopicsSet{}
	for i := range all {
		if p := &all[i]; len(p.Replicas) > 0 && p.Leader != p.Replicas[0] {
			d.Partitions = append(d.Partitions, leaderRow{PartitionName: p.PartitionName, From: p.Leader, To: p.Replicas[0]})
			set.Add(p.Topic, p.Partition)
		}
	}
	if len(d.Partitions) > 0 && !dryRun {
		results, err := cl.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
		if err != nil {
			return err
		}
		for i := range d.Partitions {
			row := &d.Partitions[i]
			if r := results[row.Topic][row.Partition]; r.Err != nil && !errors.Is(r.Err, kerr.ElectionNotNeeded) {
				row.Error = electionRefusal(r)
			}
		}
	}
	if topics == nil {
		d.hidden = cl.HiddenTopics(ctx)
	}
	return d.finish(output)
}

// electionRefusal returns the reason why a preferred replica was not elected.
func electionRefusal(r kadm.ElectLeadersResult) string {
	if errors.Is(r.Err, kerr.PreferredLeaderNotAvailable) {
		return "PREFERRED_LEADER_NOT_AVAILABLE: the broker of the preferred replica is down, its disk is full, or the replica is not in sync"
	}
	return client.KafkaError(r.Err, r.ErrMessage)
}

func (d *leaderDocument) finish(output string) error {
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, d); err != nil {
			return err
		}
	} else if len(d.Partitions) == 0 && d.hidden == nil {
		cli.Tell("all partitions have their preferred leader")
	}
	would := ""
	if !d.Applied {
		would = "would elect: "
	}
	var failed []string
	for _, row := range d.Partitions {
		if row.Error != "" {
			failed = append(failed, row.String()+": "+row.Error)
		} else if output != "json" {
			if _, err := fmt.Printf("%sleader of %s: %s -> %d\n", would, row.PartitionName, client.LeaderText(row.From), row.To); err != nil {
				return err
			}
		}
	}
	return cmp.Or(cli.AllFailures(failed), cli.NoVerdict("further partitions may lack their preferred leader", d.hidden))
}
