package meta

import (
	"math"
	"slices"
)

const noLimit = math.MaxInt

// sweep applies the same change to all partitions for which concerns is true, ordered by topic
// name. It stops after limit records.
func (im *Image) sweep(rules *Rules, limit int, concerns func(p *Partition) bool, want func(c *change)) (rs []Record) {
	topics := rules.topics(im)
	im.EachTopic(func(t *Topic) bool {
		var of TopicRules
		known := false
		for i := range t.Partitions {
			if len(rs) == limit {
				return false
			}
			if !concerns(&t.Partitions[i]) {
				continue
			}
			if !known {
				of, known = topics(t), true
			}
			c := newChange(im, t, int32(i), of)
			c.useReports(rules)
			want(c)
			if r, ok := c.record(); ok {
				rs = append(rs, r)
			}
		}
		return true
	})
	return rs
}

// inSync selects the partitions that have the broker in their ISR.
func inSync(id int32) func(p *Partition) bool {
	return func(p *Partition) bool { return contains(p.ISR, id) }
}

// leaveISR returns a change that removes the broker from the ISR and lets it lead nothing. The
// broker may stay eligible, because it keeps its records.
func leaveISR(im *Image, id int32) func(c *change) {
	mayLead := func(other int32) bool { return other != id && im.active(other) }
	return func(c *change) {
		c.isr = minus(c.isr, id)
		c.mayLead = mayLead
	}
}

func contains(l []int32, id int32) bool { return slices.Contains(l, id) }
