package group

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// Describe returns the description of a classic group.
func (s *Shard) Describe(groupID string) *Description {
	g := s.classic(groupID)
	if g == nil {
		return &Description{Code: wire.GroupIDNotFound, Group: groupID, State: Dead}
	}
	d := &Description{Group: g.id, State: g.state, ProtocolType: g.protocolType.Value}
	if g.state == Stable {
		d.Protocol = g.protocol.Value
	}
	for _, m := range g.members {
		md := MemberDescription{Member: m.id, Instance: m.instance, ClientID: m.clientID, ClientHost: m.clientHost, Assignment: m.assignment}
		if g.state == Stable {
			md.Metadata = m.metadata(g.protocol.Value)
		}
		d.Members = append(d.Members, md)
	}
	return d
}

// Lookup returns a group as List does. It returns false for an unknown group.
func (s *Shard) Lookup(groupID string) (Listing, bool) {
	if g := s.groups[groupID]; g != nil {
		return g.membership.listing(), true
	}
	return Listing{}, false
}

// Members returns the number of members of a group.
func (s *Shard) Members(groupID string) int {
	if g := s.groups[groupID]; g != nil {
		return g.membership.count()
	}
	return 0
}

// MemberBytes returns the approximate memory of the members of a group, with their subscriptions
// and assignments. The cost of a request to the group grows with it.
func (s *Shard) MemberBytes(groupID string) int {
	if g := s.groups[groupID]; g != nil {
		return g.bytes
	}
	return 0
}

// EachOffset calls f for each committed offset of a group, in no order, until f returns false.
func (s *Shard) EachOffset(groupID string, f func(topic string, partition int32, offset int64) bool) {
	g := s.current(groupID)
	if g == nil {
		return
	}
	for topic, offsets := range g.offsets {
		for partition, c := range offsets {
			if !f(topic, partition, c.offset) {
				return
			}
		}
	}
}

// Filter selects groups for List. The zero value selects none.
type Filter struct {
	states [len(stateNames)]bool
	kinds  [len(kindNames)]bool
}

// NewFilter selects groups by state and type. An empty list selects all. Case is ignored. Unknown
// names match nothing.
func NewFilter(states, types []string) *Filter {
	f := &Filter{}
	for kind, name := range kindNames {
		f.kinds[kind] = len(types) == 0 || slices.ContainsFunc(types, func(t string) bool { return strings.EqualFold(t, name) })
	}
	for state := range f.states {
		f.states[state] = len(states) == 0 || slices.ContainsFunc(states, func(name string) bool {
			return strings.EqualFold(strings.TrimSpace(name), State(state).String())
		})
	}
	return f
}

// List returns the selected groups, sorted by id.
func (s *Shard) List(f *Filter) []Listing {
	var out []Listing
	allSteps(func(from string) string { return s.ListFrom(f, from, &out) })
	return out
}

// ListFrom is one short step of List, which appends to out. from is "" in the first step, and then
// the result of the previous one. The last step returns "". Other methods may be called between two
// steps. A group that exists during all steps is visited once.
func (s *Shard) ListFrom(f *Filter, from string, out *[]Listing) (next string) {
	return s.walk(from, func(g *group) int {
		if l := g.membership.listing(); f.states[l.State] && f.kinds[l.Kind] {
			*out = append(*out, l)
		}
		return 0
	})
}
