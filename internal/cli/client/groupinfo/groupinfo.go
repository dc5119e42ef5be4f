// Package groupinfo queries a cluster for its groups, with their members, offsets and lag.
package groupinfo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/client"
)

// EveryGroup is the client.WordSource for the names of groups.
func EveryGroup(ctx context.Context, cl *client.Cluster, _ []string, _ string) []string {
	groups, err := List(ctx, cl)
	if err != nil {
		return nil
	}
	var names []string
	for _, g := range groups {
		names = append(names, g.Name)
	}
	return names
}

// Summary is a group as the list of all groups shows it.
type Summary struct {
	Name  string `json:"name"`
	State string `json:"state"`
	Type  string `json:"type"` // classic, consumer, share or streams
	// ProtocolType: consumer, connect, or another value from the members
	ProtocolType string `json:"protocol_type"`
	Coordinator  int32  `json:"coordinator"`
}

// List returns all groups sorted by name. With a partial error it returns the groups of the
// brokers that answered.
func List(ctx context.Context, cl *client.Cluster) ([]Summary, error) {
	return client.RetryUntilReady(ctx, cl, func() ([]Summary, error) {
		var groups []Summary
		var failed kadm.ShardErrors
		shards := cl.Raw.RequestSharded(ctx, kmsg.NewPtrListGroupsRequest())
		for _, shard := range shards {
			err := shard.Err
			if err == nil {
				response := shard.Resp.(*kmsg.ListGroupsResponse)
				err = kerr.ErrorForCode(response.ErrorCode)
				for _, g := range response.Groups {
					groups = append(groups, Summary{g.Group, cmp.Or(g.GroupState, "Unknown"), cmp.Or(strings.ToLower(g.GroupType), "classic"), g.ProtocolType, shard.Meta.NodeID})
				}
			}
			if err != nil {
				failed.Errs = append(failed.Errs, kadm.ShardError{Req: shard.Req, Err: err, Broker: shard.Meta})
			}
		}
		slices.SortFunc(groups, func(a, b Summary) int { return strings.Compare(a.Name, b.Name) })
		switch {
		case len(failed.Errs) == 0:
			return groups, nil
		case len(failed.Errs) == len(shards):
			return nil, failed.Errs[0].Err
		}
		failed.Name = "ListGroups"
		return groups, &failed
	})
}

// Member is a member of a group with its assignment.
type Member struct {
	ID         string                   `json:"id"`
	InstanceID *string                  `json:"instance_id,omitempty"`
	ClientID   string                   `json:"client_id"`
	Host       string                   `json:"host"`
	Assignment []client.TopicPartitions `json:"assignment"`
}

// Description is a group with its members and offsets. The command group lag prints it without the
// members.
type Description struct {
	Summary
	// Error: the reason why members or offsets are missing
	Error    string   `json:"error,omitempty"`
	Assignor string   `json:"assignor"`
	Members  []Member `json:"members"`
	// Lag: sum over all partitions with a committed offset; null if there is none
	Lag        *int64         `json:"lag"`
	Partitions []PartitionLag `json:"partitions"`
	Err        error          `json:"-"`
}

// fail records the first error about a group.
func (d *Description) fail(err error) {
	if d.Err == nil {
		d.Err, d.Error = err, cli.Explain(err).Message
	}
}

// Describe returns the named groups, or all groups with offsets, without their partitions.
// missing is the error of brokers that did not return their groups. An error about one group is in
// its description, unless it is the only group.
func Describe(ctx context.Context, cl *client.Cluster, names ...string) (groups []Description, missing, err error) {
	listed, missing := List(ctx, cl)
	if missing != nil && !client.IsPartial(missing) {
		return nil, nil, missing
	}
	known := map[string]Summary{}
	for _, g := range listed {
		known[g.Name] = g
	}
	if len(names) == 0 {
		NoteOffline(ctx, cl)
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
		case !ok && hidesGroup(ctx, cl, name):
			return nil, nil, fmt.Errorf("group %q: %w", name, kerr.GroupAuthorizationFailed)
		case !ok && lacksCoordinator(ctx, cl, name):
			return nil, nil, fmt.Errorf("group %q: %w", name, kerr.CoordinatorNotAvailable)
		case !ok:
			return nil, nil, noSuchGroup(name, slices.Collect(maps.Keys(known)))
		case !g.keepsOffsets():
			return nil, nil, cli.NewFailure(cli.ExitFailed, "wrong_group_type", fmt.Sprintf("%q is a %s group, which has no committed offsets for partitions", name, g.Type), "")
		case g.Type == "consumer":
			consumer = append(consumer, name)
		default:
			classic = append(classic, name)
		}
	}
	described := map[string]Description{}
	reasons := cmp.Or(describeClassic(ctx, cl, classic, described), describeConsumer(ctx, cl, consumer, described))
	for _, name := range names {
		d, ok := described[name]
		if !ok {
			d = Description{Summary: known[name], Members: []Member{}}
			d.fail(cmp.Or(reasons, errors.New("the response of the broker does not contain it")))
		}
		if d.Err != nil && len(names) == 1 {
			return nil, nil, fmt.Errorf("group %q: %w", name, d.Err)
		}
		d.Type, d.Partitions = known[name].Type, []PartitionLag{}
		groups = append(groups, d)
	}
	return groups, missing, nil
}

