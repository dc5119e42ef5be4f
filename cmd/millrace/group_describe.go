package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func newGroupDescribe() *cobra.Command {
	c := &cobra.Command{
		Use:   "describe GROUP...",
		Short: "Show groups with their members, offsets and lag",
		Long:  lagHelp,
		Example: `  millrace group describe payment
  millrace group describe payment inventory
  millrace group describe payment -o json | jq '.groups[].members[].client_id'`,
		Args:              needs("GROUP..."),
		ValidArgsFunction: complete(everyGroup),
	}
	flags := addClientFlags(c, 15*time.Second)
	output := addOutput(c, "table", "json")
	c.RunE = func(c *cobra.Command, names []string) error {
		cl, err := flags.dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		groups, missing, err := cl.lags(c.Context(), names...)
		if err != nil {
			return err
		}
		if *output == "json" {
			err := printJSON(os.Stdout, struct {
				Schema string             `json:"schema"`
				Groups []groupDescription `json:"groups"`
			}{"millrace.group.describe/v1", groups})
			return cmp.Or(err, incomplete(groups, missing))
		}
		for i, g := range groups {
			if i > 0 {
				fmt.Println()
			}
			if err := g.print(); err != nil {
				return err
			}
		}
		return incomplete(groups, missing)
	}
	return c
}

func (d groupDescription) print() error {
	about := []string{d.State, d.Type}
	if d.Assignor != "" {
		about = append(about, "assignor "+printable(d.Assignor))
	}
	if d.ProtocolType != "" && d.ProtocolType != "consumer" {
		about = append(about, "protocol "+printable(d.ProtocolType))
	}
	about = append(about, fmt.Sprintf("coordinator %d", d.Coordinator), counted(len(d.Members), "member"), "lag "+orDash(d.Lag))
	if _, err := fmt.Printf("%s  %s\n", printable(d.Name), strings.Join(about, ", ")); err != nil {
		return err
	}
	if len(d.Members) > 0 {
		rows := [][]string{{"MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"}}
		for _, m := range d.Members {
			var assigned []string
			for _, t := range m.Assignment {
				assigned = append(assigned, t.Topic+":"+ranges(t.Partitions))
			}
			instance := "-"
			if m.InstanceID != nil {
				instance = *m.InstanceID
			}
			rows = append(rows, []string{m.ID, instance, cmp.Or(m.ClientID, "-"), strings.TrimPrefix(m.Host, "/"), cmp.Or(strings.Join(assigned, " "), "-")})
		}
		fmt.Println()
		if err := printTable(os.Stdout, rows); err != nil {
			return err
		}
	}
	if len(d.Partitions) == 0 {
		return nil
	}
	fmt.Println()
	return printTable(os.Stdout, lagRows(d.Partitions))
}

// The documents of a group. group lag prints it without the members.
type (
	topicPartitions struct {
		Topic      string  `json:"topic"`
		Partitions []int32 `json:"partitions"`
	}
	groupMember struct {
		ID         string            `json:"id"`
		InstanceID *string           `json:"instance_id,omitempty"`
		ClientID   string            `json:"client_id"`
		Host       string            `json:"host"`
		Assignment []topicPartitions `json:"assignment"`
	}
	groupDescription struct {
		groupRow
		// Error: the reason why members or offsets are missing
		Error    string        `json:"error,omitempty"`
		Assignor string        `json:"assignor"`
		Members  []groupMember `json:"members"`
		// Lag: sum over all partitions with a committed offset; null if there is none
		Lag        *int64         `json:"lag"`
		Partitions []partitionLag `json:"partitions"`
		err        error
	}
)

// fail records the first error about a group.
func (d *groupDescription) fail(err error) {
	if d.err == nil {
		d.err, d.Error = err, explain(err).message
	}
}

