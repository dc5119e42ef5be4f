package mover

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// maxPreferred limits the remembered directories of replicas that do not exist. Beyond it an
// arbitrary one is forgotten. A client repeats its request until the replica exists anyway.
const maxPreferred = 100_000

// placement is a replica that was created in another directory than the image said.
type placement struct {
	id      wire.UUID // ID of the topic
	dir     wire.UUID
	applied bool // Apply has given the image with the replica
}

func (m *Mover) prefer(topic string, partition int32, dir *engine.Dir) {
	if partition < 0 || meta.CheckName(topic) != "" {
		return // such a replica never exists
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.mu.preferred) >= maxPreferred {
		for key := range m.mu.preferred {
			delete(m.mu.preferred, key)
			break
		}
	}
	m.mu.preferred[name{strings.Clone(topic), partition}] = dir
}

// Place returns the directory of a replica that the image assigns to the directory in. It is
// replica.Options.Place.
func (m *Mover) Place(topic *replica.Topic, partition int32, in wire.UUID) wire.UUID {
	key := name{topic.Name, partition}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.mu.departures[key] {
		if x.Of(topic.Name, topic.ID, partition) && (x.Dir().ID() == in || in.IsZero()) {
			return x.To
		}
	}
	dir := m.mu.preferred[key]
	delete(m.mu.preferred, key)
	if p, _ := topic.Partition(partition); p != nil {
		return in
	}
	if dir == nil || !m.takesReplicas(dir) {
		if dir = m.avoidCordonLocked(in); dir == nil {
			return in
		}
	}
	m.mu.placed[key] = placement{id: topic.ID, dir: dir.ID()}
	return dir.ID()
}

// Apply takes an image that the table of replicas has applied.
func (m *Mover) Apply(im *meta.Image) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.image = im
	for key, p := range m.mu.placed {
		p.applied = true
		m.mu.placed[key] = p
	}
	if len(m.mu.departures)+len(m.mu.placed)+len(m.mu.stranded) > 0 {
		m.mu.changed = true
		m.signal()
	}
}

func (m *Mover) takeChanged() (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed, m.mu.changed = m.mu.changed, false
	return changed
}

func (m *Mover) addDeparture(x *engine.Departure) {
	key := name{x.Topic, x.Partition}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.departures[key] = append(m.mu.departures[key], x)
	m.mu.changed = true
}

// departingLocked reports whether the image does not have the last move of a replica yet.
func (m *Mover) departingLocked(key name) bool {
	_, placed := m.mu.placed[key]
	return placed || len(m.mu.departures[key]) > 0
}

// assignedLocked returns the topic ID and the directory that the image has for a replica of this
// node. ok is false if the image has no such replica.
func (m *Mover) assignedLocked(key name) (id, dir wire.UUID, ok bool) {
	t := m.mu.image.TopicByName(key.topic)
	if t == nil || t.Partition(key.partition) == nil {
		return id, dir, false
	}
	p := t.Partition(key.partition)
	return t.ID, p.Directory(m.o.NodeID), slices.Contains(p.Replicas, m.o.NodeID)
}

// reconcile reports the directories that the image lacks. It deletes the old directories of
// replicas whose directory the image has.
func (m *Mover) reconcile() {
	found, stored := m.compare()
	if len(found) > 0 {
		m.o.Report(found, func() {
			m.mu.Lock()
			m.mu.reporting = false
			m.mu.Unlock()
		})
	}
	for _, x := range stored {
		err := x.Discard()
		if err != nil && x.Dir().Err() == nil {
			continue // for example a full disk; the next call tries again
		}
		key := name{x.Topic, x.Partition}
		m.mu.Lock()
		if m.mu.departures[key] = slices.DeleteFunc(m.mu.departures[key], func(y *engine.Departure) bool { return x == y }); len(m.mu.departures[key]) == 0 {
			delete(m.mu.departures, key)
		}
		m.mu.Unlock()
	}
}

// compare returns the directories to report now, and the departures that the image has made
// unnecessary.
func (m *Mover) compare() (found []meta.Found, stored []*engine.Departure) {
	m.mu.Lock()
	defer m.mu.Unlock()
	// report notes a directory that differs from the image. The directory counts if there is one,
	// because an operator may have moved it while the node was stopped.
	report := func(key name, id, assigned, expected wire.UUID) (differs bool) {
		if p := m.table.Lookup(key.topic, key.partition); p != nil && p.Topic.ID == id && !p.Log().Absent() {
			expected = p.Log().Directory()
		}
		if expected != assigned {
			found = append(found, meta.Found{TopicID: id, Partition: key.partition, Directory: expected})
		}
		return expected != assigned
	}
	for key, p := range m.mu.placed {
		if id, dir, ok := m.assignedLocked(key); p.applied && (!ok || id != p.id || !report(key, id, dir, p.dir)) {
			delete(m.mu.placed, key)
		}
	}
	for key, list := range m.mu.departures {
		id, dir, ok := m.assignedLocked(key)
		for _, x := range list {
			expected := dir
			if x.Dir().ID() == dir || dir.IsZero() {
				expected = x.To
			}
			if !ok || !x.Of(key.topic, id, key.partition) || !report(key, id, dir, expected) {
				stored = append(stored, x)
			}
		}
	}
	if m.mu.reporting {
		return nil, stored
	}
	m.mu.reporting = len(found) > 0
	return found, stored
}
