package meta

import "slices"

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
// If a topic becomes durable, a power cut no longer takes records that replicas acknowledge from
// then on. It may still take records acknowledged earlier. So the image remembers the offset of
// that change, and compares it with the registration of a broker that returns after a power cut.
func followSettings(im *Image, settings []Record, rules *Rules) (rs []Record) {
	if !slices.ContainsFunc(settings, changesMinISROrDurability) {
		return nil
	}
	next, err := im.Apply(settings, im.Index()+1)
	if err != nil { // the quorum will refuse the settings, too, so nothing changes
		return nil
	}
	before, after := rules.topics(im), rules.topics(next)
	durable := false
	im.EachTopic(func(t *Topic) bool {
		is := after(next.TopicByID(t.ID))
		durable = durable || (is.Fsync && !before(t).Fsync)
		for i := range t.Partitions {
			if len(t.Partitions[i].ELR) == 0 && t.Partitions[i].Comparison == nil {
				continue
			}
			if r, ok := newChange(next, t, int32(i), is).record(); ok {
				rs = append(rs, r)
			}
		}
		return true
	})
	if durable {
		rs = append(rs, DurableRecord{})
	}
	return rs
}

func changesMinISROrDurability(r Record) bool {
	c, ok := r.(ConfigRecord)
	return ok && (c.Name == minISRSetting || c.Name == durabilitySetting)
}