// incomplete returns an error that lists the missing results, or nil. It is called after the other
// results were printed. missing is the error of brokers that did not answer.
func incomplete(groups []groupDescription, missing error) error {
	var unknown []string
	for _, g := range groups {
		if g.err != nil {
			unknown = append(unknown, fmt.Sprintf("group %q: %s", g.Name, g.Error))
		}
	}
	if missing != nil {
		unknown = append(unknown, "groups of a broker that did not answer: "+explain(missing).message)
	}
	if len(unknown) == 0 {
		return nil
	}
	f := &failure{exitFailed, "incomplete", "the result is incomplete: " + strings.Join(unknown, "\n          "), "millrace cluster health shows the problems of brokers and partitions"}
	return f.deniedIfAll(unknown)
}

// describeGroups returns the named groups, or all groups with offsets, without their partitions.
// missing is the error of brokers that did not return their groups. An error about one group is in
// its description, unless it is the only group.
func (cl *cluster) describeGroups(ctx context.Context, names ...string) (groups []groupDescription, missing, err error) {
	listed, missing := cl.groups(ctx)
	if missing != nil && !partial(missing) {
		return nil, nil, missing
	}
	known := map[string]groupRow{}
	for _, g := range listed {
		known[g.Name] = g
	}
	if len(names) == 0 {
		cl.noteOfflineGroups(ctx)
		for _, g := range listed {
			if g.keepsOffsets() {
				names = append(names, g.Name)
			}
		}
	}
	var classic, consumer []string
	for _, name := range names {
		g, ok := known[name]
		switch {
		case !ok && missing != nil:
			return nil, nil, missing // the group may be on that broker
		case !ok && cl.hidesGroup(ctx, name):
			return nil, nil, fmt.Errorf("group %q: %w", name, kerr.GroupAuthorizationFailed)
		case !ok && cl.lacksCoordinator(ctx, name):
			return nil, nil, fmt.Errorf("group %q: %w", name, kerr.CoordinatorNotAvailable)
		case !ok:
			return nil, nil, noSuchGroup(name, slices.Collect(maps.Keys(known)))
		case !g.keepsOffsets():
			return nil, nil, &failure{exitFailed, "wrong_group_type", fmt.Sprintf("%q is a %s group, which has no committed offsets for partitions", name, g.Type), ""}
		case g.Type == "consumer":
			consumer = append(consumer, name)
		default:
			classic = append(classic, name)
		}
	}
	described := map[string]groupDescription{}
	reasons := cmp.Or(cl.describeClassic(ctx, classic, described), cl.describeConsumer(ctx, consumer, described))
	for _, name := range names {
		d, ok := described[name]
		if !ok {
			d = groupDescription{groupRow: known[name], Members: []groupMember{}}
			d.fail(cmp.Or(reasons, errors.New("the response of the broker does not contain it")))
		}
		if d.err != nil && len(names) == 1 {
			return nil, nil, fmt.Errorf("group %q: %w", name, d.err)
		}
		d.Type, d.Partitions = known[name].Type, []partitionLag{}
		groups = append(groups, d)
	}
	return groups, missing, nil
}

func (g groupRow) keepsOffsets() bool { return g.Type != "share" && g.Type != "streams" }

// hidesGroup reports whether the user may not describe a group, which is then missing in the list.
// Each broker checks the permission first. The search for the coordinator would create
// __consumer_offsets.
func (cl *cluster) hidesGroup(ctx context.Context, name string) bool {
	request := kmsg.NewPtrDescribeGroupsRequest()
	request.Groups = []string{name}
	for _, b := range cl.raw.DiscoveredBrokers() {
		if answer, err := request.RequestWith(ctx, b); err == nil {
			return len(answer.Groups) == 1 && answer.Groups[0].ErrorCode == kerr.GroupAuthorizationFailed.Code
		}
	}
	return false
}

func noSuchGroup(name string, groups []string) *failure {
	slices.Sort(groups)
	return &failure{exitFailed, "group_id_not_found", fmt.Sprintf("group %q does not exist", name), didYouMean(name, groups, "millrace group list shows all groups")}
}

