package meta

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/wire"
)

// maxAccessBytes is the maximum size of all ACLs and quotas in an image. A typical ACL takes 200
// bytes.
const maxAccessBytes = 64 << 20

// accessLevel is the level of a cluster whose nodes can all read users, ACLs and quotas.
const accessLevel = 2

var errOldNodes = refused(wire.UnsupportedVersion,
	"The cluster still has nodes of an older release, which cannot read access control lists and quotas. Upgrade all nodes first.")

// noRoomForAccess is the message when the limit is reached.
var noRoomForAccess = fmt.Sprintf(
	"The access control lists and quotas of the cluster may take %d bytes together, and there is no room for more: remove some first.", maxAccessBytes)

// maxACLsPerRequest is the maximum number of ACLs that one request may create or delete. It is
// Kafka's limit, and bounds the batch of a decision.
const maxACLsPerRequest = 10_000

// maxFilterWork is the maximum number of ACLs with which the filters of a request are compared. The
// controller decides nothing else meanwhile. So many comparisons take about 0.2 s.
const maxFilterWork = 20_000_000

// accessSize returns the approximate size in memory that a record adds. It is negative for a record
// that removes.
func accessSize(r Record) (size int) {
	remove := false
	switch r := r.(type) {
	case ACLRecord:
		size, remove = 100+len(r.ACL.Name)+len(r.ACL.Principal)+len(r.ACL.Host), r.Remove
	case QuotaRecord:
		size, remove = 100+len(r.Entity.User.Name)+len(r.Entity.ClientID.Name)+len(r.Entity.IP.Name), r.Remove
	}
	if remove {
		return -size
	}
	return size
}

// ACLResult is the result for one ACL of a request. Code None means success.
type ACLResult struct {
	Code    wire.Code
	Message string
}

// CreateACLs decides on new ACLs, each on its own. An ACL that exists already needs no record. The
// messages are Kafka's.
func CreateACLs(im *Image, acls []ACL) ([]Record, []ACLResult, error) {
	if im.Level() < accessLevel {
		return nil, nil, errOldNodes
	}
	var records []Record
	results := make([]ACLResult, len(acls))
	created := map[ACL]bool{}
	room := maxAccessBytes - im.accessBytes
	for i := range acls {
		a := acls[i]
		if reason := a.check(); reason != "" {
			results[i] = ACLResult{wire.InvalidRequest, reason}
			continue
		}
		if created[a] || hasKey(im.acls, a) {
			continue
		}
		r := ACLRecord{ACL: a}
		size := accessSize(r)
		if size > room {
			results[i] = ACLResult{wire.PolicyViolation, noRoomForAccess}
			continue
		}
		room -= size
		created[a] = true
		records = append(records, r)
	}
	if len(records) > maxACLsPerRequest {
		return nil, nil, refused(wire.PolicyViolation, "One request can create at most %d access control lists, not %d.", maxACLsPerRequest, len(records))
	}
	return records, results, nil
}

// check returns Kafka's message about an invalid ACL, or "".
func (a *ACL) check() string {
	switch {
	case a.Resource == ACLCluster && a.Name != ClusterName:
		return "The only valid name for the CLUSTER resource is " + ClusterName
	case a.Name == "":
		return "Invalid empty resource name"
	case a.Resource == ACLAny || !known(aclResources, int8(a.Resource)):
		return "Invalid resourceType " + a.Resource.String()
	case a.Pattern != LiteralPattern && a.Pattern != PrefixedPattern:
		return "Invalid patternType " + a.Pattern.String()
	case a.Operation == ACLAny || !known(aclOperations, int8(a.Operation)):
		return "Invalid operation " + a.Operation.String()
	case a.Permission != Deny && a.Permission != Allow:
		return "Invalid permissionType " + a.Permission.String()
	case !strings.Contains(a.Principal, ":"):
		return "Could not parse principal from `" + a.Principal + "` (no colon is present separating the principal type from the principal name)"
	}
	if a.Host == "" {
		return "Host pattern cannot be null or empty"
	}
	if strings.Contains(a.Host, "/") {
		if _, ok := ParseNetwork(a.Host); !ok {
			return "Invalid CIDR notation '" + a.Host + "'"
		}
	}
	return ""
}

// ACLMatches is the result for one filter: the removed ACLs, or an error.
type ACLMatches struct {
	ACLs []ACL
	ACLResult
}

// DeleteACLs decides on the removal of all ACLs that match a filter. An ACL that matches several
// filters is in all their results.
func DeleteACLs(im *Image, filters []ACLFilter) ([]Record, []ACLMatches, error) {
	broad := 0
	for i := range filters {
		if !filters[i].exact() {
			broad++
		}
	}
	if broad*im.ACLCount() > maxFilterWork {
		return nil, nil, refused(wire.PolicyViolation, "%d filters are too many for the %d access control lists of the cluster: "+
			"send fewer at once, or give each one a resource type, a name and a pattern type.", broad, im.ACLCount())
	}
	results := make([]ACLMatches, len(filters))
	var records []Record
	removed := map[ACL]bool{}
	listed := 0
	for i := range filters {
		f := &filters[i]
		if reason := f.Check(); reason != "" {
			results[i].ACLResult = ACLResult{wire.InvalidRequest, reason}
			continue
		}
		im.EachMatchingACL(f, func(a *ACL) bool {
			results[i].ACLs = append(results[i].ACLs, *a)
			listed++
			if !removed[*a] {
				removed[*a] = true
				records = append(records, ACLRecord{*a, true})
			}
			return listed <= maxACLsPerRequest
		})
		if listed > maxACLsPerRequest {
			return nil, nil, refused(wire.InvalidRequest, "Cannot remove more than %d acls in a single delete operation.", maxACLsPerRequest)
		}
	}
	return records, results, nil
}

// exact reports whether the filter selects ACLs of a single pattern of one resource.
func (f *ACLFilter) exact() bool {
	return f.Resource != ACLAny && f.Name.Valid && (f.Pattern == LiteralPattern || f.Pattern == PrefixedPattern)
}

// EachMatchingACL calls f for every ACL that the filter selects, until f returns false. A filter
// for one pattern of one resource reads only the ACLs of that pattern.
func (im *Image) EachMatchingACL(filter *ACLFilter, f func(*ACL) bool) {
	exact := filter.exact()
	first := ACL{}
	if exact {
		first = ACL{Resource: filter.Resource, Pattern: filter.Pattern, Name: filter.Name.Value}
	}
	im.EachACLFrom(&first, func(a *ACL) bool {
		if exact && (a.Resource != first.Resource || a.Pattern != first.Pattern || a.Name != first.Name) {
			return false
		}
		return !filter.Matches(a) || f(a)
	})
}

// changeACL applies an ACLRecord.
func (e *edit) changeACL(r ACLRecord, offset int64) error {
	e.aclsChanged = offset
	if has := hasKey(e.acls, r.ACL); has != r.Remove {
		if r.Remove {
			return fmt.Errorf("there is no acl %s", &r.ACL)
		}
		return fmt.Errorf("the acl %s exists", &r.ACL)
	}
	if r.Remove {
		deleteKey(e.chunks, &e.acls, r.ACL)
		deleteKey(e.chunks, &e.linkedACLs, r.ACL)
		deleteKey(e.chunks, &e.grants, grant{r.ACL})
	} else {
		putKey(e.chunks, &e.acls, r.ACL, struct{}{})
		if r.ACL.Permission == Allow {
			putKey(e.chunks, &e.grants, grant{r.ACL}, struct{}{})
		}
	}
	e.accessBytes += accessSize(r)
	return nil
}
