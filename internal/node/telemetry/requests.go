package telemetry

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/recorder"
)

const (
	// keptSteps of 5 s cover the 90 s over which Java averages, for a push that is a minute old.
	keptSteps    = 32
	shortestStep = 5 * time.Second
	mostTallies  = 16_384
)

// stepFor returns the length of a step with which the history covers three intervals.
func stepFor(interval time.Duration) time.Duration { return max(shortestStep, interval/10) }

// tallies has the broker's time for the requests of each client.
type tallies struct {
	mu      sync.Mutex    // comes before the lock of a tally
	step    time.Duration // 0 while nothing is counted
	all     map[tallyKey]*tally
	refused atomic.Int64
}

type tallyKey struct {
	diagnosis.Client
	role diagnosis.Role
}

// tally has the recent requests of one client in one role. The connections of the client share it.
type tally struct {
	key  tallyKey
	step time.Duration

	mu      sync.Mutex
	removed bool  // the tally has left the table; the connections look the client up again
	newest  int64 // number of the newest step, which is steps[newest%keptSteps]
	steps   [keptSteps]diagnosis.Step
}

// Connection remembers the tallies of one connection. Its event loop owns it.
type Connection struct {
	tallies [diagnosis.NumRoles]*tally
	retryAt int64 // the table was full
}

// Count counts a request whose response has left. clientID is an observe.ShortClientID, and no view
// of the request. Only the first request of a connection allocates.
func (c *Collector) Count(conn *Connection, clientID, principal string, host netip.Addr, role diagnosis.Role, trace *recorder.Trace) {
	request := diagnosis.Step{
		Count: 1, Total: time.Duration(max(trace.Left-trace.Read, 0)), Throttle: time.Duration(slices.Max(trace.Throttles[:])) * time.Millisecond,
	}
	if role == diagnosis.Consumer {
		request.Wait = min(time.Duration(max(trace.Finished-trace.Handled-trace.Disk, 0)), request.Total)
	}
	t := conn.tallies[role]
	if (t != nil && t.key.ID == clientID && t.key.Principal == principal && t.add(trace.Left, request)) || trace.Left < conn.retryAt {
		return
	}
	t = c.tallies.get(tallyKey{diagnosis.Client{ID: clientID, Principal: principal, Host: host.Unmap().String()}, role}, trace.Left)
	conn.tallies[role] = t
	if t == nil {
		conn.retryAt = trace.Left + int64(sweepEvery)
		return
	}
	t.add(trace.Left, request)
}

// add reports false if the tally was removed.
func (t *tally) add(now int64, request diagnosis.Step) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	// Another event loop may have read the clock later, and have begun the next step.
	for number := now / int64(t.step); t.newest < number; {
		t.newest = max(t.newest+1, number-keptSteps+1)
		t.steps[t.newest%keptSteps] = diagnosis.Step{}
	}
	t.steps[t.newest%keptSteps].Add(request)
	return !t.removed
}

// get returns the tally of a client, or nil if the table has no room.
func (ts *tallies) get(key tallyKey, now int64) *tally {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t := ts.all[key]
	switch {
	case t != nil, ts.step == 0:
	case len(ts.all) == mostTallies:
		ts.refused.Add(1)
	default:
		t = &tally{key: key, step: ts.step, newest: now / int64(ts.step)}
		ts.all[key] = t
	}
	return t
}

// restart removes all tallies if the length of a step changes.
func (ts *tallies) restart(step time.Duration) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if step != ts.step {
		ts.removeLocked(func(*tally) bool { return true })
		ts.step, ts.all = step, map[tallyKey]*tally{}
	}
}

// sweep removes the tallies whose steps are all too old.
func (ts *tallies) sweep(now int64) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.removeLocked(func(t *tally) bool { return now/int64(t.step)-t.newest >= keptSteps })
}

func (ts *tallies) removeLocked(unwanted func(*tally) bool) {
	maps.DeleteFunc(ts.all, func(_ tallyKey, t *tally) bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.removed = unwanted(t)
		return t.removed
	})
}

// addTo adds the requests of all clients to the part of this node.
func (ts *tallies) addTo(part *diagnosis.Part, now int64) {
	ts.mu.Lock()
	step, all := ts.step, slices.Collect(maps.Values(ts.all))
	ts.mu.Unlock()
	if step == 0 {
		return
	}
	part.StepLength, part.StepAge = step, time.Duration(now)%step
	current := now / int64(step)
	for _, t := range all {
		t.mu.Lock()
		newest, steps := t.newest, t.steps
		t.mu.Unlock()
		var packed []byte
		used := 0
		for number := current; number > max(current, newest)-keptSteps && number >= 0; number-- {
			var s diagnosis.Step
			if number <= newest {
				s = steps[number%keptSteps]
			}
			packed = s.Append(packed)
			if s.Count > 0 {
				used = len(packed)
			}
		}
		if used > 0 {
			part.Requests = append(part.Requests, diagnosis.Requests{Client: t.key.Client, Role: t.key.role, Steps: packed[:used]})
		}
	}
}
