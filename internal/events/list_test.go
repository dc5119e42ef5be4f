package events

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/millrace/millrace/internal/base/loglevel"
)

// testLog is a log whose writes wait while stalled is open.
type testLog struct {
	mu      sync.Mutex
	text    bytes.Buffer
	stalled chan struct{}
}

func (l *testLog) Write(line []byte) (int, error) {
	if l.stalled != nil {
		<-l.stalled
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

// lines returns the lines with a text, and the number of events that they stand for.
func (l *testLog) lines(with string) (lines, count int) {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	counted := regexp.MustCompile(` count=(\d+)\n`)
	for line := range strings.Lines(l.text.String()) {
		if !strings.Contains(line, with) {
			continue
		}
		n := 1
		if match := counted.FindStringSubmatch(line); match != nil {
			n, _ = strconv.Atoi(match[1])
		}
		lines++
		count += n
	}
	return lines, count
}

func withList(t *testing.T, test func(t *testing.T, l *List, log *testLog)) {
	synctest.Test(t, func(t *testing.T) {
		log := new(testLog)
		l := NewList(7, slog.New(slog.NewTextHandler(log, nil)))
		defer l.Flush()
		test(t, l, log)
	})
}

func joined(group, client string) Event {
	return Event{Kind: Joined, Object: Object{Group: group}, Client: Client{ClientID: client, Host: "10.0.0.1"}, Cause: "joined"}
}

func TestRepetitionsAreCounted(t *testing.T) {
	withList(t, func(t *testing.T, l *List, log *testLog) {
		e := Event{Kind: BatchRefused, Object: Object{Topic: "t"}, Cause: "MESSAGE_TOO_LARGE"}
		l.Add(e)
		if lines, _ := log.lines("topic=t"); lines != 1 || l.timer != nil {
			t.Fatalf("the first event has %d lines, and the timer %v", lines, l.timer)
		}
		if n := testing.AllocsPerRun(123_455, func() { l.Add(e) }); n > 0 {
			t.Errorf("a repetition allocates %v times", n)
		}
		time.Sleep(window)
		if lines, count := log.lines("topic=t"); lines != 7 || count != 123_457 || l.timer != nil {
			t.Errorf("%d lines count %d events, and the timer is %v", lines, count, l.timer)
		}
		l.Add(e)
		if list, _ := l.Select(&Filter{}); len(list) != 2 || list[0].Count != 123_457 || list[1].Count != 1 {
			t.Errorf("the list is %+v", list)
		}
	})
}

func TestOnlyEqualEventsMerge(t *testing.T) {
	withList(t, func(t *testing.T, l *List, log *testLog) {
		changes := []func(*Event){
			func(*Event) {}, func(e *Event) { e.Kind = Left }, func(e *Event) { e.Group = "h" }, func(e *Event) { e.ClientID = "d" },
			func(e *Event) { e.Host = "::1" }, func(e *Event) { e.Principal = "User:a" }, func(e *Event) { e.Cause = "c" }, func(e *Event) { e.Reason = "r" },
		}
		for _, change := range changes {
			e := joined("g", "c")
			change(&e)
			l.Add(e)
		}
		for range 2000 {
			l.Add(Event{Kind: TopicDeleted, Object: Object{Topic: "t"}})
		}
		if lines, _ := log.lines("group="); lines != len(changes) {
			t.Errorf("%d different events have %d lines", len(changes), lines)
		}
		if lines, _ := log.lines("topic=t"); lines != 2000 {
			t.Errorf("2,000 deletions have %d lines", lines)
		}
	})
}

func TestAFloodHidesNothing(t *testing.T) {
	withList(t, func(t *testing.T, l *List, log *testLog) {
		started := time.Now()
		l.Add(Event{Kind: TopicDeleted, Object: Object{Topic: "gone"}})
		l.Add(joined("early", "c"))
		const minutes, members = 30, 1000
		for minute := range minutes {
			time.Sleep(window)
			for i := range members {
				l.Add(joined("storm", fmt.Sprint(minute, "-", i)))
				l.Add(Event{Kind: BatchRefused, Object: Object{Topic: fmt.Sprint("t", minute, "-", i)}})
			}
			l.Add(joined("quiet", "c"))
		}
		l.Flush()
		if lines, count := log.lines("group=storm"); lines > minutes*(windowPerObject+4) || count != minutes*members {
			t.Errorf("the crash loop has %d lines, which count %d events", lines, count)
		}
		if lines, count := log.lines("batch-refused"); lines > minutes*(windowPerKind+4) || count != minutes*members {
			t.Errorf("the refusals have %d lines, which count %d events", lines, count)
		}
		if lines, _ := log.lines("group=quiet"); lines != minutes {
			t.Errorf("the other group has %d lines", lines)
		}
		for _, f := range []Filter{{Group: "early"}, {Topic: "gone", Kinds: []string{OfAdministration}}} {
			if list, _ := l.Select(&f); len(list) != 1 {
				t.Errorf("%+v selects %d events", f, len(list))
			}
		}
		if list, since := l.Select(&Filter{}); len(list) > 2*trimAt || !since.After(started) {
			t.Errorf("the list has %d events, and is complete since %v", len(list), since)
		}
		if _, since := l.Select(&Filter{Kinds: []string{string(TopicDeleted)}}); !since.Equal(started) {
			t.Errorf("the deletions are complete only since %v", since)
		}
		if list, _ := l.Select(&Filter{Group: "quiet", Since: 90 * time.Second}); len(list) != 2 {
			t.Errorf("the last 90 s have %d events", len(list))
		}
	})
}

func TestRefusalsAtOneLimitHideNoOtherLimit(t *testing.T) {
	withList(t, func(t *testing.T, l *List, log *testLog) {
		const names = 2 * windowPerKind
		for i := range names {
			l.Add(Event{Kind: LimitReached, Object: Object{Group: fmt.Sprint("report-", i)}, Cause: "groups are full"})
		}
		l.Add(Event{Kind: LimitReached, Object: Object{Transaction: "billing"}, Cause: "ids are full"})
		l.Flush()
		if lines, count := log.lines("groups are full"); lines > windowPerKind+4 || count != names {
			t.Errorf("the refused groups have %d lines, which count %d events", lines, count)
		}
		if lines, _ := log.lines("transactionalID=billing"); lines != 1 {
			t.Errorf("the refused id has %d lines", lines)
		}
	})
}

func TestEachGroupOfABulkDeletionIsLogged(t *testing.T) {
	withList(t, func(t *testing.T, l *List, log *testLog) {
		const groups = 2 * windowPerKind
		for i := range groups {
			l.Add(Event{Kind: GroupDeleted, Object: Object{Group: fmt.Sprint("report-", i)}})
		}
		l.Flush()
		l.FlushBulk()
		if lines, _ := log.lines("group=report-"); lines != groups {
			t.Errorf("%d deleted groups have %d lines", groups, lines)
		}
	})
}

func TestTheOffsetsOfADeletedTopicHideNoDeletionOfAClient(t *testing.T) {
	withList(t, func(t *testing.T, l *List, log *testLog) {
		l.Add(Event{Kind: OffsetsDeleted, Object: Object{Group: "earlier"}, Cause: "deleted"})
		for i := range windowPerLoss + 1 {
			l.Add(Event{Kind: OffsetsDeleted, Object: Object{Group: fmt.Sprint("report-", i)}, Cause: WithTheirTopic})
		}
		l.Add(Event{Kind: OffsetsDeleted, Object: Object{Group: "later"}, Cause: "deleted"})
		l.Flush()
		l.FlushBulk()
		for _, group := range []string{"earlier", "later"} {
			listed, _ := l.Select(&Filter{Group: group})
			isListed := slices.ContainsFunc(listed, func(e Event) bool { return e.Group == group })
			if lines, _ := log.lines("group=" + group); lines != 1 || !isListed {
				t.Errorf("the event of %s has %d lines; it is listed: %t", group, lines, isListed)
			}
		}
	})
}

func TestABulkDeletionLeavesEarlierDeletionsInTheList(t *testing.T) {
	withList(t, func(t *testing.T, l *List, _ *testLog) {
		l.Add(Event{Kind: GroupDeleted, Object: Object{Group: "earlier"}, Cause: "deleted"})
		for i := range windowPerLoss + 2*keptPerKind {
			l.Add(Event{Kind: GroupDeleted, Object: Object{Group: fmt.Sprint("report-", i)}, Cause: "deleted"})
		}
		l.Flush()
		l.FlushBulk()
		listed, _ := l.Select(&Filter{Group: "earlier"})
		if !slices.ContainsFunc(listed, func(e Event) bool { return e.Group == "earlier" }) {
			t.Errorf("the list has %v", listed)
		}
	})
}

func TestAStalledLogDelaysNoCaller(t *testing.T) {
	withList(t, func(t *testing.T, l *List, log *testLog) {
		log.stalled = make(chan struct{})
		l.Later(func() { l.Add(Event{Kind: TopicDeleted, Object: Object{Topic: "t"}}) })
		l.Add(joined("g", "c"))
		began, calls := time.Now(), make(chan time.Time, 2)
		l.AfterLogged(func() { calls <- time.Now() })
		if waited := (<-calls).Sub(began); waited != logPatience {
			t.Errorf("the response has waited for %v", waited)
		}
		close(log.stalled)
		if lines, _ := log.lines("event="); lines != 2 || len(calls) > 0 {
			t.Errorf("%d lines, and %d further calls", lines, len(calls))
		}
	})
}

func TestTextsAreCopiedCutAndQuoted(t *testing.T) {
	withList(t, func(t *testing.T, l *List, log *testLog) {
		frame := []byte("evil\n\x1b[2J" + strings.Repeat("é", 20_000))
		view := unsafe.String(&frame[0], len(frame))
		e := joined(view, view)
		e.Reason = view
		l.Add(e)
		name := string(frame)
		clear(frame)
		list, _ := l.Select(&Filter{Group: name, Client: name})
		if len(list) != 1 || len(list[0].Reason) > MaxName || !strings.HasSuffix(list[0].Reason, "é…") {
			t.Fatalf("the list is %+v", list)
		}
		lines, _ := log.lines("")
		if shown := list[0].Text() + list[0].Name() + list[0].Object.String(); lines != 1 || strings.ContainsAny(shown, "\n\x1b") {
			t.Errorf("%d lines, and the text %q", lines, shown)
		}
	})
}

func TestPartitionsAreSummedUp(t *testing.T) {
	withList(t, func(t *testing.T, l *List, _ *testLog) {
		var tally Tally
		for _, partitions := range [][]int32{{2, 0}, {1, 2}} {
			for _, p := range partitions {
				tally.Add(Event{Kind: Retention, Object: Object{Topic: "t"}, Cause: "deleted by age", Records: 500}, p)
			}
			tally.Drain(l.Add)
		}
		list, _ := l.Select(&Filter{})
		if len(list) != 1 || list[0].Count != 2 || list[0].Text() != "deleted by age: 2,000 records in 3 partitions (0-2)" {
			t.Errorf("the list is %+v", list)
		}
		if names := KindNames(); len(slices.Compact(slices.Sorted(slices.Values(names)))) != len(names) {
			t.Errorf("a name is ambiguous: %v", names)
		}
	})
}

func TestEachTopicHasItsRetentionEvent(t *testing.T) {
	withList(t, func(t *testing.T, l *List, log *testLog) {
		started := time.Now()
		time.Sleep(time.Second)
		deleted := func(i int) { l.Add(Event{Kind: Retention, Object: Object{Topic: fmt.Sprint("t", i)}, Records: 1}) }
		for i := range 400 {
			deleted(i)
		}
		if list, since := l.Select(&Filter{Topic: "t399"}); len(list) != 1 || list[0].Omitted || !since.Equal(started) {
			t.Errorf("the list is %+v, and complete since %v", list, since)
		}
		for i := 400; i < 3000; i++ {
			deleted(i)
		}
		if lines, _ := log.lines("topic=t"); lines != 3000 {
			t.Errorf("3,000 topics have %d lines", lines)
		}
		time.Sleep(time.Second)
		deleted(0) // it is merged with an event that is no longer in memory
		if list, since := l.Select(&Filter{Topic: "t0"}); len(list) == 0 && since.Before(time.Now()) {
			t.Errorf("the list lacks the event, but is complete since %v", since)
		}
	})
}

func TestAListIsCompleteOnlyAfterOmittedEvents(t *testing.T) {
	withList(t, func(t *testing.T, l *List, _ *testLog) {
		started := time.Now()
		time.Sleep(time.Second)
		for i := range windowPerObject + 1 {
			l.Add(joined("storm", fmt.Sprint(i)))
		}
		l.Add(joined("quiet", "c"))
		for group, want := range map[string]time.Time{"": time.Now(), "storm": time.Now(), "quiet": started} {
			if _, since := l.Select(&Filter{Group: group}); !since.Equal(want) {
				t.Errorf("the list of %q is complete since %v, want %v", group, since, want)
			}
		}
	})
}

// slowForBulk is a log whose reader does not catch up until released is closed.
type slowForBulk struct {
	slog.Handler
	released chan struct{}
}

func (h slowForBulk) Handle(ctx context.Context, r slog.Record) error {
	if ctx == loglevel.Bulk {
		<-h.released
	}
	return h.Handler.Handle(ctx, r)
}

func TestBulkLinesWaitBehindLaterLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, released := new(testLog), make(chan struct{})
		l := NewList(1, slog.New(slowForBulk{slog.NewTextHandler(log, nil), released}))
		for i := range 5 {
			l.Add(Event{Kind: OffsetsDeleted, Object: Object{Group: strconv.Itoa(i), Topic: "t"}, Cause: WithTheirTopic})
		}
		l.Add(Event{Kind: ClusterChanged})
		began := time.Now()
		l.Flush()
		if waited := time.Since(began); waited > 0 {
			t.Errorf("Flush has waited %v for bulk lines", waited)
		}
		l.FlushBulk()
		close(released)
		synctest.Wait()
		// Only the line that was being written at the stop follows the warning.
		for text, want := range map[string]int{string(OffsetsDeleted): 1, string(ClusterChanged): 1, "lines=4": 1} {
			if got, _ := log.lines(text); got != want {
				t.Errorf("%d lines have %q, want %d", got, text, want)
			}
		}
	})
}
