package broker

import (
	"cmp"
	"fmt"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DescribeAcls, versions 1-3: the ACLs that match a filter, grouped by resource pattern.
//
//   - Without authorizer.class.name the response is SECURITY_DISABLED, as in Kafka.

// maxACLsInResponse limits the ACLs in a response. A cluster may have several times as many, and
// the client can ask for them by resource.
const maxACLsInResponse = 200_000

var errManyACLs error = &refusal{
	wire.PolicyViolation, fmt.Sprintf("More than %d access control lists match: ask for one resource type, name or principal at a time.", maxACLsInResponse),
}

func (n *Node) handleDescribeACLs(c *call, req *wire.DescribeAclsRequest) {
	filter := meta.ACLFilter{
		Resource: meta.ACLResource(req.ResourceTypeFilter), Pattern: meta.ACLPattern(req.PatternTypeFilter),
		Name: req.ResourceNameFilter, Principal: req.PrincipalFilter, Host: req.HostFilter,
		Operation: meta.ACLOperation(req.Operation), Permission: meta.ACLPermission(req.PermissionType),
	}
	resp := new(wire.DescribeAclsResponse)
	resp.Default()
	size := 0
	respond := func(err error) {
		resp.ErrorMessage = wire.Str("") // as in Kafka
		if err != nil {
			resp.Resources, size = nil, 0
			resp.ErrorCode, resp.ErrorMessage = codeOf(err), wire.Str(messageOr(err))
		}
		c.respondLong(resp, size)
	}
	if err := c.mayManageACLs(meta.OpDescribe); err != nil {
		respond(err)
		return
	}
	var last *wire.DescribeAclsResponseResource
	count := 0
	n.image().EachMatchingACL(&filter, func(a *meta.ACL) bool {
		if count++; count > maxACLsInResponse {
			return false
		}
		if last == nil || last.ResourceType != int8(a.Resource) || last.PatternType != int8(a.Pattern) || last.ResourceName != a.Name {
			last = resp.AddResource()
			last.ResourceType = int8(a.Resource)
			last.PatternType = int8(a.Pattern)
			last.ResourceName = a.Name
			size += 8 + len(a.Name)
		}
		x := last.AddACL()
		x.Principal = a.Principal
		x.Host = a.Host
		x.Operation = int8(a.Operation)
		x.PermissionType = int8(a.Permission)
		size += 6 + len(a.Principal) + len(a.Host)
		return true
	})
	if count > maxACLsInResponse {
		respond(errManyACLs)
		return
	}
	respond(nil)
}

var (
	errClusterDenied error = &refusal{wire.ClusterAuthorizationFailed, wire.ClusterAuthorizationFailed.Message()}
	errNoAuthorizer  error = &refusal{wire.SecurityDisabled, "No Authorizer is configured."}
)

// mayManageACLs returns the error for a client that may not see or change ACLs. Like Kafka, it
// needs authorizer.class.name.
func (c *call) mayManageACLs(op meta.ACLOperation) error {
	switch {
	case !c.allowedOnCluster(op):
		return errClusterDenied
	case c.node.permissions.rules == nil:
		return errNoAuthorizer
	}
	return nil
}

// messageOr returns the message of an error for users, or that of its code.
func messageOr(err error) string { return cmp.Or(messageOf(err), codeOf(err).Message()) }
