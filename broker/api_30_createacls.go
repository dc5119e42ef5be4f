package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// CreateAcls, versions 1-3.
//
//   - meta.CreateACLs decides on each ACL by itself, with the codes and messages of Kafka. An ACL
//     that exists is no error.
//   - The response is sent when the ACLs are durable and in force on this broker.

func (h *controllerHalf) handleCreateACLs(c *call, req *wire.CreateAclsRequest) {
	respond := func(results []meta.ACLResult, err error) {
		resp := new(wire.CreateAclsResponse)
		resp.Default()
		for i := range req.Creations {
			r := resp.AddResult()
			r.ErrorMessage = wire.Str("") // as in Kafka
			switch {
			case i < len(results) && results[i].Code != wire.None:
				r.ErrorCode, r.ErrorMessage = results[i].Code, wire.Str(results[i].Message)
			case err != nil:
				r.ErrorCode, r.ErrorMessage = controllerError(err)
			}
		}
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	}
	if err := c.mayManageACLs(meta.OpAlter); err != nil {
		respond(nil, err)
		return
	}
	acls := make([]meta.ACL, len(req.Creations))
	for i := range req.Creations {
		a := &req.Creations[i]
		acls[i] = meta.ACL{Resource: meta.ACLResource(a.ResourceType), Pattern: meta.ACLPattern(a.ResourcePatternType), Name: a.ResourceName,
			Principal: a.Principal, Host: a.Host, Operation: meta.ACLOperation(a.Operation), Permission: meta.ACLPermission(a.PermissionType)}
	}
	var results []meta.ACLResult
	h.propose(c, func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
		rs, results, err = meta.CreateACLs(im, acls)
		return rs, err
	}, func(_ *meta.Image, err error) {
		h.workers.Check.Go(func() { respond(results, err) }) // a long response is not encoded on the quorum's goroutine
	})
}
