package elections

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// A guarantee is a statement of docs/guarantees.md.
type guarantee struct {
	name     string
	isBroken func(h history, o outcome) bool
}

var guarantees = []guarantee{
	{"crashes and stops lose nothing", func(h history, o outcome) bool {
		return h.fault == noFault && (o.Lost > 0 || o.ShortLeader)
	}},
	{"a fault that its node knows loses nothing", func(h history, o outcome) bool {
		return !h.goesUnnoticed(o) && !o.SoleCopy && (o.Lost > 0 || o.ShortLeader)
	}},
	{"an unnoticed fault loses nothing if the others return in time", func(h history, o outcome) bool {
		inTime := o.Away < 1 || (o.Away < 3 && !o.MayBeLate)
		return inTime && !o.SoleCopy && !o.LoneCandidate && o.Lost > 0
	}},
	{"two intact nodes of three go on", func(h history, o outcome) bool {
		isCovered := h.replicas == 3 && !h.moves && (h.level > 10 || h.mode != allButOne) && !h.distrustsPowerCut(o)
		return isCovered && o.TwoIntact && !o.SmallISR && o.Lost == 0 && o.Waited > longestWait
	}},
	{"all nodes together go on", func(h history, o outcome) bool {
		return o.Offline && !h.distrustsPowerCut(o) && (h.fault == noFault || (!o.LoneCandidate && !o.Finding))
	}},
	{"a loss under millrace.fsync.replicas=all is reported", func(h history, o outcome) bool {
		return !o.MayBeLate && !o.LoneCandidate && o.Lost > 0 && !o.Finding
	}},
	{"a loss that a stored high watermark proves is reported", func(h history, o outcome) bool {
		return o.Proven && !o.Stale && h.mode != cached && o.Lost > 0 && !o.Finding
	}},
	{"an alarm means a loss", func(h history, o outcome) bool {
		return o.Alarm && !o.ShortLeader
	}},
}

// goesUnnoticed reports whether the harmed node may take its log for complete.
func (h history) goesUnnoticed(o outcome) bool {
	return h.fault == silentlyShort || (h.fault == provablyShort && !o.Proven)
}

// distrustsPowerCut reports whether the controller has to assume that a power cut has taken
// committed records.
func (h history) distrustsPowerCut(o outcome) bool {
	return o.LostUnsynced || (h.powerFails && o.BelowFloor)
}

// longestWait is the time after which two replicas commit without the third: 25 s.
const longestWait = 5

func describe(h history) string {
	var story []string
	o := h.play(&story)
	return fmt.Sprintf("%+v\n%+v\n%s", h.setup, o, strings.Join(story, "\n"))
}

// failures counts the histories that break each rule, and keeps the shortest one.
type failures map[string]*failure

type failure struct {
	count    int
	shortest history
}

func (f failures) add(rule string, h history) {
	name := fmt.Sprintf("%s (%v, minimum %d, %v)", rule, h.mode, h.minISR, h.fault)
	if f[name] == nil {
		f[name] = &failure{shortest: h}
	}
	f[name].count++
	if len(h.steps) < len(f[name].shortest.steps) {
		f[name].shortest = h
	}
}

func (f failures) report(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(f)) {
		t.Errorf("%d histories break: %s\n%s", f[name].count, name, describe(f[name].shortest))
	}
}

func check(t *testing.T, histories iter.Seq[history]) {
	broken, count := failures{}, 0
	for h := range histories {
		count++
		o := h.play(nil)
		for _, g := range guarantees {
			if g.isBroken(h, o) {
				broken.add(g.name, h)
			}
		}
	}
	t.Logf("%d histories", count)
	broken.report(t)
}

func TestShortHistoriesKeepTheGuarantees(t *testing.T) {
	check(t, shortHistories(effort.Pick(1, 2), effort.Pick(5, 1)))
}

func TestLongHistoriesKeepTheGuarantees(t *testing.T) {
	check(t, longHistories(effort.Seed(t), effort.Pick(10_000, 300_000)))
}

func TestAMemberThatKeepsRunningGoesOnAtOnce(t *testing.T) {
	broken := failures{}
	for h := range survivorHistories(effort.Pick(11, 1)) {
		switch o := h.play(nil); {
		case o.Lost > 0 || o.ShortLeader:
			broken.add("nothing is lost", h)
		case o.Waited > 0:
			broken.add("no producer waits", h)
		}
	}
	broken.report(t)
}

// The third replica may have a record that nobody has acknowledged.
func TestACrashWithALateReplicaIsNoFinding(t *testing.T) {
	broken := failures{}
	for id := int32(1); id <= 3; id++ {
		past := []step{{action: write, mask: -1, amount: -1}, {action: write, mask: -1, amount: maskOf(id)}}
		crashes := slices.DeleteFunc(outages(), func(outage []step) bool { return outage[0].action != crash })
		for steps := range product([][]step{past}, crashes, returns()) {
			h := history{setup{mode: allButOne, replicas: 3, minISR: 2, level: newestLevel}, steps}
			if h.play(nil).Finding {
				broken.add("health passes", h)
			}
		}
	}
	broken.report(t)
}

// Only node 2 still has the record. Node 3 was late, and node 1 ends below its stored high watermark.
func TestAProvablyShortLogDoesNotMakeUpForALateReplica(t *testing.T) {
	h := history{setup{mode: allButOne, fault: provablyShort, replicas: 3, minISR: 2, level: newestLevel}, []step{
		{action: write, mask: -1, amount: maskOf(1, 2)}, {action: stop, node: 1}, {action: crash, node: 3}, {action: fence, node: 1}, {action: fence, node: 2},
		{action: harm, node: 1, amount: 1}, {action: start, node: 1}, {action: start, node: 3}, {action: goOn}}}
	if o := h.play(nil); !o.Proven || o.Lost > 0 || o.ShortLeader {
		t.Error(describe(h))
	}
}

// The controller fences the five nodes in turn, so the ELR has the last ones, as many as the minimum.
func TestThreeOfFiveNeedAMinimumOfThreeAndAllFlushes(t *testing.T) {
	for s, mayStayOffline := range map[setup]bool{{mode: all, minISR: 3}: false, {mode: all, minISR: 2}: true, {mode: allButOne, minISR: 3}: true} {
		s.replicas, s.level = 5, newestLevel
		each := func(a action, mask int) (steps []step) {
			for _, id := range s.ids() {
				if mask&maskOf(id) != 0 {
					steps = append(steps, step{action: a, node: id})
				}
			}
			return steps
		}
		staysOffline := false
		for returning := 0; returning < 1<<6; returning += 2 {
			if starts := each(start, returning); len(starts) == 3 {
				o := history{s, slices.Concat([]step{{action: run, mask: 1}}, each(crash, -1), each(fence, -1), starts, []step{{action: goOn}})}.play(nil)
				staysOffline = staysOffline || o.Waited == never
			}
		}
		if staysOffline != mayStayOffline {
			t.Errorf("%+v: some three replicas stay offline: %t", s, staysOffline)
		}
	}
}
