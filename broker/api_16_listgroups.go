package broker

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// ListGroups, versions 0-5: the groups that this broker coordinates. Version 4 filters them by
// state, version 5 also by type.
//
//   - The client gets the groups that it may describe. Who may describe the cluster gets all.
//   - All shards with groups are asked. After a start, LoadAll has to find them first. If a
//     shard is loading, the response is COORDINATOR_LOAD_IN_PROGRESS, as in Kafka.

func (n *Node) handleListGroups(c *call, req *wire.ListGroupsRequest) {
	if n.broker.groups.FoundAll() {
		n.listGroups(c, req)
		return
	}
	c.resume(adminIO, func() {
		n.broker.groups.LoadAll(n.disks.Data)
		n.listGroups(c, req)
	})
}

func (n *Node) listGroups(c *call, req *wire.ListGroupsRequest) {
	partitions := n.broker.groups.Running()
	slices.Sort(partitions)
	if len(partitions) == 0 {
		respondListGroups(c, nil, nil)
		return
	}
	// Created once, because it may have very many names.
	filter := group.NewFilter(req.StatesFilter, req.TypesFilter)
	lists, codes := make([][]group.Listing, len(partitions)), make([]wire.Code, len(partitions))
	var left atomic.Int32
	left.Store(int32(len(partitions)))
	for i, p := range partitions {
		step := func(s *group.Shard, _ int64, from string) string { return s.ListFrom(filter, from, &lists[i]) }
		n.broker.groups.SubmitTo(p, coord.NewWalk(step, func(code wire.Code) {
			codes[i] = code
			if left.Add(-1) == 0 {
				c.resume(adminLarge, func() { respondListGroups(c, lists, codes) })
			}
		}))
	}
}

func respondListGroups(c *call, lists [][]group.Listing, codes []wire.Code) {
	resp := new(wire.ListGroupsResponse)
	resp.Default()
	count, size := 0, 0
	for _, list := range lists {
		count += len(list)
	}
	resp.Groups = make([]wire.ListGroupsResponseGroup, 0, count)
	all := c.allowedSilently(meta.OpDescribe, meta.ACLCluster, meta.ClusterName)
	for i := range lists {
		switch codes[i] {
		case wire.None:
		case wire.NotCoordinator: // another broker lists these groups
			continue
		default:
			resp.ErrorCode = codes[i]
		}
		for _, l := range lists[i] {
			if !all && !c.allowedSilently(meta.OpDescribe, meta.ACLGroup, l.Group) {
				continue
			}
			g := resp.AddGroup()
			g.GroupID = l.Group
			g.ProtocolType = l.ProtocolType
			g.GroupState = l.State.String()
			g.GroupType = l.Kind.String()
			size += 8 + len(g.GroupID) + len(g.ProtocolType) + len(g.GroupState) + len(g.GroupType)
		}
	}
	if resp.ErrorCode != wire.None {
		resp.Groups = nil
	}
	slices.SortFunc(resp.Groups, func(a, b wire.ListGroupsResponseGroup) int { return strings.Compare(a.GroupID, b.GroupID) })
	c.respondLong(resp, size)
}
