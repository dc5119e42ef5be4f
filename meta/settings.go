package meta

import (
	"slices"
	"strings"
)

// Topic settings that the controller itself uses.
const (
	minISRSetting     = "min.insync.replicas"
	durabilitySetting = "millrace.durability"
)

// followSettings returns the records that must lie in one batch with the changed settings.
//
// If min.insync.replicas is lowered, the high watermark may advance without the eligible replicas
// outside the ISR. They are then no longer eligible. Kafka forgets them after every change of the
// setting.
//
// If a topic switches to fsync, the image remembers the offset of that change (see durable.go).
// A topic also switches through flush.* or log.flush.*, or when the cluster reaches
// FlushSettingsLevel.
func followSettings(im *Image, settings []Record, rules *Rules) (rs []Record) {
	if !slices.ContainsFunc(settings, changesMinISROrDurability) {
		return nil
	}
	next, err := im.Apply(settings, im.Index()+1)
	if err != nil { // the quorum will refuse the settings, too, so nothing changes
		return nil
	}
	before, after := rules.topics(im), rules.topics(next)
	var switched []*Topic
	for _, t := range affectedTopics(im, settings) {
		is := after(next.TopicByID(t.ID))
		if is.Fsync && !before(t).Fsync {
			switched = append(switched, t)
		}
		for i := range t.Partitions {
			if len(t.Partitions[i].ELR) == 0 && t.Partitions[i].Comparison == nil {
				continue
			}
			if r, ok := newChange(next, t, int32(i), is).record(); ok {
				rs = append(rs, r)
			}
		}
	}
	return append(rs, durableRecords(next, switched)...)
}

// affectedTopics returns the topics whose rules the settings may change, ordered by name.
func affectedTopics(im *Image, settings []Record) (topics []*Topic) {
	for _, r := range settings {
		c, ok := r.(ConfigRecord)
		switch {
		case raisesLevel(r), ok && c.Resource.Type == BrokerResource:
			return slices.Collect(im.EachTopic)
		case ok && c.Resource.Type == TopicResource:
			if t := im.TopicByName(c.Resource.Name); t != nil {
				topics = append(topics, t)
			}
		}
	}
	slices.SortFunc(topics, func(a, b *Topic) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(topics)
}

func changesMinISROrDurability(r Record) bool {
	c, ok := r.(ConfigRecord)
	return raisesLevel(r) || (ok && (c.Name == minISRSetting || c.Name == durabilitySetting || strings.Contains(c.Name, "flush.")))
}

func raisesLevel(r Record) bool {
	f, ok := r.(FeatureLevelRecord)
	return ok && f.Name == LevelFeature
}
