// Package churn follows the events of a group coordinator. It counts rebalances, and finds the groups
// that keep rebalancing.
//
// The number of rebalances cannot tell such a group from a rolling deployment, which causes two for
// each member. But a deployment replaces each member once, and the new members stay. So the package
// counts rounds: a round ends when a member departs that has joined since the end of the previous
// round. A deployment of any size ends one round at most, while a member in a crash loop, or one that
// keeps missing its poll timeout, ends one with each departure.
//
// Members can also start rebalances without departing. Cooperative assignors do so after each change of
// the membership, so these rejoins count only while the members stay the same.
//
// Each run of a scheduled job ends a round, too. So a pause without members begins the count again, unless
// the group is stuck (progress.go).
package churn

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/observe"
)

const (
	// A group keeps rebalancing after this many rounds. The window has room for the rounds of a consumer
	// with the default max.poll.interval.ms of five minutes.
	rounds, roundsWindow = 4, 30 * time.Minute
	// It also does after this many rejoins. Kafka Streams rejoins every ten minutes on purpose.
	rejoins, rejoinsWindow = 8, 10 * time.Minute
	// jobPause is the time without members after which a join is the next run of a scheduled job.
	jobPause = 30 * time.Second

	// These limits bound the memory, because clients choose the number of groups and members.
	mostGroups, mostMembers = 10_000, 100_000
	mostReported            = 100
)

// A Watch has the recent history of the groups of a broker. Any goroutine may use it. It has no timer:
// its calls remove old history.
type Watch struct {
	now  func() int64 // monotonic time in ms
	seed maphash.Seed

	mu      sync.Mutex
	groups  map[string]*history
	members int // size of all history.newcomers
	sweptAt time.Duration
	totals  Totals
}

// Totals has counters since the start of the broker.
type Totals struct {
	Rebalances     map[string]int64 // completed rebalances by the type of the group
	ExpiredOffsets int64
}

type history struct {
	seenAt time.Duration
	// newcomers has hashes of the members that have joined in this round.
	newcomers       map[uint64]struct{}
	rounds, rejoins series
	// resubscribed means that the running rebalance was counted already. Each member reports the same
	// change of a subscription.
	resubscribed bool
	// emptiedAt is the time at which the last member has stopped in good order, if isEmptied.
	isEmptied bool
	emptiedAt time.Duration
	joinedAt  time.Duration // time of the latest join
	progress
}

// A series has the times of the latest incidents, the oldest first, and the event of the last one.
type series struct {
	times []time.Duration
	last  *events.Event
}

// New returns a watch. now returns a monotonic time in ms.
func New(now func() int64) *Watch {
	return &Watch{now: now, seed: maphash.MakeSeed(), groups: map[string]*history{}, totals: Totals{Rebalances: map[string]int64{}}}
}

func (w *Watch) time() time.Duration { return time.Duration(w.now()) * time.Millisecond }

// Observe takes an event of the group coordinator, whose texts must not be views of a request. It does
// not block, so an event loop may call it.
func (w *Watch) Observe(e events.Event) {
	now := w.time()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sweepLocked(now)
	switch e.Kind {
	case events.OffsetsExpired:
		w.totals.ExpiredOffsets += int64(len(e.Partitions))
	case events.GroupDeleted:
		w.forgetLocked(e.Group)
	case events.Rebalanced:
		w.totals.Rebalances[e.GroupType]++
		if h := w.groups[e.Group]; h != nil {
			h.resubscribed = false
		}
	case events.Rejoined, events.SubscriptionChanged:
		if h := w.historyLocked(e.Group, now); e.Kind == events.Rejoined || !h.resubscribed {
			h.resubscribed = e.Kind == events.SubscriptionChanged
			h.rejoins.add(now, rejoins, e)
		}
	case events.Joined, events.Replaced, events.Left, events.SessionExpired, events.RebalanceTimedOut:
		w.changeMembersLocked(w.historyLocked(e.Group, now), now, &e)
	}
}

