package group

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// String shows each group with its waiting requests, and each offset.
func (s *Shard) String() string {
	var b strings.Builder
	for _, groupID := range slices.Sorted(maps.Keys(s.groups)) {
		s.groups[groupID].membership.print(&b)
		s.groups[groupID].printOffsets(&b)
	}
	return b.String()
}

func (g *classicGroup) print(b *strings.Builder) {
	fmt.Fprintf(b, "%s: %s since=%d generation=%d type=%s protocol=%s",
		g.id, g.state, g.stateSince, g.generation, nullText(g.protocolType), nullText(g.protocol))
	if g.leader != "" {
		fmt.Fprintf(b, " leader=%s", g.leader)
	}
	if g.rebalance.Planned() {
		fmt.Fprintf(b, " until=%d", g.rebalance.Due())
	}
	if g.subscribed != nil {
		fmt.Fprintf(b, " topics=%s", strings.Join(slices.Sorted(maps.Keys(g.subscribed)), ","))
	}
	b.WriteByte('\n')
	for _, m := range g.members {
		m.print(b)
	}
	for _, id := range slices.Sorted(maps.Keys(g.pending)) {
		fmt.Fprintf(b, "  pending %s until=%d\n", id, g.pending[id].session.Due())
	}
}

func (g *group) printOffsets(b *strings.Builder) {
	for _, topic := range slices.Sorted(maps.Keys(g.offsets)) {
		for _, p := range slices.Sorted(maps.Keys(g.offsets[topic])) {
			fmt.Fprintf(b, "  offset %s-%d %s\n", topic, p, g.offsets[topic][p])
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(g.unstable)) {
		for _, p := range slices.Sorted(maps.Keys(g.unstable[topic])) {
			for _, id := range slices.Sorted(maps.Keys(g.unstable[topic][p])) {
				fmt.Fprintf(b, "  unstable %s-%d %s producer=%d\n", topic, p, g.unstable[topic][p][id], id)
			}
		}
	}
}

func (m *member) print(b *strings.Builder) {
	fmt.Fprintf(b, "  %s", m.id)
	if m.instance.Valid {
		fmt.Fprintf(b, " instance=%s", m.instance.Value)
	}
	for i, p := range m.protocols {
		fmt.Fprintf(b, "%s%s", []string{" ", ","}[min(i, 1)], p.Name)
	}
	if m.session.Planned() {
		fmt.Fprintf(b, " until=%d", m.session.Due())
	}
	if m.isNew {
		b.WriteString(" new")
	}
	if m.join != nil {
		b.WriteString(" joining")
	}
	if m.sync != nil {
		b.WriteString(" syncing")
	}
	if m.unsynced {
		b.WriteString(" unsynced")
	}
	if len(m.assignment) > 0 {
		fmt.Fprintf(b, " assignment=%q", m.assignment)
	}
	b.WriteByte('\n')
}
