package meta

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/millrace/millrace/wire"
)

// ACLResource is the type of the resources to which an ACL applies, numbered as in Kafka.
type ACLResource int8

const (
	ACLTopic           ACLResource = 2
	ACLGroup           ACLResource = 3
	ACLCluster         ACLResource = 4 // the resource has the name ClusterName
	ACLTransactionalID ACLResource = 5
	ACLDelegationToken ACLResource = 6
	ACLUser            ACLResource = 7
)

// ClusterName is the name of the only resource of the type ACLCluster.
const ClusterName = "kafka-cluster"

// ACLPattern says which names an ACL covers, numbered as in Kafka.
type ACLPattern int8

const (
	// MatchPattern is for filters only: the ACLs that cover the name of the filter.
	MatchPattern    ACLPattern = 2
	LiteralPattern  ACLPattern = 3 // the name itself; "*" covers all names
	PrefixedPattern ACLPattern = 4 // all names that begin with the name of the ACL
)

// ACLOperation is an operation on a resource, numbered as in Kafka.
type ACLOperation int8

const (
	OpAll             ACLOperation = 2
	OpRead            ACLOperation = 3
	OpWrite           ACLOperation = 4
	OpCreate          ACLOperation = 5
	OpDelete          ACLOperation = 6
	OpAlter           ACLOperation = 7
	OpDescribe        ACLOperation = 8
	OpClusterAction   ACLOperation = 9
	OpDescribeConfigs ACLOperation = 10
	OpAlterConfigs    ACLOperation = 11
	OpIdempotentWrite ACLOperation = 12
	OpCreateTokens    ACLOperation = 13
	OpDescribeTokens  ACLOperation = 14
	OpTwoPhaseCommit  ACLOperation = 15
)

// ACLPermission says whether an ACL allows or denies, numbered as in Kafka.
type ACLPermission int8

const (
	Deny  ACLPermission = 2
	Allow ACLPermission = 3
)

// ACLAny matches every resource type, pattern, operation or permission in an ACLFilter.
const ACLAny = 1

// ACL allows or denies an operation to a principal (an access control list entry). It is the whole
// of its value: two equal ACLs are the same one.
type ACL struct {
	Resource   ACLResource
	Pattern    ACLPattern
	Name       string // name of the resource, or the prefix of names
	Principal  string // such as User:alice; User:* stands for everyone
	Host       string // an address, a network such as 10.0.0.0/8, or * for all
	Operation  ACLOperation
	Permission ACLPermission
}

// ACLFilter selects ACLs. A null string matches everything, and so does ACLAny.
type ACLFilter struct {
	Resource              ACLResource
	Pattern               ACLPattern
	Name, Principal, Host wire.NullString
	Operation             ACLOperation
	Permission            ACLPermission
}

// compare orders ACLs by resource type, pattern and name, and then by principal. Names descend, so
// that a prefix comes after the names that it covers. A search that begins at a name therefore
// finds the longest prefix first.
func (a *ACL) compare(b *ACL) int {
	if a.Resource != b.Resource {
		return cmp.Compare(a.Resource, b.Resource)
	}
	if a.Pattern != b.Pattern {
		return cmp.Compare(a.Pattern, b.Pattern)
	}
	if c := strings.Compare(b.Name, a.Name); c != 0 {
		return c
	}
	if c := strings.Compare(a.Principal, b.Principal); c != 0 {
		return c
	}
	if c := strings.Compare(a.Host, b.Host); c != 0 {
		return c
	}
	if a.Operation != b.Operation {
		return cmp.Compare(a.Operation, b.Operation)
	}
	return cmp.Compare(a.Permission, b.Permission)
}

// Check returns a message if the filter has a number that Kafka does not know, or "".
func (f *ACLFilter) Check() string {
	switch {
	case !known(aclResources, int8(f.Resource)) || !known(aclPatterns, int8(f.Pattern)):
		return "Unknown patternFilter."
	case !known(aclOperations, int8(f.Operation)) || !known(aclPermissions, int8(f.Permission)):
		return "Unknown entryFilter."
	}
	return ""
}

// Matches reports whether the filter selects the ACL.
func (f *ACLFilter) Matches(a *ACL) bool {
	return (f.Resource == ACLAny || f.Resource == a.Resource) &&
		f.covers(a) &&
		(!f.Principal.Valid || f.Principal.Value == a.Principal) &&
		(!f.Host.Valid || SameHost(f.Host.Value, a.Host)) &&
		(f.Operation == ACLAny || f.Operation == a.Operation) &&
		(f.Permission == ACLAny || f.Permission == a.Permission)
}

// covers compares the pattern and the name.
func (f *ACLFilter) covers(a *ACL) bool {
	switch {
	case f.Pattern != ACLAny && f.Pattern != MatchPattern && f.Pattern != a.Pattern:
		return false
	case !f.Name.Valid || f.Name.Value == a.Name:
		return true
	case f.Pattern != MatchPattern:
		return false
	case a.Pattern == PrefixedPattern:
		return strings.HasPrefix(f.Name.Value, a.Name)
	}
	return a.Name == "*"
}

// EachACL calls f for every ACL, ordered by resource type, pattern, name and principal, until f
// returns false.
func (im *Image) EachACL(f func(*ACL) bool) { im.EachACLFrom(&ACL{}, f) }

// EachACLFrom calls f for every ACL that does not come before first, until f returns false. Names
// are in descending order.
func (im *Image) EachACLFrom(first *ACL, f func(*ACL) bool) {
	chunks := im.acls.chunks
	chunk, at, _ := positionOf(im.acls, *first)
	for ; chunk < len(chunks); chunk, at = chunk+1, 0 {
		for ; at < len(chunks[chunk]); at++ {
			if !f(&chunks[chunk][at].key) {
				return
			}
		}
	}
}

// grant is an ACL that allows, in an order in which those of one principal for one operation on one
// type of resources are adjacent.
type grant struct{ acl ACL }

func (g *grant) compare(other *grant) int {
	a, b := &g.acl, &other.acl
	if c := cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Operation, b.Operation)); c != 0 {
		return c
	}
	if c := strings.Compare(a.Principal, b.Principal); c != 0 {
		return c
	}
	return a.compare(b)
}

// EachAllowingACL calls f for every ACL that allows exactly this operation to exactly this principal
// on resources of a type, until f returns false. It reads no other ACLs.
func (im *Image) EachAllowingACL(on ACLResource, principal string, op ACLOperation, f func(*ACL) bool) {
	chunks := im.grants.chunks
	chunk, at, _ := positionOf(im.grants, grant{ACL{Resource: on, Principal: principal, Operation: op}})
	for ; chunk < len(chunks); chunk, at = chunk+1, 0 {
		for ; at < len(chunks[chunk]); at++ {
			a := &chunks[chunk][at].key.acl
			if a.Resource != on || a.Operation != op || a.Principal != principal || !f(a) {
				return
			}
		}
	}
}

// ACLCount returns the number of ACLs.
func (im *Image) ACLCount() int { return im.acls.count }

// ACLsChangedAt returns the offset of the last record that has changed the ACLs. Decisions that
// depend on the ACLs stay valid as long as it stays the same.
func (im *Image) ACLsChangedAt() int64 { return im.aclsChanged }

// ParseNetwork returns the network of an ACL whose host is in CIDR notation, such as 10.0.0.0/8.
func ParseNetwork(host string) (netip.Prefix, bool) {
	p, err := netip.ParsePrefix(host)
	if p.Addr().Is4In6() && p.Bits() >= 96 { // the addresses of clients are never mapped
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	return p.Masked(), err == nil
}
