package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// chosenPartitions returns the partitions of arguments such as TOPIC:0,2-5, or all partitions
// without arguments. It returns an error if a topic or partition does not exist.
func (cl *cluster) chosenPartitions(ctx context.Context, topics chosen) ([]partitionState, error) {
	all, err := cl.partitions(ctx, topics.names()...)
	if err != nil {
		return nil, err
	}
	for _, name := range topics.names() {
		count := 0
		for i := range all {
			if all[i].Topic == name {
				count++
			}
		}
		if count == 0 {
			return nil, cl.noSuchTopic(ctx, name)
		}
		for _, p := range topics[name] {
			if int(p) >= count {
				return nil, noSuchPartition(name, p, count)
			}
		}
	}
	return slices.DeleteFunc(all, func(p partitionState) bool { return !topics.has(p.Topic, p.Partition) }), nil
}

type reassignmentRow struct {
	partitionName
	Replicas []int32 `json:"replicas"`
	Adding   []int32 `json:"adding"`
	Removing []int32 `json:"removing"`
	InSync   []int32 `json:"isr"`
}

// moves returns the reassignments in progress.
func (cl *cluster) moves(ctx context.Context, topics chosen) ([]reassignmentRow, error) {
	// A request without topics returns all reassignments.
	request := kmsg.NewPtrListPartitionReassignmentsRequest()
	request.TimeoutMillis = int32(cl.timeout.Milliseconds())
	response, err := request.RequestWith(ctx, cl.raw)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return nil, err
	}
	list := []reassignmentRow{}
	var names []string
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if topics.has(t.Topic, p.Partition) {
				list = append(list, reassignmentRow{partitionName{t.Topic, p.Partition}, listed(p.Replicas), listed(p.AddingReplicas), listed(p.RemovingReplicas), []int32{}})
				names = append(names, t.Topic)
			}
		}
	}
	if len(list) == 0 {
		return list, nil
	}
	states, err := cl.partitions(ctx, slices.Compact(slices.Sorted(slices.Values(names)))...)
	if err != nil {
		return nil, err
	}
	for i := range list {
		at, ok := slices.BinarySearchFunc(states, list[i].partitionName, func(s partitionState, n partitionName) int { return s.compare(n) })
		if ok {
			list[i].InSync = listed(states[at].isr)
		}
	}
	slices.SortFunc(list, func(a, b reassignmentRow) int { return a.compare(b.partitionName) })
	return list, nil
}

func (f *moveFlags) showMoves(ctx context.Context, cl *cluster, topics chosen) error {
	list, err := cl.moves(ctx, topics)
	if err != nil {
		return err
	}
	if f.output == "json" {
		return printJSON(os.Stdout, struct {
			Schema     string            `json:"schema"`
			Partitions []reassignmentRow `json:"partitions"`
		}{"millrace.cluster.move.list/v1", list})
	}
	if len(list) == 0 {
		tell("no partition is being moved")
		return nil
	}
	rows := [][]string{{"TOPIC", "PARTITION", "REPLICAS", "ADDING", "REMOVING", "ISR"}}
	for _, p := range list {
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), numbers(p.Replicas), idsOrDash(p.Adding), idsOrDash(p.Removing), idsOrDash(p.InSync)})
	}
	return printTable(os.Stdout, rows)
}

func (f *moveFlags) cancelMoves(ctx context.Context, cl *cluster, topics chosen) error {
	list, err := cl.moves(ctx, topics)
	if err != nil {
		return err
	}
	d := moveDocument{Schema: "millrace.cluster.move.cancel/v1", Partitions: []moveRow{}}
	request := kadm.AlterPartitionAssignmentsReq{}
	for _, m := range list {
		back := slices.DeleteFunc(slices.Clone(m.Replicas), func(id int32) bool { return slices.Contains(m.Adding, id) })
		d.Partitions = append(d.Partitions, moveRow{partitionName: m.partitionName, From: m.Replicas, To: back})
		request.CancelAssign(m.Topic, m.Partition)
	}
	if len(list) > 0 && !f.dryRun {
		answers, err := cl.AlterPartitionAssignments(ctx, request)
		if err != nil {
			return err
		}
		d.Applied = true
		for i := range d.Partitions {
			row := &d.Partitions[i]
			answer := answers[row.Topic][row.Partition]
			// The reassignment may have ended meanwhile.
			if row.Done = answer.Err == nil; !row.Done && !errors.Is(answer.Err, kerr.NoReassignmentInProgress) {
				row.Error = kafkaError(answer.Err, answer.ErrMessage)
			}
		}
	}
	if len(list) == 0 && f.output != "json" {
		tell("no partition is being moved")
	}
	return d.finish(f.output, f.dryRun)
}

type (
	leaderRow struct {
		partitionName
		From  int32  `json:"from"`
		To    int32  `json:"to"`
		Error string `json:"error,omitempty"`
	}
	leaderDocument struct {
		Schema  string `json:"schema"`
		Applied bool   `json:"applied"`
		// Partitions: partitions whose leader is not the preferred replica
		Partitions []leaderRow `json:"partitions"`
	}
)

// electPreferred elects the preferred replica of each partition that has another leader.
func (f *moveFlags) electPreferred(ctx context.Context, cl *cluster, topics chosen) error {
	all, err := cl.chosenPartitions(ctx, topics)
	if err != nil {
		return err
	}
	d := leaderDocument{Schema: "millrace.cluster.move.leaders/v1", Applied: !f.dryRun, Partitions: []leaderRow{}}
	set := kadm.TopicsSet{}
	for i := range all {
		if p := &all[i]; len(p.replicas) > 0 && p.leader != p.replicas[0] {
			d.Partitions = append(d.Partitions, leaderRow{partitionName: p.partitionName, From: p.leader, To: p.replicas[0]})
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
	return d.finish(f.output)
}

// electionRefusal returns the reason why a preferred replica was not elected.
func electionRefusal(r kadm.ElectLeadersResult) string {
	if errors.Is(r.Err, kerr.PreferredLeaderNotAvailable) {
		return "PREFERRED_LEADER_NOT_AVAILABLE: the broker of the preferred replica is down, its disk is full, or the replica is not in sync"
	}
	return kafkaError(r.Err, r.ErrMessage)
}

func (d *leaderDocument) finish(output string) error {
	if output == "json" {
		if err := printJSON(os.Stdout, d); err != nil {
			return err
		}
	} else if len(d.Partitions) == 0 {
		tell("all partitions have their preferred leader")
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
			if _, err := fmt.Printf("%sleader of %s: %s -> %d\n", would, row.partitionName, leaderText(row.From), row.To); err != nil {
				return err
			}
		}
	}
	return allFailures(failed)
}

// everyBroker completes the ids of brokers.
func everyBroker(ctx context.Context, cl *cluster, _ []string, _ string) []string {
	brokers, err := cl.ListBrokers(ctx)
	if err != nil {
		return nil
	}
	var ids []string
	for _, id := range brokers.NodeIDs() {
		ids = append(ids, fmt.Sprint(id))
	}
	return ids
}
