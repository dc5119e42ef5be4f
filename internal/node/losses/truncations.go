package losses

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/node/lossapi"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/replica"
)

// Truncations returns up to limit ranges of records that this broker has and their leaders lack,
// those at risk first. It leaves deleted topics out, and does no file work.
func (f *Finder) Truncations(limit int) (list []observe.Truncation) {
	im := f.o.Image()
	for _, dir := range f.o.Dirs {
		for _, k := range engine.KeptIn(dir) {
			if t := im.TopicByID(k.TopicID); t != nil {
				if path, err := filepath.Abs(k.Path); err == nil {
					k.Path = path
				}
				list = append(list, observe.Truncation{Topic: t.Name, Partition: k.Partition, From: k.From, To: k.To, AtRisk: k.AtRisk, Path: k.Path})
			}
		}
	}
	f.o.Table.Each(func(p *replica.Partition) bool {
		if from, halted := p.HaltedAt(); halted {
			list = append(list, observe.Truncation{Topic: p.Topic.Name, Partition: p.Index, From: from, To: p.Log().LogEnd(), AtRisk: true, Halted: true})
		}
		return true
	})
	slices.SortFunc(list, func(a, b observe.Truncation) int {
		switch {
		case a.AtRisk && !b.AtRisk:
			return -1
		case b.AtRisk && !a.AtRisk:
			return 1
		}
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.From, b.From))
	})
	return list[:min(len(list), limit)]
}

// addTruncations adds the truncations to a list of losses.
func (f *Finder) addTruncations(list []lossapi.Partition) []lossapi.Partition {
	index := map[lossapi.Name]int{}
	for i := range list {
		index[list[i].Name] = i
	}
	for _, t := range f.Truncations(lossapi.MaxPartitions - len(list)) {
		name := lossapi.Name{Topic: t.Topic, Partition: t.Partition}
		if _, listed := index[name]; !listed {
			index[name] = len(list)
			list = append(list, lossapi.Partition{Name: name, Broker: f.o.NodeID, Lost: []lossapi.Range{}})
		}
		p := &list[index[name]]
		p.Truncated = append(p.Truncated, lossapi.Truncated{Range: lossapi.Range{From: t.From, To: t.To}, Path: t.Path})
	}
	return list
}

// acceptTruncations ends the reports of a partition's truncations. found is false if it had none.
func (f *Finder) acceptTruncations(name lossapi.Name) (found bool, err error) {
	t := f.o.Image().TopicByName(name.Topic)
	if t == nil {
		return false, nil
	}
	for _, dir := range f.o.Dirs {
		had, err := engine.AcceptKept(dir, t.ID, name.Partition)
		if err != nil {
			return false, err
		}
		found = found || had
	}
	if p := f.o.Table.Lookup(name.Topic, name.Partition); p != nil && p.ResumeHalted() {
		found = true
	}
	if found {
		f.o.Log.Warn("an operator has accepted the loss of truncated records", "topic", name.Topic, "partition", name.Partition)
	}
	return found, nil
}
