package events

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/loglevel"
)

// A flood must neither fill the log nor hide other events. So each kind has limits of its own, and
// one object can use only a part of them. Audited kinds are neither merged nor omitted.
const (
	// Equal events are merged until the end of the window, which begins with the first event.
	window = time.Minute
	// These are the numbers of different events in one window. Further events are only counted.
	windowPerKind   = 300
	windowPerObject = 50
	// One change can delete the data of all topics or groups, and each owner must find their event.
	windowPerLoss = 10_000
	// These are the numbers of events that stay in memory when a kind is trimmed.
	keptPerKind   = 1000
	keptPerObject = 100
	trimAt        = keptPerKind + keptPerKind/5

	// maxWaitingLines limits the lines of merged kinds that wait for a log which has stalled.
	maxWaitingLines = 2 * windowPerLoss
	// These are the longest times for which the log delays a response and the shutdown.
	logPatience   = 100 * time.Millisecond
	flushPatience = 2 * time.Second
)

// List has the newest events of one node, and writes each of them to the log. Any goroutine may
// call its methods, also an event loop: they take only a leaf lock, and another goroutine writes
// the lines. A list without recent events has neither a goroutine nor a timer.
type List struct {
	node    int32
	log     *slog.Logger
	audit   *slog.Logger // see UseAuditLog
	started time.Time
	jobs    queue // see Later
	lines   queue
	bulk    queue // the lines of bulk entries, which wait for a slow reader of the log

	mu       sync.Mutex
	sequence int64
	kept     map[Kind]*history

	// These fields describe the current window.
	windowEnd time.Time
	mergeable map[identity]*entry
	perKind   map[identity]int // the keys are those of Event.class
	perObject map[identity]int // only the kind and the object of the key are set
	timer     *time.Timer      // logs the repetitions at the end of the window; nil if there are none
}

// history has the events of one kind, in the order of their first occurrence.
type history struct {
	entries []*entry
	dropped time.Time // latest occurrence of an event that was removed
}

// entry is an event with the parts of its sums that are in the log already.
type entry struct {
	Event
	loggedCount, loggedRecords int64
	isDropped                  bool // the history has removed it, but it may still be merged
	isBulk                     bool // it is beyond windowPerKind, or has the cause WithTheirTopic
}

// NewList returns the empty list of a node.
func NewList(node int32, log *slog.Logger) *List {
	return &List{node: node, log: log, audit: log, started: time.Now(), kept: map[Kind]*history{}}
}

// UseAuditLog writes the events of administration to a logger with a level of its own, so that a quiet
// log still says who has deleted a topic. No event is logged while that level is above INFO. The call
// must precede the first event.
func (l *List) UseAuditLog(audit *slog.Logger) { l.audit = audit }

// Add records an event. It sets the count and the time unless the event has them. It copies the
// texts, so they may be views of a request.
func (l *List) Add(e Event) {
	now := time.Now()
	if e.At.IsZero() {
		e.At = now
	}
	e.Last = e.At
	e.Count = max(e.Count, 1)
	e = e.withTexts(cut)
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.Kind.isAudited() {
		l.logLocked(l.keepLocked(&e, false))
		return
	}
	if !now.Before(l.windowEnd) {
		l.endWindowLocked()
		l.windowEnd = now.Add(window)
		l.mergeable = map[identity]*entry{}
		l.perKind = map[identity]int{}
		l.perObject = map[identity]int{}
	}
	x := l.mergeable[e.identity()]
	if x == nil && l.perObject[identity{kind: e.Kind, object: e.Object}] >= windowPerObject {
		e = e.omitted(e.Object)
		x = l.mergeable[e.identity()]
	}
	if x == nil && l.perKind[e.class()] >= e.Kind.mostPerWindow() {
		e = e.omitted(Object{})
		x = l.mergeable[e.identity()]
	}
	if x != nil {
		l.repeatLocked(x, &e, now)
		return
	}
	x = l.keepLocked(&e, e.Cause == WithTheirTopic || (l.perKind[e.class()] >= windowPerKind && !e.Omitted))
	l.mergeable[x.identity()] = x
	l.perKind[x.class()]++
	l.perObject[identity{kind: x.Kind, object: x.Object}]++
	l.logLocked(x)
}

