package diff

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/security/acl"
	"github.com/millrace/millrace/meta"
)

// isWide reports whether an ACL covers more than one name.
func isWide(a *meta.ACL) bool { return a.Pattern == meta.PrefixedPattern || a.Name == "*" }

// stem returns the beginning that all names which an ACL covers have in common.
func stem(a *meta.ACL) string {
	if a.Pattern == meta.LiteralPattern && a.Name == "*" {
		return ""
	}
	return a.Name
}

// denialIndex has DENY ACLs ordered by their stems, so that a search reads only related names.
type denialIndex []meta.ACL

func indexDenials(denials []meta.ACL) denialIndex {
	slices.SortStableFunc(denials, func(a, b meta.ACL) int { return strings.Compare(stem(&a), stem(&b)) })
	return denials
}

// overlapping returns a denial that refuses a request which the ACL allows, or nil.
func (d denialIndex) overlapping(allow *meta.ACL) *meta.ACL {
	name := stem(allow)
	for length := range len(name) + 1 {
		prefix := name[:length]
		isWhole := length == len(name)
		at, _ := slices.BinarySearchFunc(d, prefix, func(a meta.ACL, prefix string) int { return strings.Compare(stem(&a), prefix) })
		for ; at < len(d); at++ {
			deny := &d[at]
			isCovered := isWhole && isWide(allow) && strings.HasPrefix(stem(deny), name)
			if stem(deny) != prefix && !isCovered {
				break
			}
			if (isWhole || isWide(deny)) && concernSameRequests(deny, allow) {
				return deny
			}
		}
	}
	return nil
}

// concernSameRequests compares everything but the names of the resources.
func concernSameRequests(deny, allow *meta.ACL) bool {
	samePrincipal := deny.Principal == allow.Principal || deny.Principal == acl.Everyone || allow.Principal == acl.Everyone
	sameOperation := deny.Operation == meta.OpAll || acl.Implies(allow.Operation, deny.Operation)
	return deny.Resource == allow.Resource && samePrincipal && sameOperation && hostsOverlap(deny.Host, allow.Host)
}

// hostsOverlap takes a host that is neither an address nor a network, such as *, for all hosts.
func hostsOverlap(a, b string) bool {
	network := func(host string) (netip.Prefix, bool) {
		if address, ok := meta.ParseAddress(host); ok {
			return netip.PrefixFrom(address, address.BitLen()), true
		}
		return meta.ParseNetwork(host)
	}
	x, okX := network(a)
	y, okY := network(b)
	return !okX || !okY || x.Overlaps(y)
}
