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
	var results []meta.ACLResult
	build := func(err error) response {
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
		return resp
	}
	acls := make([]meta.ACL, len(req.Creations))
	for i := range req.Creations {
		a := &req.Creations[i]
		acls[i] = meta.ACL{Resource: meta.ACLResource(a.ResourceType), Pattern: meta.ACLPattern(a.ResourcePatternType), Name: a.ResourceName,
			Principal: a.Principal, Host: a.Host, Operation: meta.ACLOperation(a.Operation), Permission: meta.ACLPermission(a.PermissionType)}
	}
	h.propose(c, func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
		if err := c.mayManageACLs(meta.OpAlter); err != nil {
			return nil, err
		}
		rs, results, err = meta.CreateACLs(im, acls)
		return rs, err
	}, build)
}