func (w *Watch) changeMembersLocked(h *history, now time.Duration, e *events.Event) {
	if h.isEmptied && now-h.emptiedAt >= jobPause && !h.isStuck {
		h.rounds = series{}
	}
	// A consumer that misses its poll timeout leaves, too. Java gives that reason, and the others are
	// recognised by their early return, or because the group is stuck.
	// An expired session passes for the end of a job only if all subscribed topics can be checked.
	last := e.LastMember
	isSilentJob := last != nil && last.SilentSession > 0 && len(last.Topics) <= events.MostMentions
	h.isEmptied = last != nil && (e.Kind == events.Left || isSilentJob) && !observe.MissedPoll(e)
	h.emptiedAt = now
	if h.isEmptied {
		h.ended = &run{topics: last.Topics, mayHaveFailed: e.Kind == events.SessionExpired || now-h.joinedAt >= last.PollInterval}
		if e.Kind == events.SessionExpired {
			h.emptiedAt -= last.SilentSession
		}
	}
	h.rejoins = series{}

	departed := e.Member
	if e.Kind == events.Replaced { // the event lacks the ID of the old member, but its cause names the instance
		departed = e.Cause
	}
	if _, isNewcomer := h.newcomers[maphash.String(w.seed, departed)]; isNewcomer && e.Kind != events.Joined {
		h.rounds.add(now, rounds, *e)
		w.clearNewcomersLocked(h)
	}
	if e.Kind == events.Joined || e.Kind == events.Replaced {
		h.joinedAt = now
		w.addNewcomerLocked(h, e.Member)
		w.addNewcomerLocked(h, departed)
	}
}

func (w *Watch) addNewcomerLocked(h *history, name string) {
	if w.members >= mostMembers {
		w.clearNewcomersLocked(h) // this only delays the end of the round
	}
	if h.newcomers == nil {
		h.newcomers = map[uint64]struct{}{}
	}
	before := len(h.newcomers)
	h.newcomers[maphash.String(w.seed, name)] = struct{}{}
	w.members += len(h.newcomers) - before
}

func (w *Watch) clearNewcomersLocked(h *history) {
	w.members -= len(h.newcomers)
	h.newcomers = nil
}

// historyLocked returns the history of a group that has an event now.
func (w *Watch) historyLocked(group string, now time.Duration) *history {
	if len(w.groups) >= mostGroups && w.groups[group] == nil {
		w.evictLocked()
	}
	h := w.groups[group]
	if h == nil {
		h = new(history)
		w.groups[group] = h
	}
	h.seenAt = now
	return h
}

// evictLocked forgets the group with the oldest last event among a few, so that many short-lived
// groups do not push out one that keeps rebalancing.
func (w *Watch) evictLocked() {
	oldest, looks := "", 0
	for group, h := range w.groups {
		if looks == 0 || h.seenAt < w.groups[oldest].seenAt {
			oldest = group
		}
		looks++
		if looks == 8 {
			break
		}
	}
	w.forgetLocked(oldest)
}

func (w *Watch) forgetLocked(group string) {
	if h := w.groups[group]; h != nil {
		w.clearNewcomersLocked(h)
		delete(w.groups, group)
	}
}

// sweepLocked forgets the groups without a recent event, once a minute.
func (w *Watch) sweepLocked(now time.Duration) {
	if now-w.sweptAt < time.Minute {
		return
	}
	w.sweptAt = now
	for group, h := range w.groups {
		if now-h.seenAt > roundsWindow {
			w.forgetLocked(group)
		}
	}
}

func (s *series) add(now time.Duration, most int, e events.Event) {
	if len(s.times) == most {
		s.times = slices.Delete(s.times, 0, 1)
	}
	s.times = append(s.times, now)
	s.last = &e
}

// continues reports whether the series has count incidents within a window, and has not ended. It has
// ended when the next incident is a minute later than twice its longest pause, which allows for the
// doubling delay of a supervisor.
func (s *series) continues(now time.Duration, count int, window time.Duration) bool {
	if len(s.times) < count || s.times[count-1]-s.times[0] > window {
		return false
	}
	var longest time.Duration
	for i := 1; i < count; i++ {
		longest = max(longest, s.times[i]-s.times[i-1])
	}
	return now-s.times[count-1] <= 2*longest+time.Minute
}

// Rebalancing returns the groups that keep rebalancing, sorted by name. Of very many it returns the
// first ones.
func (w *Watch) Rebalancing() (groups []observe.RebalancingGroup) {
	now := w.time()
	w.mu.Lock()
	w.sweepLocked(now)
	for _, h := range w.groups {
		s := &h.rounds
		switch {
		case h.isEmptied && !h.isStuck:
			continue
		case s.continues(now, rounds, roundsWindow):
		case h.rejoins.continues(now, rejoins, rejoinsWindow):
			s = &h.rejoins
		default:
			continue
		}
		groups = append(groups, observe.RebalancingGroup{Times: len(s.times), Within: now - s.times[0], Last: s.last})
	}
	w.mu.Unlock()
	slices.SortFunc(groups, func(a, b observe.RebalancingGroup) int { return cmp.Compare(a.Last.Group, b.Last.Group) })
	return groups[:min(len(groups), mostReported)]
}

// Totals returns the counters.
func (w *Watch) Totals() Totals {
	w.mu.Lock()
	defer w.mu.Unlock()
	return Totals{maps.Clone(w.totals.Rebalances), w.totals.ExpiredOffsets}
}
