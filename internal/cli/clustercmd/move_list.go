package clustercmd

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
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/client"
)

func (f *moveFlags) showMoves(ctx context.Context, cl *client.Cluster, topics client.Selection) error {
	list, err := survey.ListMoves(ctx, cl, topics)
	if err != nil {
		return err
	}
	if f.output == "json" {
		return cli.PrintJSON(os.Stdout, struct {
			Schema     string        `json:"schema"`
			Partitions []survey.Move `json:"partitions"`
		}{"millrace.cluster.move.list/v1", list})
	}
	if len(list) == 0 {
		cli.Tell("no partition is being moved")
		return nil
	}
	rows := [][]string{{"TOPIC", "PARTITION", "REPLICAS", "ADDING", "REMOVING", "ISR"}}
	for _, p := range list {
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), cli.JoinNumbers(p.Replicas), cli.NumbersOrDash(p.Adding), cli.NumbersOrDash(p.Removing), cli.NumbersOrDash(p.InSync)})
	}
	return cli.PrintTable(os.Stdout, rows)
}

func (f *moveFlags) cancelMoves(ctx context.Context, cl *client.Cluster, topics client.Selection) error {
	list, err := survey.ListMoves(ctx, cl, topics)
	if err != nil {
		return err
	}
	d := moveDocument{Schema: "millrace.cluster.move.cancel/v1", Partitions: []moveRow{}}
	request := kadm.AlterPartitionAssignmentsReq{}
	for _, m := range list {
		d.Partitions = append(d.Partitions, moveRow{PartitionName: m.PartitionName, From: m.Replicas, To: without(m.Replicas, m.Adding...)})
		request.CancelAssign(m.Topic, m.Partition)
	}
	if len(list) > 0 && !f.dryRun {
		responses, err := cl.AlterPartitionAssignments(ctx, request)
		if err != nil {
			return err
		}
		d.Applied = true
		for i := range d.Partitions {
			row := &d.Partitions[i]
			response := responses[row.Topic][row.Partition]
			// The reassignment may have ended meanwhile.
			if row.Done = response.Err == nil; !row.Done && !errors.Is(response.Err, kerr.NoReassignmentInProgress) {
				row.Error = client.KafkaError(response.Err, response.ErrMessage)
			}
		}
	}
	if len(list) == 0 && f.output != "json" {
		cli.Tell("no partition is being moved")
	}
	if !f.dryRun {
		// A user who may cancel moves need not be allowed to see or change a throttle.
		if err := removeIdleThrottle(ctx, cl); err != nil && cli.Explain(err).Exit != cli.ExitDenied {
			return err
		}
	}
	return d.finish(f.output, f.dryRun)
}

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

// electPreferred elects the preferred replica of each partition that has another leader.
func (f *moveFlags) electPreferred(ctx context.Context, cl *client.Cluster, topics client.Selection) error {
	all, err := status.ChosenPartitions(ctx, cl, topics)
	if err != nil {
		return err
	}
	d := leaderDocument{Schema: "millrace.cluster.move.leaders/v1", Applied: !f.dryRun, Partitions: []leaderRow{}}
	set := kadm.TopicsSet{}
	for i := range all {
		if p := &all[i]; len(p.Replicas) > 0 && p.Leader != p.Replicas[0] {
			d.Partitions = append(d.Partitions, leaderRow{PartitionName: p.PartitionName, From: p.Leader, To: p.Replicas[0]})
			set.Add(p.Topic, p.Partition)
		}
	}
	if len(d.Partitions) > 0 && !f.dryRun {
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
	return d.finish(f.output)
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