// class returns the key under which an event counts towards mostPerWindow. Each cause of
// LimitReached has its own key. Otherwise an application that keeps creating groups, for example,
// would use up the window and hide the refusals at other limits. WithTheirTopic has one, too.
func (e *Event) class() identity {
	if e.Kind == LimitReached || e.Cause == WithTheirTopic {
		return identity{kind: e.Kind, cause: e.Cause}
	}
	return identity{kind: e.Kind}
}

// omitted returns the event that counts e in its place. It has the same class.
func (e *Event) omitted(of Object) Event {
	const why = "further events are only counted, because there were too many different ones within a minute"
	x := Event{At: e.At, Last: e.Last, Count: e.Count, Kind: e.Kind, Object: of, Records: e.Records, Omitted: true, Cause: why}
	if cause := e.class().cause; cause != "" {
		x.Cause, x.Detail = cause, "("+why+")"
	}
	return x
}

// repeatLocked merges a repetition. It gets a line when the count has grown tenfold, and otherwise
// at the end of the window.
func (l *List) repeatLocked(x *entry, e *Event, now time.Time) {
	x.merge(e)
	if x.isDropped {
		l.kept[x.Kind].noteDropped(x)
	}
	if x.Count >= 10*x.loggedCount {
		l.logLocked(x)
	}
	if l.timer != nil {
		return
	}
	end := l.windowEnd
	l.timer = time.AfterFunc(end.Sub(now), func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.windowEnd.Equal(end) {
			l.endWindowLocked()
		}
	})
}

// endWindowLocked logs the repetitions that have no line yet.
func (l *List) endWindowLocked() {
	if l.timer != nil {
		l.timer.Stop()
		l.timer = nil
	}
	var repeated []*entry
	for _, x := range l.mergeable {
		if x.Count > x.loggedCount {
			repeated = append(repeated, x)
		}
	}
	slices.SortFunc(repeated, func(a, b *entry) int { return a.Last.Compare(b.Last) })
	for _, x := range repeated {
		l.logLocked(x)
	}
	l.windowEnd = time.Time{}
	l.mergeable = nil
}

// keepLocked stores a copy of a new event.
func (l *List) keepLocked(e *Event, isBulk bool) *entry {
	l.sequence++
	x := &entry{Event: e.Clone(), isBulk: isBulk}
	x.Node, x.Sequence = l.node, l.sequence
	h := l.kept[x.Kind]
	if h == nil {
		h = new(history)
		l.kept[x.Kind] = h
	}
	h.entries = append(h.entries, x)
	if len(h.entries) >= trimAt {
		h.trim()
	}
	return x
}

// trim removes the oldest events, first those of bulk deletions, and then those of the objects that
// have many.
func (h *history) trim() {
	counts := make(map[Object]int, len(h.entries))
	for _, x := range h.entries {
		counts[x.Object]++
	}
	excess := len(h.entries) - keptPerKind
	remove := func(chosen func(*entry) bool) {
		h.entries = slices.DeleteFunc(h.entries, func(x *entry) bool {
			if excess == 0 || !chosen(x) {
				return false
			}
			excess--
			counts[x.Object]--
			h.noteDropped(x)
			return true
		})
	}
	remove(func(x *entry) bool { return x.isBulk })
	remove(func(x *entry) bool { return counts[x.Object] > keptPerObject })
	remove(func(*entry) bool { return true })
}

func (h *history) noteDropped(x *entry) {
	x.isDropped = true
	if x.Last.After(h.dropped) {
		h.dropped = x.Last
	}
}

