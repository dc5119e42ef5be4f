package meta

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/wire"
)

// FullDisks lists, by broker, the log directories that refuse producers because they are nearly
// full. It comes from heartbeats and is not in the metadata log. Brokers of releases that do not
// report it count as having room. A value is never changed.
type FullDisks map[int32][]wire.UUID

// holds reports whether the replica of a broker is in a full directory. A replica without a known
// directory is taken to be in each one.
func (f FullDisks) holds(p *Partition, id int32) bool {
	full := f[id]
	if len(full) == 0 {
		return false
	}
	directory := p.Directory(id)
	return directory.IsZero() || slices.Contains(full, directory)
}

// FullDisks returns what the last heartbeats have reported. Any goroutine may call it, without the
// lock that guards s.
func (s *Sessions) FullDisks() FullDisks {
	if f := s.full.Load(); f != nil {
		return *f
	}
	return nil
}

// noteFull replaces the full directories of a broker.
func (s *Sessions) noteFull(id int32, directories []wire.UUID) {
	old := s.FullDisks()
	if slices.Equal(old[id], directories) {
		return
	}
	next := FullDisks{}
	maps.Copy(next, old)
	next[id] = slices.Clone(directories)
	if len(directories) == 0 {
		delete(next, id)
	}
	s.full.Store(&next)
}

// RelieveFullDisks moves leaderships from replicas on full disks to in-sync replicas with room. A
// partition without such a replica keeps its leader, which still serves consumers. more is true if
// the limit of one decision was reached. The function should run regularly while rules.Full is not
// empty, because the ISR and the free space of other brokers change.
func RelieveFullDisks(im *Image, rules *Rules) (rs []Record, more bool) {
	movable := func(p *Partition) bool {
		return rules.Full.holds(p, p.Leader) && slices.ContainsFunc(p.ISR, func(id int32) bool { return !rules.Full.holds(p, id) })
	}
	rs = im.sweep(rules, maxMoves, movable, func(c *change) { c.election = withRoom })
	return rs, len(rs) == maxMoves
}