// describeClassic describes groups with the classic protocol, in which a member assigns the
// partitions.
func (cl *cluster) describeClassic(ctx context.Context, names []string, into map[string]groupDescription) error {
	if len(names) == 0 {
		return nil // the client would describe every group
	}
	answer, err := retryUntilReady(ctx, cl, func() (kadm.DescribedGroups, error) {
		answer, err := cl.DescribeGroups(ctx, names...)
		return answer, errors.Join(err, groupsError(answer, func(g kadm.DescribedGroup) (string, error) { return g.Group, g.Err }))
	})
	for _, g := range answer {
		d := groupDescription{groupRow: groupRow{g.Group, g.State, "", g.ProtocolType, g.Coordinator.NodeID}, Assignor: g.Protocol, Members: []groupMember{}}
		for _, m := range g.Members {
			one := groupMember{ID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost, Assignment: []topicPartitions{}}
			if a, ok := m.Assigned.AsConsumer(); ok {
				for _, t := range a.Topics {
					one.Assignment = append(one.Assignment, topicPartitions{t.Topic, t.Partitions})
				}
			}
			d.Members = append(d.Members, one.sorted())
		}
		if g.Err != nil {
			d.fail(g.Err)
		}
		into[g.Group] = d
	}
	return err
}

// describeConsumer describes groups with the protocol of KIP-848, in which the broker assigns the
// partitions.
func (cl *cluster) describeConsumer(ctx context.Context, names []string, into map[string]groupDescription) error {
	if len(names) == 0 {
		return nil
	}
	answer, err := retryUntilReady(ctx, cl, func() (kadm.DescribedConsumerGroups, error) {
		answer, err := cl.DescribeConsumerGroups(ctx, names...)
		return answer, errors.Join(err, groupsError(answer, func(g kadm.DescribedConsumerGroup) (string, error) { return g.Group, g.Err }))
	})
	for _, g := range answer {
		d := groupDescription{groupRow: groupRow{g.Group, g.State, "", "consumer", g.Coordinator.NodeID}, Assignor: g.AssignorName, Members: []groupMember{}}
		for _, m := range g.Members {
			one := groupMember{ID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost, Assignment: []topicPartitions{}}
			for topic, numbers := range m.Assignment {
				one.Assignment = append(one.Assignment, topicPartitions{topic, slices.Collect(maps.Keys(numbers))})
			}
			d.Members = append(d.Members, one.sorted())
		}
		if g.Err != nil {
			d.fail(g.Err)
		}
		into[g.Group] = d
	}
	return err
}

// groupsError returns the first error of a group in a response, with the name of the group.
func groupsError[G any](groups map[string]G, of func(G) (string, error)) error {
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if name, err := of(groups[name]); err != nil {
			return fmt.Errorf("group %q: %w", name, err)
		}
	}
	return nil
}

func (m groupMember) sorted() groupMember {
	slices.SortFunc(m.Assignment, func(a, b topicPartitions) int { return strings.Compare(a.Topic, b.Topic) })
	for _, t := range m.Assignment {
		slices.Sort(t.Partitions)
	}
	return m
}

// displayName returns the instance id, client id or member id, with the host.
func (m groupMember) displayName() string {
	name := m.ClientID
	if m.InstanceID != nil {
		name = *m.InstanceID
	}
	return fmt.Sprintf("%s at %s", printable(cmp.Or(name, m.ID)), strings.TrimPrefix(m.Host, "/"))
}

// idle returns an error if the group has members. Their next commit would overwrite the new
// offsets.
func (d groupDescription) idle(what string) error {
	if len(d.Members) == 0 && (d.State == "Empty" || d.State == "Dead") {
		return nil
	}
	if len(d.Members) == 0 {
		return &failure{exitFailed, "non_empty_group", fmt.Sprintf("group %q is in state %s and cannot be %s now", d.Name, d.State, what), "stop its consumers and try again"}
	}
	var names []string
	for i, m := range d.Members {
		if i == 5 && len(d.Members) > 6 {
			names = append(names, fmt.Sprintf("and %d more", len(d.Members)-i))
			break
		}
		names = append(names, m.displayName())
	}
	return &failure{exitFailed, "non_empty_group",
		fmt.Sprintf("group %q has %s and cannot be %s: %s", d.Name, counted(len(d.Members), "member"), what, strings.Join(names, ", ")),
		"stop these members first; a killed member leaves the group after session.timeout.ms"}
}
