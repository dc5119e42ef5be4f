// Package acl decides which operations a client may do. It follows Kafka's StandardAuthorizer:
//
//  1. A super user may do everything.
//  2. An ACL concerns a request if its principal is the client's or User:*, its host covers the
//     client's address, and its pattern covers the name of the resource.
//  3. If such an ACL denies the operation, the client may not do it.
//  4. Otherwise the client may do it if such an ACL allows it.
//  5. Otherwise the default applies (allow.everyone.if.no.acl.found), but only if no ACL at all
//     covers the name. An ACL for another client is enough to switch the default off.
//
// The ACLs are in the cluster image, ordered so that a decision reads only the ACLs of the client
// on patterns that cover the name. A decision allocates nothing.
package acl

import (
	"net/netip"
	"strings"

	"github.com/millrace/millrace/meta"
)

// Everyone is the principal of ACLs for all clients.
const Everyone = "User:*"

// anyName is the name in a literal ACL for all resources of its type.
const anyName = "*"

// Caller is the client for which an operation is authorized.
type Caller struct {
	Principal string     // such as User:alice
	Host      netip.Addr // unmapped
}

// Authorizer holds the settings on which decisions depend besides the ACLs. It is immutable.
type Authorizer struct {
	superUsers map[string]bool
	open       bool
}

// New returns an Authorizer. superUsers are principals such as User:admin. If open is set, everyone
// may use resources that no ACL covers (allow.everyone.if.no.acl.found).
func New(superUsers []string, open bool) *Authorizer {
	a := &Authorizer{superUsers: make(map[string]bool, len(superUsers)), open: open}
	for _, name := range superUsers {
		a.superUsers[name] = true
	}
	return a
}

// IsSuper reports whether the principal is a super user.
func (a *Authorizer) IsSuper(principal string) bool { return a.superUsers[principal] }

// Allowed reports whether the caller may do the operation on a resource. rule is the ACL that has
// decided, or nil.
func (a *Authorizer) Allowed(im *meta.Image, who *Caller, op meta.ACLOperation, on meta.ACLResource, name string) (ok bool, rule *meta.ACL) {
	if a.superUsers[who.Principal] {
		return true, nil
	}
	s := search{im: im, who: who, op: op}
	s.literal(on, name)
	if s.deny == nil && name != anyName {
		s.literal(on, anyName)
	}
	if s.deny == nil {
		s.prefixes(on, name)
	}
	switch {
	case s.deny != nil:
		return false, s.deny
	case s.allow != nil:
		return true, s.allow
	}
	return a.open && !s.covered, nil
}

// AllowedOnAny reports whether the caller may do the operation on any resource of a type. The
// resource need not exist. It reads the ACLs that allow the operation to the caller, up to the first one
// that is not denied, and none of other principals.
func (a *Authorizer) AllowedOnAny(im *meta.Image, who *Caller, op meta.ACLOperation, on meta.ACLResource) bool {
	// Kafka asks for this name first. It decides for super users, for the default, and for clients
	// with a right on all names.
	if ok, _ := a.Allowed(im, who, op, on, "hardcode"); ok {
		return true
	}
	all := search{im: im, who: who, op: op}
	all.literal(on, anyName)
	if all.deny != nil {
		return false
	}
	found := false
	try := func(r *meta.ACL) bool {
		if !hostCovers(r.Host, who.Host) {
			return true
		}
		s := search{im: im, who: who, op: op}
		if r.Pattern == meta.LiteralPattern {
			s.literal(on, r.Name)
		}
		if s.deny == nil {
			s.prefixes(on, r.Name)
		}
		found = s.deny == nil
		return !found
	}
	for _, principal := range [...]string{who.Principal, Everyone} {
		for _, has := range [...]meta.ACLOperation{op, meta.OpAll} {
			im.EachAllowingACL(on, principal, has, try)
			if found {
				return true
			}
		}
	}
	return false
}

// search collects the ACLs that concern one request. It ends with the first ACL that denies the
// operation. With op 0 it collects the bits of all operations.
type search struct {
	im              *meta.Image
	who             *Caller
	op              meta.ACLOperation
	covered         bool // an ACL covers the name, perhaps for another client or operation
	allow, deny     *meta.ACL
	allowed, denied int32
}

// literal reads the ACLs for exactly that name.
func (s *search) literal(on meta.ACLResource, name string) {
	if r := first(s.im, &meta.ACL{Resource: on, Pattern: meta.LiteralPattern, Name: name}); r != nil && r.Name == name {
		s.pattern(r)
	}
}

// prefixes reads the ACLs for every prefix of the name. Names descend, so the first ACL that is not
// before a name has the longest prefix of it, or a name that shares only its beginning. In both
// cases the next prefix is shorter.
func (s *search) prefixes(on meta.ACLResource, name string) {
	for s.deny == nil {
		r := first(s.im, &meta.ACL{Resource: on, Pattern: meta.PrefixedPattern, Name: name})
		if r == nil {
			return
		}
		if strings.HasPrefix(name, r.Name) {
			s.pattern(r)
			if r.Name == "" {
				return
			}
			name = r.Name[:len(r.Name)-1]
			continue
		}
		name = name[:common(name, r.Name)]
	}
}

