package admin

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/broker"
)

// keepIdleTopics is the time for which a topic keeps its series after its last traffic. Without it,
// active topics would displace each other in each scrape.
const keepIdleTopics = 5 * time.Minute

// topicChoice remembers the traffic of topics between scrapes. If the limit of series has no room for
// all topics, those that have been idle for the longest time are left out.
//
// Prometheus sees only the increase between two samples of a series. So the traffic between two
// scrapes counts for a topic only if both show it, and otherwise for the rest.
type topicChoice struct {
	topics map[string]*topicHistory
	rest   broker.Counts
}

type topicHistory struct {
	counts         broker.Counts
	size           int64 // a follower counts no traffic, but its log grows
	seen, lastUsed time.Time
	shown          bool
	// sinceReturn is the traffic since the topic has regained its series. It is nil if the topic has
	// never been left out.
	sinceReturn *broker.Counts
}

func volumeOf(c *broker.Counts) int64 { return c.BytesIn + c.BytesOut + c.Produces }

// addIncrease adds the traffic between two readings to a sum.
func addIncrease(sum, before, after *broker.Counts) {
	sum.BytesIn += max(after.BytesIn-before.BytesIn, 0)
	sum.BytesOut += max(after.BytesOut-before.BytesOut, 0)
	sum.RecordsIn += max(after.RecordsIn-before.RecordsIn, 0)
}

// choose reorders the topics of a scrape, and splits them into those that are shown and the
// others. most limits the number of shown topics.
func (c *topicChoice) choose(all []broker.TopicStats, most int, now time.Time) (shown, others []broker.TopicStats) {
	c.noteActivity(all, now)
	isOver := len(all) > most
	if isOver {
		stays := func(h *topicHistory) float64 { return truth(h.shown && now.Sub(h.lastUsed) < keepIdleTopics) }
		// Among equals the topics of the last scrape stay, so that their series have no gaps.
		slices.SortStableFunc(all, func(a, b broker.TopicStats) int {
			x, y := c.topics[a.Name], c.topics[b.Name]
			return cmp.Or(cmp.Compare(stays(y), stays(x)), y.lastUsed.Compare(x.lastUsed), cmp.Compare(truth(y.shown), truth(x.shown)),
				cmp.Compare(volumeOf(&b.Sum.Counts), volumeOf(&a.Sum.Counts)))
		})
	}
	for i := range all {
		h, counts := c.topics[all[i].Name], &all[i].Sum.Counts
		if continues := h.shown && i < most; isOver && !continues {
			addIncrease(&c.rest, &h.counts, counts)
			h.sinceReturn = new(broker.Counts)
		} else if h.sinceReturn != nil {
			addIncrease(h.sinceReturn, &h.counts, counts)
		}
		h.shown, h.counts = i < most, *counts
	}
	most = min(most, len(all))
	return all[:most], all[most:]
}

// noteActivity updates the times of the topics, and forgets those that are gone.
func (c *topicChoice) noteActivity(all []broker.TopicStats, now time.Time) {
	isFirst := c.topics == nil
	if isFirst {
		c.topics = map[string]*topicHistory{}
	}
	for i := range all {
		t := &all[i]
		h := c.topics[t.Name]
		if h == nil {
			h = &topicHistory{size: t.Sum.Size, shown: isFirst}
			c.topics[t.Name] = h
		}
		if volumeOf(&t.Sum.Counts) != volumeOf(&h.counts) || t.Sum.Size > h.size {
			h.lastUsed = now
		}
		h.seen, h.size = now, t.Sum.Size
	}
	maps.DeleteFunc(c.topics, func(_ string, h *topicHistory) bool { return !h.seen.Equal(now) })
}

// trafficOf returns the counters of a topic that choose has shown.
func (c *topicChoice) trafficOf(t *broker.TopicStats) *broker.Counts {
	return cmp.Or(c.topics[t.Name].sinceReturn, &t.Sum.Counts)
}