func (g Summary) keepsOffsets() bool { return g.Type != "share" && g.Type != "streams" }

// hidesGroup reports whether the user may not describe a group, which is then missing in the list.
// Each broker checks the permission first. The search for the coordinator would create
// __consumer_offsets.
func hidesGroup(ctx context.Context, cl *client.Cluster, name string) bool {
	request := kmsg.NewPtrDescribeGroupsRequest()
	request.Groups = []string{name}
	for _, b := range cl.Raw.DiscoveredBrokers() {
		if answer, err := request.RequestWith(ctx, b); err == nil {
			return len(answer.Groups) == 1 && answer.Groups[0].ErrorCode == kerr.GroupAuthorizationFailed.Code
		}
	}
	return false
}

func noSuchGroup(name string, groups []string) *cli.Failure {
	slices.Sort(groups)
	return cli.NewFailure(cli.ExitFailed, "group_id_not_found", fmt.Sprintf("group %q does not exist", name), cli.DidYouMean(name, groups, "millrace group list shows all groups"))
}

// describeClassic describes groups with the classic protocol, in which a member assigns the
// partitions.
func describeClassic(ctx context.Context, cl *client.Cluster, names []string, into map[string]Description) error {
	if len(names) == 0 {
		return nil // the client would describe every group
	}
	answer, err := client.RetryUntilReady(ctx, cl, func() (kadm.DescribedGroups, error) {
		answer, err := cl.DescribeGroups(ctx, names...)
		return answer, errors.Join(err, groupsError(answer, func(g kadm.DescribedGroup) (string, error) { return g.Group, g.Err }))
	})
	for _, g := range answer {
		d := Description{Summary: Summary{g.Group, g.State, "", g.ProtocolType, g.Coordinator.NodeID}, Assignor: g.Protocol, Members: []Member{}}
		for _, m := range g.Members {
			one := Member{ID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost, Assignment: []client.TopicPartitions{}}
			if a, ok := m.Assigned.AsConsumer(); ok {
				for _, t := range a.Topics {
					one.Assignment = append(one.Assignment, client.TopicPartitions{Topic: t.Topic, Partitions: t.Partitions})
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
func describeConsumer(ctx context.Context, cl *client.Cluster, names []string, into map[string]Description) error {
	if len(names) == 0 {
		return nil
	}
	answer, err := client.RetryUntilReady(ctx, cl, func() (kadm.DescribedConsumerGroups, error) {
		answer, err := cl.DescribeConsumerGroups(ctx, names...)
		return answer, errors.Join(err, groupsError(answer, func(g kadm.DescribedConsumerGroup) (string, error) { return g.Group, g.Err }))
	})
	for _, g := range answer {
		d := Description{Summary: Summary{g.Group, g.State, "", "consumer", g.Coordinator.NodeID}, Assignor: g.AssignorName, Members: []Member{}}
		for _, m := range g.Members {
			one := Member{ID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost, Assignment: []client.TopicPartitions{}}
			for topic, numbers := range m.Assignment {
				one.Assignment = append(one.Assignment, client.TopicPartitions{Topic: topic, Partitions: slices.Collect(maps.Keys(numbers))})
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

func (m Member) sorted() Member {
	slices.SortFunc(m.Assignment, func(a, b client.TopicPartitions) int { return strings.Compare(a.Topic, b.Topic) })
	for _, t := range m.Assignment {
		slices.Sort(t.Partitions)
	}
	return m
}

// DisplayName returns the instance id, client id or member id, with the host.
func (m Member) DisplayName() string {
	name := m.ClientID
	if m.InstanceID != nil {
		name = *m.InstanceID
	}
	return fmt.Sprintf("%s at %s", cli.Printable(cmp.Or(name, m.ID)), strings.TrimPrefix(m.Host, "/"))
}

// Committed returns the committed offsets of a group.
func Committed(ctx context.Context, cl *client.Cluster, group string) (client.Partitions[int64], error) {
	offsets, err := client.RetryUntilReady(ctx, cl, func() (kadm.OffsetResponses, error) {
		offsets, err := cl.FetchOffsets(ctx, group)
		return offsets, errors.Join(err, offsets.Error())
	})
	if err != nil {
		return nil, err
	}
	committed := client.Partitions[int64]{}
	offsets.Each(func(o kadm.OffsetResponse) {
		if o.At >= 0 {
			committed.Set(o.Topic, o.Partition, o.At)
		}
	})
	return committed, nil
}
