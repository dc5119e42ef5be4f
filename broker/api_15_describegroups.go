package broker

import (
	"fmt"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DescribeGroups, versions 0-6: classic groups with their members.
//
//   - From version 6 on, an unknown group or one of another kind gets GROUP_ID_NOT_FOUND with a
//     message. Earlier versions show it as a dead group without an error.
//   - A group that the request names twice has one entry in the response, because that may be
//     long.

func (n *Node) handleDescribeGroups(c *call, req *wire.DescribeGroupsRequest) {
	version := c.header.Version
	if len(req.Groups) > maxGroupsNamed {
		c.fail(errTooManyGroups)
		return
	}
	ids := distinct(req.Groups)
	got := make([]*group.Description, len(ids))
	exists := make([]bool, len(ids))
	n.broker.groups.SubmitEach(n.image(), ids, len(c.body), func(s *group.Shard, _ int64, i int) {
		got[i] = s.Describe(ids[i])
		_, exists[i] = s.Lookup(ids[i])
	}, onAdmin(c, func(codes []wire.Code) {
		resp := new(wire.DescribeGroupsResponse)
		resp.Default()
		resp.Groups = make([]wire.DescribeGroupsResponseGroup, 0, len(ids))
		size := 0
		for i, id := range ids {
			g := resp.AddGroup()
			g.GroupID = id
			if !c.allowed(meta.OpDescribe, meta.ACLGroup, id) {
				codes[i] = wire.GroupAuthorizationFailed
			}
			g.ErrorCode = codes[i]
			if codes[i] != wire.None {
				continue
			}
			if size += describeGroup(g, got[i], version); size > maxGroupResponse {
				c.fail(errResponseTooLarge)
				return
			}
			if g.ErrorCode != wire.None && exists[i] {
				g.ErrorMessage = wire.Str(fmt.Sprintf("Group %s is not a classic group.", id))
			}
			if req.IncludeAuthorizedOperations && g.ErrorCode == wire.None {
				g.AuthorizedOperations = c.operations(meta.ACLGroup, id)
			}
		}
		c.respondLong(resp, size)
	}))
}

// describeGroup adds a group to the response and returns its approximate size in bytes.
func describeGroup(g *wire.DescribeGroupsResponseGroup, d *group.Description, version int16) (size int) {
	g.GroupState = d.State.String()
	g.ProtocolType = d.ProtocolType
	g.ProtocolData = d.Protocol
	if d.Code != wire.None && version >= 6 {
		g.ErrorCode, g.ErrorMessage = d.Code, wire.Str(groupNotFound(d.Group))
	}
	for i := range d.Members {
		m, gm := &d.Members[i], g.AddMember()
		gm.MemberID = m.Member
		gm.GroupInstanceID = m.Instance
		gm.ClientID = m.ClientID
		gm.ClientHost = m.ClientHost
		gm.MemberMetadata, gm.MemberAssignment = emptyNotNull(m.Metadata), emptyNotNull(m.Assignment)
		size += len(m.Member) + len(m.ClientID) + len(m.ClientHost) + len(m.Metadata) + len(m.Assignment) + 32
	}
	return size + len(d.Group) + 32
}

// groupNotFound returns Kafka's message for an unknown group.
func groupNotFound(groupID string) string { return fmt.Sprintf("Group %s not found.", groupID) }

func emptyNotNull(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}
