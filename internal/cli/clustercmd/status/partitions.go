package status

import (
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
)

type partitionDetail struct {
	client.PartitionName
	Leader       int32    `json:"leader"`
	LeaderEpoch  int32    `json:"leader_epoch"`
	Replicas     []int32  `json:"replicas"`
	ISR          []int32  `json:"isr"`
	ELR          []int32  `json:"elr"` // null if the brokers do not return it
	LastKnownELR []int32  `json:"last_known_elr"`
	State        []string `json:"state"`            // offline, under-min-isr, under-replicated
	Adding       []int32  `json:"adding,omitempty"` // the new replicas of a move
}

// NewPartitions returns the command cluster partitions.
func NewPartitions() *cobra.Command {
	c := &cobra.Command{
		Use:   "partitions [--offline] [--under-min-isr] [--under-replicated] [--leader ID] [-t TOPIC]...",
		Short: "List partitions with leader, replicas, ISR and ELR",
		Long: `ISR are the in-sync replicas. ELR are the eligible leader replicas: they are not in sync any more, but they have every
acknowledged record, so they can become leader. With several of the flags --offline, --under-min-isr and --under-replicated, a
partition is listed if one of them applies. With these flags the exit code is 6 if permissions may hide such a partition.`,
		Example: `  millrace cluster partitions --under-replicated
  millrace cluster partitions --leader 2 -t orders
  millrace cluster partitions --offline -o json | jq '.partitions[].topic'`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	wanted := map[string]*bool{
		"offline":          c.Flags().Bool("offline", false, "only partitions without a leader"),
		"under-min-isr":    c.Flags().Bool("under-min-isr", false, "only partitions with too few in-sync replicas for acks=all"),
		"under-replicated": c.Flags().Bool("under-replicated", false, "only partitions with a replica that is not in sync"),
	}
	leader := c.Flags().Int32("leader", -1, "only partitions that this broker leads")
	filter := connect.AddTopicFilter(c)
	cli.CompleteFlag(c, "leader", connect.Complete(connect.EveryBroker))
	c.RunE = func(c *cobra.Command, _ []string) error {
		topics, err := filter.Parse(c)
		if err != nil {
			return err
		}
		byLeader := c.Flags().Changed("leader")
		if byLeader && *leader < 0 {
			return cli.Usage(c, fmt.Errorf("--leader %d: expected the id of a broker", *leader))
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		// A list of the partitions with a problem is a verdict on the others.
		byState := *wanted["offline"] || *wanted["under-min-isr"] || *wanted["under-replicated"]
		var currency client.Currency
		if byState {
			cl, currency = cl.Current(c.Context())
		} else {
			cl = cl.Newest(c.Context())
		}
		all, err := ops.ChosenPartitions(c.Context(), cl, topics)
		if err != nil {
			return err
		}
		least, unread, err := cl.MinISR(c.Context(), all)
		if err != nil {
			return err
		}
		list := []partitionDetail{}
		for i := range all {
			d := detailOf(all[i], least)
			applies := slices.ContainsFunc(d.State, func(state string) bool { return *wanted[state] })
			if (applies || !byState) && (!byLeader || d.Leader == *leader) {
				list = append(list, d)
			}
		}
		if err := printPartitions(list, *output); err != nil {
			return err
		}
		gaps := []error{currency.Gap}
		if topics == nil && byState {
			gaps = append(gaps, cl.HiddenTopics(c.Context()))
		}
		if *wanted["under-min-isr"] {
			gaps = append(gaps, unread)
		} else if unread != nil {
			cli.Tell("note: the state under-min-isr may be missing: %s", cli.Explain(unread).Message)
		}
		return cli.NoVerdict("the list may be incomplete", gaps...)
	}
	return c
}

func detailOf(p client.PartitionState, least map[string]int) partitionDetail {
	d := partitionDetail{PartitionName: p.PartitionName, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: client.EmptyIfNil(p.Replicas),
		ISR: client.EmptyIfNil(p.ISR), ELR: p.ELR, LastKnownELR: p.LastKnownELR, State: []string{}}
	d.Adding = p.Adding()
	for _, state := range []struct {
		name string
		is   bool
	}{{"offline", p.Offline()}, {"under-min-isr", p.UnderMinISR(least[p.Topic])}, {"under-replicated", p.UnderReplicated()}} {
		if state.is {
			d.State = append(d.State, state.name)
		}
	}
	return d
}

func printPartitions(list []partitionDetail, output string) error {
	if output == "json" {
		return cli.PrintJSON(os.Stdout, struct {
			Schema     string            `json:"schema"`
			Partitions []partitionDetail `json:"partitions"`
		}{"millrace.cluster.partitions/v1", list})
	}
	rows := [][]string{{"TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "ELR", "STATE"}}
	for _, p := range list {
		state := ""
		if len(p.State) > 0 {
			state = p.State[0] // the states are in the order of severity
		} else if len(p.Adding) > 0 {
			state = "moving"
		}
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), client.LeaderText(p.Leader),
			cli.JoinNumbers(p.Replicas), cli.NumbersOrDash(p.ISR), cli.NumbersOrDash(p.ELR), state})
	}
	return cli.PrintTable(os.Stdout, rows)
}