// logLocked queues a line for the occurrences since the last line of the entry.
func (l *List) logLocked(x *entry) {
	lines, ctx := &l.lines, context.Background()
	if x.isBulk {
		lines, ctx = &l.bulk, loglevel.Bulk
	}
	if lines.length() >= maxWaitingLines && !x.Kind.isAudited() {
		return
	}
	e := x.Event
	e.Count -= x.loggedCount
	e.Records -= x.loggedRecords
	x.loggedCount, x.loggedRecords = x.Count, x.Records
	lines.add(func() { l.write(ctx, &e) })
}

func (l *List) write(ctx context.Context, e *Event) {
	args := []any{"event", string(e.Kind)}
	for _, field := range [...][2]string{
		{"group", e.Group}, {"topic", e.Topic}, {"transactionalID", e.Transaction}, {"resource", e.Resource}, {"what", e.sentence()},
		{"reason", e.Reason}, {"clientID", e.ClientID}, {"host", e.Host}, {"principal", e.Principal}, {"member", e.Member},
	} {
		if field[1] != "" {
			args = append(args, field[0], field[1])
		}
	}
	if e.Count > 1 {
		args = append(args, "count", e.Count)
	}
	if e.Kind.isAudited() {
		l.audit.Info(e.Kind.info().message, args...)
	} else if l.audit.Enabled(ctx, slog.LevelInfo) {
		l.log.InfoContext(ctx, e.Kind.info().message, args...)
	}
}

// Later runs a job that finds events on another goroutine, after the earlier jobs. It is for the
// goroutines of the quorum and of coordinators, which have no time to describe a large change.
func (l *List) Later(job func()) { l.jobs.add(job) }

// AfterLogged calls done on another goroutine when the events so far are in the log, including
// those of Later, but without bulk entries. A log that stalls delays it by at most logPatience.
func (l *List) AfterLogged(done func()) { l.afterLogged(logPatience, done) }

func (l *List) afterLogged(patience time.Duration, done func()) {
	timer := time.AfterFunc(patience, done)
	l.jobs.add(func() {
		l.lines.add(func() {
			if timer.Stop() {
				done()
			}
		})
	})
}

// Flush logs the repetitions that have no line yet, and waits for all lines but those of bulk entries.
// A node calls it when it stops.
func (l *List) Flush() {
	l.Later(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.endWindowLocked()
	})
	l.awaitLines(flushPatience)
}

func (l *List) awaitLines(patience time.Duration) {
	logged := make(chan struct{})
	l.afterLogged(patience, func() { close(logged) })
	<-logged
}

// FlushBulk waits for the lines of bulk entries. After flushPatience it drops the rest, and logs their
// number. A node calls it once, after the last Flush.
func (l *List) FlushBulk() {
	logged := make(chan struct{})
	l.bulk.add(func() { close(logged) })
	select {
	case <-logged:
	case <-time.After(flushPatience):
	}
	if n := l.bulk.dropWaiting() - 1; n > 0 { // the last job is no line, but closes logged
		l.lines.add(func() {
			l.log.Warn("events were not logged before the stop, because the log was not read in time", "lines", n)
		})
		l.awaitLines(logPatience)
	}
}

// Select returns the events that match a filter, in no order. The list has all such events from the
// time completeSince on, which lies after those that were dropped or only counted.
func (l *List) Select(f *Filter) (list []Event, completeSince time.Time) {
	now, completeSince := time.Now(), l.started
	for _, k := range kinds {
		if !f.selectsKind(k.kind) {
			continue
		}
		l.mu.Lock() // for one kind at a time, because event loops may wait
		if h := l.kept[k.kind]; h != nil {
			for _, x := range h.entries {
				if !f.selectsAmongKind(&x.Event) {
					continue
				}
				if f.Since <= 0 || now.Sub(x.Last) <= f.Since {
					list = append(list, x.Event)
				}
				if x.Omitted && x.Last.After(completeSince) {
					completeSince = x.Last
				}
			}
			if h.dropped.After(completeSince) {
				completeSince = h.dropped
			}
		}
		l.mu.Unlock()
	}
	return list, completeSince
}
