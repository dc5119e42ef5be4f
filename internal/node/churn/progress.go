package churn

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
)

// progress tells a scheduled job from a lone consumer that exceeds its poll interval with each record.
// Both leave without a reason and return much later, but a job commits what it finds. A run is the time
// until a group loses its last member.
type progress struct {
	isStuck bool // the last judged run has moved no offset, although records wait
	// offsets is 1 plus the sum of the committed offsets after the last judged run, or at the first
	// sample. The added 1 reserves 0 for the time before the first sample.
	offsets int64
	ended   *run // the run that the next sample judges, or nil
}

type run struct {
	topics []string // some of the subscribed topics; nil if they are unknown
	// mayHaveFailed means that the member's session has expired, or that it has stayed long enough to
	// exceed its poll interval. Records in a partition without a committed offset count as unread only
	// then, because a job that starts at the log end skips them on purpose.
	mayHaveFailed bool
}

// Sample takes the lags of the groups, and judges the runs that have ended since the last call.
// setAges sets the age of the oldest unread record, which is 0 if the lag consists only of
// transaction markers. Sample may block.
func (w *Watch) Sample(groups []observe.Group, im *meta.Image, setAges func([]observe.Group)) {
	var unmoved []observe.Group
	for _, g := range groups {
		if r := w.takeUnmovedRun(g); r != nil {
			unmoved = append(unmoved, r.nextOffsets(g, im))
		}
	}
	if unmoved == nil {
		return
	}
	setAges(unmoved)
	now := w.time()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, g := range unmoved {
		if h := w.groups[g.Name]; h != nil {
			h.isStuck = hasUnreadRecord(g, now-h.joinedAt) // a later record may have come after the run
		}
	}
}

// hasUnreadRecord reports whether a group has an unread record that is older than age.
func hasUnreadRecord(g observe.Group, age time.Duration) bool {
	return slices.ContainsFunc(g.Topics, func(t observe.GroupTopic) bool {
		return slices.ContainsFunc(t.Partitions, func(p observe.Committed) bool { return p.Age > age })
	})
}

// takeUnmovedRun returns the run that has ended since the last sample, unless it has moved an offset.
func (w *Watch) takeUnmovedRun(g observe.Group) *run {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.groups[g.Name]
	if h == nil || (h.offsets != 0 && h.ended == nil) {
		return nil
	}
	before, ended := h.offsets, h.ended
	h.offsets, h.ended = 1, nil
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			h.offsets += p.Offset
		}
	}
	if h.offsets != before {
		h.isStuck = false
		return nil
	}
	return ended
}

// nextOffsets returns a copy of a group with the offsets at which the run should have read.
func (r *run) nextOffsets(g observe.Group, im *meta.Image) observe.Group {
	next := observe.Group{Name: g.Name}
	committed := map[observe.Record]bool{}
	for _, t := range g.Topics {
		if r.topics == nil || slices.Contains(r.topics, t.Topic) {
			next.Topics = append(next.Topics, observe.GroupTopic{Topic: t.Topic, Partitions: slices.Clone(t.Partitions)})
			for _, p := range t.Partitions {
				committed[observe.Record{Topic: t.Topic, Partition: p.Partition}] = true
			}
		}
	}
	for _, name := range r.topics {
		t, starts := im.TopicByName(name), observe.GroupTopic{Topic: name}
		for i := int32(0); r.mayHaveFailed && t != nil && t.Partition(i) != nil; i++ {
			if !committed[observe.Record{Topic: name, Partition: i}] {
				starts.Partitions = append(starts.Partitions, observe.Committed{Partition: i, Lag: 1})
			}
		}
		next.Topics = append(next.Topics, starts)
	}
	return next
}
