package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DeleteAcls, versions 1-3: deletes the ACLs that match any of the filters. meta.DeleteACLs
// decides. The response lists the deleted ACLs by filter.

func (h *controllerHalf) handleDeleteACLs(c *call, req *wire.DeleteAclsRequest) {
	var results []meta.ACLMatches
	build := func(err error) response {
		resp := new(wire.DeleteAclsResponse)
		resp.Default()
		for i := range req.Filters {
			r := resp.AddFilterResult()
			switch {
			case err != nil:
				r.ErrorCode, r.ErrorMessage = controllerError(err)
			case results[i].Code != wire.None:
				r.ErrorCode, r.ErrorMessage = results[i].Code, wire.Str(results[i].Message)
			default:
				for _, a := range results[i].ACLs {
					m := r.AddMatchingACL()
					m.ResourceType = int8(a.Resource)
					m.PatternType = int8(a.Pattern)
					m.ResourceName = a.Name
					m.Principal = a.Principal
					m.Host = a.Host
					m.Operation = int8(a.Operation)
					m.PermissionType = int8(a.Permission)
				}
			}
		}
		return resp
	}
	filters := make([]meta.ACLFilter, len(req.Filters))
	for i := range req.Filters {
		f := &req.Filters[i]
		filters[i] = meta.ACLFilter{Resource: meta.ACLResource(f.ResourceTypeFilter), Pattern: meta.ACLPattern(f.PatternTypeFilter),
			Name: f.ResourceNameFilter, Principal: f.PrincipalFilter, Host: f.HostFilter,
			Operation: meta.ACLOperation(f.Operation), Permission: meta.ACLPermission(f.PermissionType)}
	}
	h.propose(c, func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
		if err := c.mayManageACLs(meta.OpAlter); err != nil {
			return nil, err
		}
		rs, results, err = meta.DeleteACLs(im, filters)
		return rs, err
	}, build)
}
