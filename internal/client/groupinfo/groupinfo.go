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
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
)

// The types of groups.
const (
	Classic  = "classic"  // a member assigns the partitions
	Consumer = "consumer" // the broker assigns the partitions (KIP-848)
	Share    = "share"    // the members take single records from the partitions (KIP-932)
	Streams  = "streams"  // the broker assigns the tasks of Kafka Streams (KIP-1071)
)

// Summary is a group as the list of all groups shows it.
type Summary struct {
	Name  string `json:"name"`
	State string `json:"state"`
	Type  string `json:"type"` // classic, consumer, share or streams
	// ProtocolType: consumer, connect, or another value from the members
	ProtocolType string `json:"protocol_type"`
	Coordinator  int32  `json:"coordinator"`
}

// StatesWithMembers are the states of groups of any type that have members.
var StatesWithMembers = []string{"PreparingRebalance", "CompletingRebalance", "Stable", "Assigning", "Reconciling", "NotReady"}

// List returns all groups, or those in some states, sorted by name. With a partial error it returns
// the groups of the brokers that responded.
func List(ctx context.Context, cl *client.Cluster, states ...string) ([]Summary, error) {
	return client.RetryUntilReady(ctx, cl, func(ctx context.Context) ([]Summary, error) {
		var groups []Summary
		var failed kadm.ShardErrors
		request := kmsg.NewPtrListGroupsRequest()
		request.StatesFilter = states
		shards := cl.Raw.RequestSharded(ctx, request)
		for _, shard := range shards {
			err := shard.Err
			if err == nil {
				response := shard.Resp.(*kmsg.ListGroupsResponse)
				err = kerr.ErrorForCode(response.ErrorCode)
				for _, g := range response.Groups {
					groups = append(groups,
						Summary{g.Group, cmp.Or(g.GroupState, "Unknown"), cmp.Or(strings.ToLower(g.GroupType), Classic), g.ProtocolType, shard.Meta.NodeID})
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

// askCoordinator sends a request that the client library does not route to the coordinator of a
// group. It also returns the id of the coordinator.
func askCoordinator(ctx context.Context, cl *client.Cluster, group string, request kmsg.Request) (kmsg.Response, int32, error) {
	found := cl.FindGroupCoordinators(ctx, group)[group]
	if found.Err != nil {
		return nil, -1, found.Err
	}
	response, err := cl.Raw.Broker(int(found.NodeID)).RetriableRequest(ctx, request)
	return response, found.NodeID, err
}

// TypeOf returns the type of a group, or "" if the group does not exist or its coordinator does not
// tell. It needs no other broker than the coordinator.
func TypeOf(ctx context.Context, cl *client.Cluster, group string) string {
	kind, _ := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (string, error) {
		response, _, err := askCoordinator(ctx, cl, group, kmsg.NewPtrListGroupsRequest())
		if err != nil {
			return "", err
		}
		list := response.(*kmsg.ListGroupsResponse)
		for _, g := range list.Groups {
			if g.Group == group {
				return cmp.Or(strings.ToLower(g.GroupType), Classic), nil
			}
		}
		return "", kerr.ErrorForCode(list.ErrorCode)
	})
	return kind
}

// Member is a member of a group with its assignment.
type Member struct {
	ID         string  `json:"id"`
	InstanceID *string `json:"instance_id,omitempty"`
	ClientID   string  `json:"client_id"`
	Host       string  `json:"host"`
	// Assignment: of a member of a streams group, the source partitions of its active tasks
	Assignment []client.TopicPartitions `json:"assignment"`
	Epoch      *int32                   `json:"epoch,omitempty"` // not in a classic group
	// Target: the assignment that the member will get, if it differs from the current one
	Target  *[]client.TopicPartitions `json:"target_assignment,omitempty"`
	Classic bool                      `json:"classic_protocol,omitempty"` // classic protocol in a consumer group
	Thread  *Thread                   `json:"streams,omitempty"`
}

// Description is a group with its members and offsets. The command group lag prints it without the
// members.
type Description struct {
	Summary
	// Error: the reason why members or offsets are missing
	Error    string `json:"error,omitempty"`
	Assignor string `json:"assignor"`
	// The epochs are missing for a classic group.
	GroupEpoch      *int32        `json:"group_epoch,omitempty"`
	AssignmentEpoch *int32        `json:"assignment_epoch,omitempty"`
	Subtopologies   []Subtopology `json:"subtopologies,omitempty"` // only for a streams group
	Members         []Member      `json:"members"`
	// Lag: sum over all partitions with a committed offset; null if there is none
	Lag        *int64         `json:"lag"`
	Progress                  // set by Timer.Add
	Partitions []PartitionLag `json:"partitions"`
	Err        error          `json:"-"`
}

// fail records the first error about a group.
func (d *Description) fail(err error) {
	if d.Err == nil {
		d.Err, d.Error = err, client.Classify(err).Message
	}
}

// Describe returns the named groups without their partitions. Without names it returns all groups,
// and sends no request for the empty ones.
// missing is the error of brokers that did not return their groups. An error about one group is in
// its description, unless it is the only group.
func Describe(ctx context.Context, cl *client.Cluster, names ...string) (groups []Description, missing, err error) {
	listed, missing := List(ctx, cl)
	if missing != nil && !client.IsPartial(missing) {
		return nil, nil, missing
	}
	if len(names) == 0 {
		NoteOffline(ctx, cl)
		groups = DescribeActive(ctx, cl, listed)
	} else {
		found, unknown, err := Find(ctx, cl, listed, missing, names, false)
		if err != nil {
			return nil, nil, err
		}
		if len(unknown) > 0 {
			return nil, nil, NoSuchGroup(unknown[0], listed)
		}
		groups = DescribeListed(ctx, cl, found)
	}
	if len(groups) == 1 && groups[0].Err != nil {
		return nil, nil, fmt.Errorf("group %q: %w", groups[0].Name, groups[0].Err)
	}
	return groups, missing, nil
}

// Find looks names up in the results of List. It fails if a group may exist although it is not
// listed. It stops at the first unknown name, unless all is set.
func Find(ctx context.Context, cl *client.Cluster, listed []Summary, missing error, names []string, all bool) (found []Summary, unknown []string, err error) {
	anyOffline := sync.OnceValue(func() bool { return offlineGroupPartitions(ctx, cl) > 0 })
	for _, name := range names {
		at, ok := slices.BinarySearchFunc(listed, name, func(g Summary, name string) int { return strings.Compare(g.Name, name) })
		switch {
		case ok:
			found = append(found, listed[at])
		case missing != nil:
			return nil, nil, missing // the group may be on that broker
		case hidesGroup(ctx, cl, name):
			return nil, nil, fmt.Errorf("group %q: %w", name, kerr.GroupAuthorizationFailed)
		case anyOffline() && lacksCoordinator(ctx, cl, name):
			return nil, nil, fmt.Errorf("group %q: %w", name, kerr.CoordinatorNotAvailable)
		case !all:
			return found, []string{name}, nil
		default:
			unknown = append(unknown, name)
		}
	}
	return found, unknown, nil
}

// DescribeListed describes groups from List, in their order. The error about a group is in its
// description.
func DescribeListed(ctx context.Context, cl *client.Cluster, listed []Summary) (groups []Description) {
	byType := map[string][]string{}
	for _, g := range listed {
		byType[g.Type] = append(byType[g.Type], g.Name)
	}
	described := make(map[string]Description, len(listed))
	var reasons error
	for _, kind := range slices.Sorted(maps.Keys(byType)) {
		describe := func(batch []string) error { return describerOf(kind)(ctx, cl, batch, described) }
		reasons = cmp.Or(reasons, cl.InBatches(ctx, byType[kind], describe))
	}
	groups = slices.Grow(groups, len(listed))
	for _, g := range listed {
		d, ok := described[g.Name]
		if !ok {
			d = Description{Summary: g, Members: []Member{}}
			d.fail(cmp.Or(reasons, errors.New("the response of the broker does not contain it")))
		}
		d.Type, d.Partitions = g.Type, []PartitionLag{}
		groups = append(groups, d)
	}
	return groups
}

// DescribeActive is DescribeListed without requests about empty groups, which would only confirm that
// they have no members. Those groups lack their assignor, epochs and subtopologies.
func DescribeActive(ctx context.Context, cl *client.Cluster, listed []Summary) []Description {
	isEmpty := func(g Summary) bool { return g.State == "Empty" }
	active := DescribeListed(ctx, cl, slices.DeleteFunc(slices.Clone(listed), isEmpty))
	groups := make([]Description, len(listed))
	for i, g := range listed {
		if isEmpty(g) {
			groups[i] = Description{Summary: g, Members: []Member{}, Partitions: []PartitionLag{}}
		} else {
			groups[i], active = active[0], active[1:]
		}
	}
	return groups
}

// hidesGroup reports whether the user may not describe a group, which is then missing in the list.
// Each broker checks the permission first. The search for the coordinator would create
// __consumer_offsets.
func hidesGroup(ctx context.Context, cl *client.Cluster, name string) bool {
	request := kmsg.NewPtrDescribeGroupsRequest()
	request.Groups = []string{name}
	for _, b := range cl.Raw.DiscoveredBrokers() {
		if response, err := request.RequestWith(ctx, b); err == nil {
			return len(response.Groups) == 1 && response.Groups[0].ErrorCode == kerr.GroupAuthorizationFailed.Code
		}
	}
	return false
}

// NoSuchGroup returns the error for a name that Find has not found.
func NoSuchGroup(name string, listed []Summary) error {
	return &client.Error{Kind: client.UnknownGroup, Code: "group_id_not_found", Message: fmt.Sprintf("group %q does not exist", name),
		Name: name, Existing: Names(listed)}
}

// Names returns the names of groups, in their order.
func Names(groups []Summary) []string {
	names := make([]string, len(groups))
	for i := range groups {
		names[i] = groups[i].Name
	}
	return names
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

// DisplayName returns the instance id, client id or member id, with the host.
func (m Member) DisplayName() string {
	name := m.ClientID
	if m.InstanceID != nil {
		name = *m.InstanceID
	}
	return fmt.Sprintf("%s at %s", text.Printable(cmp.Or(name, m.ID)), strings.TrimPrefix(m.Host, "/"))
}

// Positions returns the offsets at which a group continues. These are the start offsets of a share
// group, and the committed offsets of other groups.
func Positions(ctx context.Context, cl *client.Cluster, g Summary) (client.Partitions[int64], error) {
	if g.Type == Share {
		return StartOffsets(ctx, cl, g.Name)
	}
	return Committed(ctx, cl, g.Name)
}

// Committed returns the committed offsets of a group.
func Committed(ctx context.Context, cl *client.Cluster, group string) (client.Partitions[int64], error) {
	offsets, err := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (kadm.OffsetResponses, error) {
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
