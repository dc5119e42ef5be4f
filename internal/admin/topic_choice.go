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
	rest   flow
	first  time.Time // of the first scrape
}

// flow has the counters that traffic writes.
type flow struct{ bytesIn, bytesOut, recordsIn int64 }

func flowOf(c *broker.Counts) flow { return flow{c.BytesIn, c.BytesOut, c.RecordsIn} }

// addIncrease adds the traffic between two readings.
func (f *flow) addIncrease(before, after flow) {
	f.bytesIn += max(after.bytesIn-before.bytesIn, 0)
	f.bytesOut += max(after.bytesOut-before.bytesOut, 0)
	f.recordsIn += max(after.recordsIn-before.recordsIn, 0)
}

// topicHistory is small, because a broker may have 100,000 topics.
type topicHistory struct {
	last flow
	// counted is what the series show: all traffic, or that since the topic was last left out.
	counted           flow
	volume            int64
	size              int64         // a follower counts no traffic, but its log grows
	seen, lastUsed    time.Duration // since the first scrape
	shown, wasLeftOut bool
}

// neverUsed is the lastUsed of a topic without any traffic.
const neverUsed = -keepIdleTopics

// chosenTopic is a topic that gets series.
type chosenTopic struct {
	broker.TopicStats
	*topicHistory
}

// choose returns the topics that a scrape shows, and the number and the sum of the others. each visits
// all topics, of which choose holds at most twice as many as it may show.
func (c *topicChoice) choose(each func(func(*broker.TopicStats)), most int, at time.Time) (shown []chosenTopic, omitted int, others broker.PartitionStats) {
	isFirst := c.topics == nil
	if isFirst {
		c.topics, c.first = map[string]*topicHistory{}, at
	}
	now := at.Sub(c.first)
	leaveOut := func(t *broker.TopicStats, h *topicHistory) {
		c.countForRest(t, h)
		h.shown = false
		others.Add(&t.Sum)
		omitted++
	}
	trim := func() {
		slices.SortStableFunc(shown, func(a, b chosenTopic) int { return a.compare(b.topicHistory, now) })
		for i := most; i < len(shown); i++ {
			leaveOut(&shown[i].TopicStats, shown[i].topicHistory)
		}
		shown = shown[:most]
	}
	each(func(t *broker.TopicStats) {
		h := c.noteActivity(t, now, isFirst)
		if most == 0 || (omitted > 0 && h.compare(shown[most-1].topicHistory, now) >= 0) {
			leaveOut(t, h)
			return
		}
		shown = append(shown, chosenTopic{*t, h})
		shown[len(shown)-1].Partitions = slices.Clone(t.Partitions)
		if len(shown)-most == most {
			trim()
		}
	})
	if len(shown) > most {
		trim()
	}
	for i := range shown {
		c.show(&shown[i], omitted > 0)
	}
	maps.DeleteFunc(c.topics, func(_ string, h *topicHistory) bool { return h.seen != now })
	return shown, omitted, others
}

// noteActivity updates the times of a topic, and returns its history.
func (c *topicChoice) noteActivity(t *broker.TopicStats, now time.Duration, isFirst bool) *topicHistory {
	h := c.topics[t.Name]
	if h == nil {
		h = &topicHistory{size: t.Sum.Size, lastUsed: neverUsed, shown: isFirst}
		c.topics[t.Name] = h
	}
	volume := t.Sum.Counts.BytesIn + t.Sum.Counts.BytesOut + t.Sum.Counts.Produces
	if volume != h.volume || t.Sum.Size > h.size {
		h.lastUsed = now
	}
	h.seen = now
	h.size, h.volume = t.Sum.Size, volume
	return h
}

// compare is negative if h has the better claim to series. Among equals the topics of the last scrape
// stay, so that their series have no gaps.
func (h *topicHistory) compare(other *topicHistory, now time.Duration) int {
	stays := func(h *topicHistory) float64 { return truth(h.shown && now-h.lastUsed < keepIdleTopics) }
	return cmp.Or(cmp.Compare(stays(other), stays(h)), cmp.Compare(other.lastUsed, h.lastUsed),
		cmp.Compare(truth(other.shown), truth(h.shown)), cmp.Compare(other.volume, h.volume))
}

// countForRest gives the traffic of a topic since the last scrape to the rest.
func (c *topicChoice) countForRest(t *broker.TopicStats, h *topicHistory) {
	present := flowOf(&t.Sum.Counts)
	c.rest.addIncrease(h.last, present)
	h.last, h.counted = present, flow{}
	h.wasLeftOut = true
}

// show updates the counters of a topic that gets series. hasRest means that others are left out.
func (c *topicChoice) show(t *chosenTopic, hasRest bool) {
	present := flowOf(&t.Sum.Counts)
	switch {
	case hasRest && !t.shown:
		c.countForRest(&t.TopicStats, t.topicHistory)
	case t.wasLeftOut:
		t.counted.addIncrease(t.last, present)
	default:
		t.counted = present
	}
	t.last, t.shown = present, true
}