// first returns the first ACL of the same resource type and pattern that does not come before a, or
// nil.
func first(im *meta.Image, a *meta.ACL) (found *meta.ACL) {
	im.EachACLFrom(a, func(r *meta.ACL) bool {
		if r.Resource == a.Resource && r.Pattern == a.Pattern {
			found = r
		}
		return false
	})
	return found
}

// common returns the length of the common beginning of two names.
func common(a, b string) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}

// pattern reads the ACLs for the caller and for everyone with the resource and pattern of r.
func (s *search) pattern(r *meta.ACL) {
	s.covered = true
	s.principal(r, s.who.Principal)
	if s.deny == nil && s.who.Principal != Everyone {
		s.principal(r, Everyone)
	}
}

func (s *search) principal(of *meta.ACL, principal string) {
	from := meta.ACL{Resource: of.Resource, Pattern: of.Pattern, Name: of.Name, Principal: principal}
	s.im.EachACLFrom(&from, func(r *meta.ACL) bool {
		if r.Resource != from.Resource || r.Pattern != from.Pattern || r.Name != from.Name || r.Principal != principal {
			return false
		}
		switch {
		case !hostCovers(r.Host, s.who.Host):
		case s.op == 0 && r.Permission == meta.Deny:
			s.denied |= bits(r)
		case s.op == 0:
			s.allowed |= bits(r)
		case r.Permission == meta.Deny && (r.Operation == s.op || r.Operation == meta.OpAll):
			s.deny = r
		case r.Permission == meta.Allow && Implies(r.Operation, s.op):
			s.allow = r
		}
		return s.deny == nil
	})
}

// Implies reports whether the right to do has also allows wants. A denial implies nothing.
func Implies(has, wants meta.ACLOperation) bool {
	if has == wants || has == meta.OpAll {
		return true
	}
	switch wants {
	case meta.OpDescribe:
		return has == meta.OpRead || has == meta.OpWrite || has == meta.OpDelete || has == meta.OpAlter
	case meta.OpDescribeConfigs:
		return has == meta.OpAlterConfigs
	}
	return false
}

// hostCovers reports whether the host of an ACL covers an address. A host name covers none, as in
// Kafka. An IPv6 address without a zone covers that address on all interfaces.
func hostCovers(pattern string, host netip.Addr) bool {
	if pattern == "*" {
		return true
	}
	if strings.IndexByte(pattern, '/') >= 0 {
		network, ok := meta.ParseNetwork(pattern)
		return ok && network.Contains(host.WithZone(""))
	}
	address, ok := meta.ParseAddress(pattern)
	return ok && (address == host || address == host.WithZone(""))
}

// operations has the operations that resources of each type have.
var operations = [...][]meta.ACLOperation{
	meta.ACLTopic: {meta.OpRead, meta.OpWrite, meta.OpCreate, meta.OpDescribe, meta.OpDelete, meta.OpAlter, meta.OpDescribeConfigs, meta.OpAlterConfigs},
	meta.ACLGroup: {meta.OpRead, meta.OpDescribe, meta.OpDelete, meta.OpDescribeConfigs, meta.OpAlterConfigs},
	meta.ACLCluster: {meta.OpCreate, meta.OpClusterAction, meta.OpDescribeConfigs, meta.OpAlterConfigs, meta.OpIdempotentWrite, meta.OpAlter,
		meta.OpDescribe},
	meta.ACLTransactionalID: {meta.OpDescribe, meta.OpWrite, meta.OpTwoPhaseCommit},
	meta.ACLDelegationToken: {meta.OpDescribe},
	meta.ACLUser:            {meta.OpCreateTokens, meta.OpDescribeTokens},
}

// AllOperations returns the bit set of the operations that a resource of the type has. Each
// operation has the bit of its number.
func AllOperations(on meta.ACLResource) (set int32) {
	for _, op := range operations[on] {
		set |= 1 << op
	}
	return set
}

// Operations returns the bit set of the operations that the caller may do on a resource, as
// responses have it.
func (a *Authorizer) Operations(im *meta.Image, who *Caller, on meta.ACLResource, name string) (set int32) {
	all := AllOperations(on)
	if a.superUsers[who.Principal] {
		return all
	}
	s := search{im: im, who: who}
	s.literal(on, name)
	if name != anyName {
		s.literal(on, anyName)
	}
	s.prefixes(on, name)
	if !s.covered && a.open {
		return all
	}
	return all & s.allowed &^ s.denied
}

// bits returns the bits of the operations that an ACL allows or denies.
func bits(r *meta.ACL) int32 {
	const describe, describeConfigs int32 = 1 << meta.OpDescribe, 1 << meta.OpDescribeConfigs
	switch {
	case r.Operation == meta.OpAll:
		return -1
	case r.Permission == meta.Deny:
		return 1 << r.Operation
	case Implies(r.Operation, meta.OpDescribe):
		return 1<<r.Operation | describe
	case Implies(r.Operation, meta.OpDescribeConfigs):
		return 1<<r.Operation | describeConfigs
	}
	return 1 << r.Operation
}
