package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// groupDescriber has the parts in which the APIs that describe consumer, share and streams groups
// differ. G is a group in the response.
type groupDescriber[G any] struct {
	kind          group.Kind
	fields        func(g *G) describedFields
	describe      func(s *group.Shard, id string, g *G)
	size          func(g *G) int  // approximate bytes in the response
	hidesTopic    func(g *G) bool // the group has a topic that the client may not describe
	hiddenMessage string
	encode        func(dst []byte, groups []G) []byte
}

// describedFields points to the fields that each described group has.
type describedFields struct {
	id         *string
	code       *wire.Code
	message    *wire.NullString
	operations *int32
}

const hiddenAssignment = "The group has described topic(s) that the client is not authorized to describe."

// describeGroups responds with the named groups, each once.
func describeGroups[G any, P interface {
	*G
	Default()
}](c *call, ids []string, withOperations bool, d groupDescriber[G]) {
	if len(ids) > maxGroupsNamed {
		c.fail(errTooManyGroups)
		return
	}
	ids = distinct(ids)
	groups := make([]G, len(ids))
	for i, id := range ids {
		P(&groups[i]).Default()
		f := d.fields(&groups[i])
		*f.id, *f.code = id, c.mayUseGroup(d.kind, meta.OpDescribe, id)
	}
	empty := slices.Clone(groups)
	var size atomic.Int64
	c.broker.groups.SubmitEach(c.node.image(), ids, len(c.body), func(s *group.Shard, _ int64, i int) {
		if g := &groups[i]; *d.fields(g).code == wire.None && size.Load() <= maxGroupResponse { // otherwise the request fails anyway
			d.describe(s, ids[i], g)
			size.Add(int64(d.size(g)))
		}
	}, onAdmin(c, func(codes []wire.Code) {
		if size.Load() > maxGroupResponse {
			c.fail(errResponseTooLarge)
			return
		}
		for i, id := range ids {
			g := &groups[i]
			switch f := d.fields(g); {
			case *d.fields(&empty[i]).code != wire.None: // the client was refused
			case codes[i] != wire.None:
				*g = empty[i]
				*f.code = codes[i]
			case *f.code != wire.None:
			case c.hasAuthorizer() && d.hidesTopic(g):
				*g = empty[i]
				*f.code, *f.message = wire.TopicAuthorizationFailed, wire.Str(d.hiddenMessage)
			case withOperations:
				*f.operations = c.operations(meta.ACLGroup, id)
			}
		}
		c.respond(func(dst []byte) []byte { return d.encode(slices.Grow(dst, int(size.Load())), groups) })
	}))
}

// mayUseGroup returns the code with which an admin request for a group is refused, or None.
func (c *call) mayUseGroup(kind group.Kind, op meta.ACLOperation, groupID string) wire.Code {
	switch offered := c.broker.protocols.checkOffered(c.node.image(), kind); {
	case offered.Code != wire.None:
		return offered.Code
	case !c.allowed(op, meta.ACLGroup, groupID):
		return wire.GroupAuthorizationFailed
	case groupID == "":
		return wire.InvalidGroupID
	}
	return wire.None
}
