package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"
)

// Uses says what the last backup of a cluster and its earlier states need of its bucket.
type Uses struct {
	Moment time.Time
	// Clusters has the ids of the clusters in whose folders it refers to segments or to the mark.
	Clusters []string
}

// ReadUses reads the last backup in the folder b.Cluster. It returns nil if that has no finished one.
func ReadUses(ctx context.Context, b *Bucket) (*Uses, error) {
	r := newRequests(ctx, b)
	defer r.cancel(nil)
	if found, err := r.has(b.Cluster + "/" + backupFolder + "/" + manifestName); !found {
		return nil, err
	}
	exact := *b
	exact.Cluster += "/"
	f, m, err := openFolder(ctx, "", &exact)
	if err != nil {
		return nil, err
	}
	defer f.close()
	ids := map[string]bool{}
	m.addClusters(ids)
	states, err := f.listStates()
	if err != nil {
		return nil, err
	}
	err = f.visitStates(earlierThan(m, states), func(_ state, earlier *manifest, damage error) error {
		if damage == nil {
			earlier.addClusters(ids)
		}
		return damage
	})
	if err = cmp.Or(err, f.refused); err != nil {
		return nil, err
	}
	return &Uses{m.Moment, slices.Sorted(maps.Keys(ids))}, nil
}

// addClusters adds the clusters in whose folders the manifest refers to segments or to the mark.
func (m *manifest) addClusters(ids map[string]bool) {
	if id, _, ok := strings.Cut(m.Mark, "/"); ok {
		ids[id] = true
	}
	for _, p := range m.copies() {
		if p.TieredTo == 0 {
			continue
		}
		for _, w := range p.list.Writers {
			if w.From < p.TieredTo {
				ids[w.Cluster] = true
			}
		}
	}
}
