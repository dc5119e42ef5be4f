package backup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// deletedTopic is a topic that the cluster has deleted, as the last backup before that had it.
type deletedTopic struct {
	Name       string            `json:"name"`
	ID         wire.UUID         `json:"topic_id"`
	Config     map[string]string `json:"config,omitempty"`
	Replicas   int               `json:"replicas"`
	Noticed    time.Time         `json:"noticed"` // moment of the first backup after the deletion
	Until      time.Time         `json:"kept_until"`
	Partitions []*partition      `json:"partitions"`
	// OwnFrom is meta.TopicCopy.OwnFrom if a cluster link had created the topic.
	OwnFrom int32 `json:"own_from,omitempty"`
}

// DeletedTopic describes a topic that the backup has, although the cluster has deleted it.
type DeletedTopic struct {
	Topic      string    `json:"topic"`
	RestoredAs string    `json:"restored_as"` // differs from Topic if another topic has that name
	Until      time.Time `json:"kept_until"`
	// Refers means that the older records are in segments, which the cluster deletes after its own
	// delay.
	Refers bool `json:"refers"`
}

func (d *deletedTopic) refers() bool {
	return slices.ContainsFunc(d.Partitions, func(p *partition) bool { return p.TieredTo > 0 })
}

// keepDeleted returns the deleted topics that stay in the backup of a moment.
func (s *saver) keepDeleted(moment time.Time) (kept []*deletedTopic) {
	list, found := slices.Clone(s.previous.Deleted), map[wire.UUID]*deletedTopic{}
	for _, p := range s.previous.Partitions {
		if s.source.image.TopicByID(p.TopicID) != nil || meta.Internal(p.Topic) {
			continue
		}
		d := found[p.TopicID]
		if d == nil {
			t := s.previous.image.TopicByID(p.TopicID)
			d = &deletedTopic{Name: t.Name, ID: t.ID, Config: t.Config, Replicas: len(t.Partitions[0].Replicas), Noticed: moment, Until: moment}
			if t.Copy != nil {
				d.OwnFrom = t.Copy.OwnFrom
			}
			found[p.TopicID], list = d, append(list, d)
		}
		d.Partitions = append(d.Partitions, p)
	}
	for _, d := range list {
		if s.options.KeepDeleted != nil {
			s.setExpiry(d, moment)
		}
		switch {
		case s.source.image.TopicByID(d.ID) != nil: // newer metadata has returned
		case d.Until.After(moment):
			for _, p := range d.Partitions {
				s.dropDamaged(p)
				p.Settled, p.Lost = p.End, ""
			}
			kept = append(kept, d)
		case found[d.ID] == nil:
			s.note("the time to keep the deleted topic %s is over, so the new backup does not have it", d.Name)
		case s.source.image.TopicByName(d.Name) == nil:
			s.note("topic %s was deleted in the cluster, so the new backup does not have it", d.Name)
		default:
			s.note("topic %s was deleted and created again in the cluster, so the new backup has only the new one", d.Name)
		}
	}
	return kept
}

// setExpiry applies Options.KeepDeleted to a deleted topic.
func (s *saver) setExpiry(d *deletedTopic, moment time.Time) {
	until := d.Noticed.Add(*s.options.KeepDeleted)
	removesEarly := d.Until.After(moment) && !until.After(moment)
	if s.options.KeepDeletedInDoubt && removesEarly && moment.Sub(d.Noticed) > day {
		s.warnings = append(s.warnings, fmt.Sprintf("--keep-deleted of %s would remove the topic %s, which was deleted over a day ago, so it stays; %s",
			text.Duration(*s.options.KeepDeleted), d.Name, unitHint))
		return
	}
	d.Until = until
}

// reviveDeleted adds the deleted topics to the image and to the partitions of a manifest, which
// must not be written afterwards.
func (m *manifest) reviveDeleted() (err error) {
	nodes, _ := nodesOf(m.image)
	brokers := slices.DeleteFunc(slices.Clone(nodes), func(id int32) bool { return m.image.Broker(id) == nil })
	if len(brokers) == 0 {
		brokers = nodes
	}
	for _, d := range slices.Backward(m.Deleted) { // the last one of a name gets that name
		name := d.Name
		if m.image.TopicByName(name) != nil {
			const maxName = 249
			suffix := "-deleted-" + d.ID.String()
			name = name[:min(len(name), maxName-len(suffix))] + suffix
		}
		records := []meta.Record{meta.TopicRecord{Name: name, ID: d.ID}}
		for i, p := range d.Partitions {
			if p.TopicID != d.ID || p.Topic != d.Name || int(p.Number) != i || d.Replicas < 1 || len(brokers) == 0 {
				return fmt.Errorf("its deleted topic %s is not valid", d.Name)
			}
			state := meta.Partition{LeaderEpoch: max(p.Last.LeaderEpoch, p.list.EpochAt(p.TieredTo-1), d.OwnFrom, 0), Leader: brokers[i%len(brokers)]}
			for j := range min(d.Replicas, len(brokers)) {
				state.Replicas = append(state.Replicas, brokers[(i+j)%len(brokers)])
			}
			state.ISR = state.Replicas
			records = append(records, meta.PartitionRecord{TopicID: d.ID, Number: p.Number, Partition: state})
		}
		if d.OwnFrom > 0 {
			records = append(records, meta.TopicCopyRecord{TopicID: d.ID, Copy: meta.TopicCopy{OwnFrom: d.OwnFrom, State: meta.FailedOver}})
		}
		for _, setting := range slices.Sorted(maps.Keys(d.Config)) {
			records = append(records, meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: name}, Name: setting, Value: d.Config[setting]})
		}
		if m.image, err = m.image.Apply(records, m.image.Index()+1); err != nil {
			return fmt.Errorf("its deleted topic %s: %w", d.Name, err)
		}
		m.Partitions = append(m.Partitions, d.Partitions...)
	}
	return nil
}

// deletedTopics describes the topics that reviveDeleted has added.
func (m *manifest) deletedTopics() []DeletedTopic {
	list := []DeletedTopic{}
	for _, d := range m.Deleted {
		list = append(list, DeletedTopic{d.Name, m.image.TopicByID(d.ID).Name, d.Until, d.refers()})
	}
	slices.SortFunc(list, func(a, b DeletedTopic) int { return cmp.Compare(a.RestoredAs, b.RestoredAs) })
	return list
}
