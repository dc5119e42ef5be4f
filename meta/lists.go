package meta

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/wire"
)

// listPool shares equal lists of broker ids and directory ids. An image has few different lists,
// but may have very many partitions.
type listPool struct {
	last     []int32 // the result of the last share; most lists equal the one before
	all      map[string][]int32
	lastDirs []wire.UUID
	allDirs  map[string][]wire.UUID
	key      []byte
	chooser  directoryChooser
}

// share returns a list equal to l that other partitions may hold, too. An empty list becomes nil.
func (s *listPool) share(l []int32) []int32 {
	if len(l) == 0 {
		return nil
	}
	if slices.Equal(s.last, l) {
		return s.last
	}
	s.key = appendIDs(s.key[:0], l)
	known, ok := s.all[string(s.key)]
	if !ok {
		if s.all == nil {
			s.all = map[string][]int32{}
		}
		known = slices.Clone(l)
		s.all[string(s.key)] = known
	}
	s.last = known
	return known
}

// shareDirs does the same for directory ids. It returns nil if all of them are unknown.
func (s *listPool) shareDirs(l []wire.UUID) []wire.UUID {
	if !slices.ContainsFunc(l, func(id wire.UUID) bool { return !id.IsZero() }) {
		return nil
	}
	if slices.Equal(s.lastDirs, l) {
		return s.lastDirs
	}
	s.key = appendUUIDs(s.key[:0], l)
	known, ok := s.allDirs[string(s.key)]
	if !ok {
		if s.allDirs == nil {
			s.allDirs = map[string][]wire.UUID{}
		}
		known = slices.Clone(l)
		s.allDirs[string(s.key)] = known
	}
	s.lastDirs = known
	return known
}

// sharePartition returns p with shared lists.
func (s *listPool) sharePartition(p Partition) Partition {
	p.Replicas = s.share(p.Replicas)
	p.ISR = s.share(p.ISR)
	p.ELR = s.share(p.ELR)
	p.LastKnownELR = s.share(p.LastKnownELR)
	p.Dirs = s.shareDirs(p.Dirs)
	p.Comparison = s.shareComparison(p.Comparison)
	if p.Reassignment != nil {
		p.Reassignment = reassignment(s.share(p.Reassignment.Adding), s.share(p.Reassignment.Removing))
	}
	return p
}

// apply returns the partition p after the change r. The caller has checked that r is for p.
func (s *listPool) apply(p Partition, r *PartitionChangeRecord) Partition {
	if r.Leader != LeaderUnchanged {
		p.Leader = r.Leader
		p.LeaderEpoch++
	}
	for _, field := range []struct {
		to   *[]int32
		from []int32
	}{{&p.Replicas, r.Replicas}, {&p.ISR, r.ISR}, {&p.ELR, r.ELR}, {&p.LastKnownELR, r.LastKnownELR}} {
		if field.from != nil {
			*field.to = s.share(field.from)
		}
	}
	if r.Adding != nil || r.Removing != nil {
		moving := p.moving()
		if r.Adding != nil {
			moving.Adding = s.share(r.Adding)
		}
		if r.Removing != nil {
			moving.Removing = s.share(r.Removing)
		}
		p.Reassignment = reassignment(moving.Adding, moving.Removing)
	}
	if r.Dirs != nil {
		p.Dirs = s.shareDirs(r.Dirs)
	}
	if r.Comparison != nil {
		p.Comparison = s.shareComparison(r.Comparison)
	}
	if r.Handover != nil {
		p.Handover = *r.Handover
	}
	if r.AllowsLate != nil {
		p.AllowsLate = *r.AllowsLate
	}
	if r.Recovered {
		p.Recovering = false
	}
	if r.Unclean {
		p.Recovering, p.LastUncleanEpoch = true, p.LeaderEpoch
	}
	p.PartitionEpoch++
	return p
}

// reassignment returns nil if no replica is added or removed.
func reassignment(adding, removing []int32) *Reassignment {
	if len(adding) == 0 && len(removing) == 0 {
		return nil
	}
	return &Reassignment{adding, removing}
}

// moving returns the reassignment in progress, or an empty one.
func (p *Partition) moving() Reassignment {
	if p.Reassignment == nil {
		return Reassignment{}
	}
	return *p.Reassignment
}

// check returns an error if Dirs and Replicas differ in length. Decisions read them side by side.
func (p *Partition) check() error {
	if len(p.Dirs) != 0 && len(p.Dirs) != len(p.Replicas) {
		return fmt.Errorf("%d replicas have %d directories", len(p.Replicas), len(p.Dirs))
	}
	return nil
}
