package mover

import (
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/wire"
)

// avoidCordonLocked returns another directory for a new replica that the image assigns to a cordoned
// one. The controller does that until it has the report of a cordon. The result is nil if the
// assignment can stay, or if no other directory takes replicas.
//
// A start creates no new replicas: it reads earlier images, whose replicas may lie anywhere by now.
func (m *Mover) avoidCordonLocked(in wire.UUID) *engine.Dir {
	isCordoned := func(d *engine.Dir) bool { return (d.ID() == in || in.IsZero()) && m.o.Cordoned(d.Path()) }
	if !m.mu.started || !slices.ContainsFunc(m.o.Dirs, isCordoned) {
		return nil
	}
	for range m.o.Dirs {
		m.mu.turn++
		if d := m.o.Dirs[m.mu.turn%len(m.o.Dirs)]; m.takesReplicas(d) {
			return d
		}
	}
	return nil
}

func (m *Mover) takesReplicas(d *engine.Dir) bool { return d.Err() == nil && !m.o.Cordoned(d.Path()) }

// cancelIfCordoned ends a move whose target was cordoned after its begin, and reports whether it did.
// The caller holds changing.
func (m *Mover) cancelIfCordoned(x *move) bool {
	if m.moveOf(x.partition) != x || !m.o.Cordoned(x.Target().Path()) {
		return false
	}
	m.o.Log.Warn("the move of a partition is cancelled, because its target is cordoned", "topic", x.name.topic, "partition", x.name.partition,
		"to", x.Target().Path())
	m.cancel(x)
	return true
}

// Departures returns the number of replicas that have left a directory, and whose old partition
// directory is still there. It stays until the image has the new place.
func (m *Mover) Departures(from *engine.Dir) (count int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, list := range m.mu.departures {
		if slices.ContainsFunc(list, func(x *engine.Departure) bool { return x.Dir() == from }) {
			count++
		}
	}
	for key := range m.mu.placed {
		if _, assigned, ok := m.assignedLocked(key); ok && assigned == from.ID() {
			count++
		}
	}
	return count
}
