package admin

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/broker"
)

// topicChoice remembers the traffic of topics between scrapes. If the limit of series has no room for
// all topics, those that have been idle for the longest time are left out.
type topicChoice struct {
	scrapes int64
	topics  map[string]*topicHistory
	// rest has the traffic that topics had while they were left out. It is accumulated, because the
	// sum of those topics would fall when one of them returns, which Prometheus takes for a restart.
	rest broker.Counts
}

type topicHistory struct {
	counts         broker.Counts
	size           int64 // a follower counts no traffic, but its log grows
	seen, lastUsed int64 // numbers of scrapes
	shown          bool
}

func volumeOf(c *broker.Counts) int64 { return c.BytesIn + c.BytesOut + c.Produces }

// choose reorders the topics of a scrape, and splits them into those that are shown and the
// others. most limits the number of shown topics.
func (c *topicChoice) choose(all []broker.TopicStats, most int) (shown, others []broker.TopicStats) {
	if c.topics == nil {
		c.topics = map[string]*topicHistory{}
	}
	c.scrapes++
	for i := range all {
		t := &all[i]
		h := c.topics[t.Name]
		if h == nil {
			h = &topicHistory{size: t.Sum.Size}
			c.topics[t.Name] = h
		}
		if volumeOf(&t.Sum.Counts) != volumeOf(&h.counts) || t.Sum.Size > h.size {
			h.lastUsed = c.scrapes
		}
		h.seen, h.size = c.scrapes, t.Sum.Size
	}
	maps.DeleteFunc(c.topics, func(_ string, h *topicHistory) bool { return h.seen != c.scrapes })
	if len(all) > most {
		// Among equals the topics of the last scrape stay, so that their series have no gaps.
		slices.SortStableFunc(all, func(a, b broker.TopicStats) int {
			x, y := c.topics[a.Name], c.topics[b.Name]
			return cmp.Or(cmp.Compare(y.lastUsed, x.lastUsed), cmp.Compare(truth(y.shown), truth(x.shown)),
				cmp.Compare(volumeOf(&b.Sum.Counts), volumeOf(&a.Sum.Counts)))
		})
	}
	for i := range all {
		h, now := c.topics[all[i].Name], all[i].Sum.Counts
		h.shown = i < most
		if !h.shown {
			c.rest.BytesIn += max(now.BytesIn-h.counts.BytesIn, 0)
			c.rest.BytesOut += max(now.BytesOut-h.counts.BytesOut, 0)
			c.rest.RecordsIn += max(now.RecordsIn-h.counts.RecordsIn, 0)
		}
		h.counts = now
	}
	most = min(most, len(all))
	return all[:most], all[most:]
}
