package backup

import (
	"fmt"
	"maps"
	"slices"
	"sort"
)

// gapsOf describes the records in the bucket that a chain leaves out. name is that of the partition.
// checkSegments finds the objects that the chain itself lacks.
func (p *foundPartition) gapsOf(name string, chain []*foundSegment) (gaps []string) {
	var conflict *foundSegment
	for _, folder := range slices.Sorted(maps.Keys(p.segments)) {
		s := p.segments[folder]
		at := sort.Search(len(chain), func(i int) bool { return chain[i].End > s.Base })
		isOutside := at == len(chain) || s.Base < chain[0].Base
		switch {
		case s.End == 0 && isOutside:
			gaps = append(gaps, fmt.Sprintf("possibly records of %s from offset %d on: the index in %s is damaged, lost or not uploaded", name, s.Base, folder))
		case isOutside:
			gaps = append(gaps, fmt.Sprintf("the records of %s from offset %d on in %s: no later segment begins at its end", name, s.Base, folder))
		case s.End == 0 && chain[at].Name == s.Name && !s.indexedAt.IsZero():
			gaps = append(gaps, fmt.Sprintf("the records of %s from offset %d to %d: the index in %s is damaged", name, s.Base, chain[at].End-1, folder))
		case s.lastPartIsLost && s.listedBytes >= s.Bytes:
			gaps = append(gaps, fmt.Sprintf("the records of %s from offset %d to %d: the last part in %s is damaged", name, s.lastPart.Base, s.End-1, folder))
		case conflict == nil && s.contradicts(chain[at:]):
			conflict = s
		}
	}
	if conflict != nil {
		gaps = append(gaps, fmt.Sprintf("other records of %s with the same offsets, first in %s: the cluster has run on an older copy of its files, "+
			"and the restored partition may mix both histories; delete the unwanted segments in a copy of the bucket, and restore that", name, conflict.folder))
	}
	return gaps
}

// contradicts reports whether the timestamps prove that an upload has other records than a chain,
// whose first segment has the upload's first offset. Two leaders may also upload the same records.
func (s *foundSegment) contradicts(chain []*foundSegment) bool {
	if !s.hasTimestamps() {
		return false
	}
	latest := int64(-1)
	for _, c := range chain {
		switch {
		case !c.hasTimestamps():
			return false
		case c.Base == s.Base && c.FirstTimestamp != s.FirstTimestamp:
			return true
		case c.Base >= s.Base && c.End <= s.End && c.MaxTimestamp > s.MaxTimestamp:
			return true
		}
		latest = max(latest, c.MaxTimestamp)
		if c.End >= s.End {
			break
		}
	}
	return s.MaxTimestamp > latest
}

// hasTimestamps reports whether the timestamps of a segment come from its records.
func (s *foundSegment) hasTimestamps() bool {
	return s.folder != "" && s.End > 0 && s.FirstTimestamp >= 0
}
