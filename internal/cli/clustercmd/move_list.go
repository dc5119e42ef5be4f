package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/cli"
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
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), cli.JoinNumbers(p.Replicas),
			cli.NumbersOrDash(p.Adding), cli.NumbersOrDash(p.Removing), cli.NumbersOrDash(p.InSync)})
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
