package diff

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// CopiesACLsOf reports whether links copy ACLs on this type of resource. The other types would give
// the administrators of the source power over this cluster.
func CopiesACLsOf(r meta.ACLResource) bool {
	return r == meta.ACLTopic || r == meta.ACLGroup || r == meta.ACLTransactionalID
}

// ACLObstacle says why the link cannot copy the ACLs that it should copy, or returns "".
func ACLObstacle(s *Source, link *meta.ClusterLink, here Local) string {
	switch {
	case link.ACLs == meta.NoACLs:
		return ""
	case len(s.ACLs) > 0 && !here.Authorizer:
		return "the source has " + text.Counted(len(s.ACLs), "ACL") + ", but this cluster has no authorizer, so every client could read the copies; " +
			"set authorizer.class.name here, or accept that with --no-acls"
	}
	return s.ACLsUnreadable
}

// compareACLs finds the changes of ACLs. It reports whether the fresh topics may be created in the
// same decision, because no topic may appear before the ACLs that protect it.
func (c *comparison) compareACLs(fresh []meta.NewCopy) (complete bool) {
	anyFollows := len(fresh) > 0 || slices.ContainsFunc(c.linked, func(t *meta.Topic) bool { return t.Copy.Follows() })
	if c.link.ACLs == meta.NoACLs || !anyFollows {
		return true
	}
	if obstacle := ACLObstacle(c.source, c.link, c.here); obstacle != "" {
		c.problems.add(obstacle)
		for _, n := range fresh {
			c.skip(n.Name, "it waits until the ACLs of the source can be copied")
		}
		return false
	}
	made := c.im.LinkedACLs(c.link.Name)
	if c.source.NoAuthorizer {
		if len(made) > 0 {
			c.notes.add("the source has no authorizer any more, so the copied ACLs stay as they are")
		}
		return true
	}

	scope := c.newACLScope(fresh, made)
	wanted := map[meta.ACL]bool{}
	var add, remove []meta.ACL
	for _, a := range c.wantedACLs(scope) {
		wanted[a] = true
		if !scope.present[a] {
			add = append(add, a)
		}
	}
	c.result.ACLs = len(wanted)
	for _, a := range made {
		switch {
		case wanted[a], a.Resource == meta.ACLGroup && c.here.MovedUnknown:
		case scope.affectsMoved(&a):
			c.notes.add("no longer copied from the source, but kept for a topic or group that has moved here; `millrace acl remove` removes it", a.String())
		default:
			remove = append(remove, a)
		}
	}

	// A DENY comes first and goes last, so that no state between two decisions allows too much.
	slices.SortStableFunc(add, func(a, b meta.ACL) int { return cmp.Compare(a.Permission, b.Permission) })
	slices.SortStableFunc(remove, func(a, b meta.ACL) int { return cmp.Compare(b.Permission, a.Permission) })
	c.findings.AddACLs = limit(c, add, maxACLsPerDecision)
	if len(add) > maxACLsPerDecision {
		return false
	}
	c.findings.RemoveACLs = limit(c, remove, maxACLsPerDecision)
	return true
}

// aclScope has the facts about this cluster that decide whether an ACL is copied or removed.
type aclScope struct {
	present, made map[meta.ACL]bool // all ACLs here, and those that the link has created
	copies        map[string]bool   // the read-only topics of the link, including the fresh ones
	// moved has the sorted names of the topics that were taken over, and of the moved groups.
	moved map[meta.ACLResource][]string
}

func (c *comparison) newACLScope(fresh []meta.NewCopy, made []meta.ACL) *aclScope {
	s := &aclScope{present: map[meta.ACL]bool{}, made: map[meta.ACL]bool{}, copies: map[string]bool{}}
	c.im.EachACL(func(a *meta.ACL) bool {
		s.present[*a] = true
		return true
	})
	for _, a := range made {
		s.made[a] = true
	}
	for _, n := range fresh {
		s.copies[n.Name] = true
	}
	takenOver := slices.Clone(c.link.Retired)
	for _, t := range c.linked {
		if t.Copy.TakenOver() {
			takenOver = append(takenOver, t.Name)
		} else {
			s.copies[t.Name] = true
		}
	}
	slices.Sort(takenOver)
	s.moved = map[meta.ACLResource][]string{meta.ACLTopic: takenOver, meta.ACLGroup: slices.Sorted(slices.Values(c.here.MovedGroups))}
	return s
}

// affectsMoved reports whether an ACL covers a topic that was taken over, or a moved group.
func (s *aclScope) affectsMoved(a *meta.ACL) bool {
	names := s.moved[a.Resource]
	at, found := slices.BinarySearch(names, stem(a))
	return found || (isWide(a) && at < len(names) && strings.HasPrefix(names[at], stem(a)))
}

// wantedACLs returns the ACLs of the source that this cluster should have.
func (c *comparison) wantedACLs(s *aclScope) (wanted []meta.ACL) {
	var lacking []meta.ACL // denials of the source that will not be in force here
	for _, a := range c.source.ACLs {
		stays := s.present[a] && (!s.made[a] || s.affectsMoved(&a))
		switch {
		case stays || c.copiesACL(s, &a):
			wanted = append(wanted, a)
		case a.Permission == meta.Deny:
			lacking = append(lacking, a)
		}
	}
	denials := indexDenials(lacking)
	return slices.DeleteFunc(wanted, func(a meta.ACL) bool {
		isOperators := s.present[a] && !s.made[a]
		if a.Permission == meta.Deny || isOperators {
			return false
		}
		denial := denials.overlapping(&a)
		if denial != nil {
			c.notes.add("not copied, so the ALLOWs that it overlaps are withheld; create it here with `millrace acl add`, and they follow", denial.String())
		}
		return denial != nil
	})
}

// copiesACL reports whether the link covers an ACL of the source, and notes why it does not.
func (c *comparison) copiesACL(s *aclScope, a *meta.ACL) bool {
	switch {
	case !CopiesACLsOf(a.Resource):
		return false
	case isWide(a) && c.link.ACLs != meta.WideACLs:
		c.notes.add("not copied without --wide-acls, because wildcards and prefixes also apply to this cluster's own topics and groups", a.String())
		return false
	case !isWide(a) && a.Resource == meta.ACLTopic && !s.copies[a.Name]:
		if s.affectsMoved(a) {
			c.notes.add("not copied, because the topic was taken over; `millrace acl add` creates it here", a.String())
		}
		return false
	case s.present[*a]:
		return true
	}
	if _, results, err := meta.CreateACLs(c.im, []meta.ACL{*a}); err == nil && results[0].Code != wire.None {
		c.problems.add("this cluster refuses the ACL: "+text.Printable(results[0].Message), a.String())
		return false
	}
	return true
}
