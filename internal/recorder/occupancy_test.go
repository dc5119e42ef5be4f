package recorder

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

// spansOf returns an occupancy in which the owners have worked in turns from the time at on.
func spansOf(at, length int64, count int, owners ...Owner) *Occupancy {
	o := new(Occupancy)
	for i := range int64(count) {
		o.Add(Span{owners[int(i)%len(owners)], at + i*length, at + (i+1)*length})
	}
	return o
}

func TestTheOccupantIsNamed(t *testing.T) {
	at := Now()
	self := &Sender{Connection: 1, ClientID: "self"}
	a, b := &Sender{Connection: 2, ClientID: "a"}, &Sender{Connection: 3, ClientID: "b"}
	ofA := spansOf(at, 60*ms, 1, Owner{a, fetch})
	queued := func(o *Occupancy) Trace { return Trace{Begun: 60 * ms, Left: 60 * ms, loop: o} }
	checked := func(o *Occupancy, waited int64) Trace {
		return Trace{Appended: 60 * ms, Left: 60 * ms, Held: Worker, HeldFor: 60 * ms, forWorker: queueWait{o, at, at + waited}}
	}
	for name, c := range map[string]struct {
		trace        Trace
		want, client string
	}{
		"one request":           {queued(ofA), "the loop spent 60 ms on Fetch", "a"},
		"only during the wait":  {queued(spansOf(at-30*ms, 60*ms, 3, Owner{a, fetch}, Owner{a, fetch}, Owner{b, commit})), "the loop spent 60 ms on Fetch", "a"},
		"connections in turns":  {queued(spansOf(at, ms, 60, Owner{a, fetch}, Owner{b, fetch}, Owner{b, fetch}, Owner{a, commit})), "the loop spent 45 ms on Fetch for 2 connections", "b"},
		"own connection":        {queued(spansOf(at, ms, 60, Owner{self, commit})), "the loop spent 60 ms on OffsetCommit for this connection", "self"},
		"mostly other work":     {queued(spansOf(at, ms, 60, Owner{a, fetch}, Owner{}, Owner{}, Owner{}, Owner{})), "", ""},
		"short spans":           {queued(spansOf(at, LeastSpan-1, 600, Owner{a, fetch})), "", ""},
		"before sending":        {Trace{Flushed: 30 * ms, Left: 90 * ms, loop: spansOf(at, 30*ms, 3, Owner{b, commit}, Owner{a, fetch}, Owner{a, fetch})}, "the loop spent 60 ms on Fetch", "a"},
		"between two turns":     {Trace{Appended: 60 * ms, Left: 60 * ms, Held: EventLoop, HeldFor: 50 * ms, loop: ofA}, "the loop spent 60 ms on Fetch", "a"},
		"longer than the ring":  {Trace{Begun: 5000 * ms, Left: 5000 * ms, loop: spansOf(at, ms, 5000, Owner{a, fetch})}, "the loop spent 512 ms on Fetch", "a"},
		"another cause":         {Trace{Flushed: 60 * ms, Left: 60 * ms, loop: ofA}, "", ""},
		"queue of the workers":  {checked(ofA, 50*ms), "the workers spent 50 ms on Fetch", "a"},
		"own job":               {checked(ofA, 5*ms), "the workers spent 55 ms on Produce for this connection", "self"},
		"a wait without a pool": {checked(nil, 0), "", ""},
	} {
		f := newFixture()
		c.trace.sender = self
		f.record(at, 1, c.trace)
		s := f.Slow(time.Hour)[0]
		if _, got, _ := strings.Cut(s.Sentence(), "; "); got != c.want || s.Occupant.ClientID != c.client {
			t.Errorf("%s: got %q by %q, want %q by %q", name, got, s.Occupant.ClientID, c.want, c.client)
		}
		encoded, _ := json.Marshal(s)
		var decoded Slow
		if err := json.Unmarshal(encoded, &decoded); err != nil || decoded.Occupant != s.Occupant || strings.Contains(string(encoded), "occupant") != (c.want != "") {
			t.Errorf("%s: %s: %v", name, encoded, err)
		}
	}
}

func TestAPauseHasNoOccupant(t *testing.T) {
	f, at := newFixture(), Now()
	f.record(at, 1, Trace{Begun: 60 * ms, Left: 60 * ms, loop: spansOf(at, 60*ms, 1, Owner{new(Sender), fetch})})
	f.addPause(pause{at, at + 50*ms, Machine})
	if s := f.Slow(time.Hour)[0]; s.Cause != Machine || s.Occupant != (Occupant{}) {
		t.Errorf("%+v", s)
	}
}

func TestTheOwnConnectionDoesNotCountAsOthers(t *testing.T) {
	o := spansOf(0, ms, 30, Owner{Sender: &Sender{Connection: 1}}, Owner{Sender: &Sender{Connection: 2}}, Owner{})
	if got := o.ByOthers(1, 3*ms, 12*ms); got != 6*ms {
		t.Errorf("got %d ns", got)
	}
}

func TestNamingAnOccupantAllocatesNothing(t *testing.T) {
	f, at := newFixture(), Now()
	o := new(Occupancy)
	senders := [...]Sender{{Connection: 1}, {Connection: 2}}
	trace, connection := Trace{Read: at, Woken: at, Begun: at + 60*ms, Left: at + 60*ms, loop: o}, uint64(0)
	allocations := testing.AllocsPerRun(100, func() {
		connection++
		o.Add(Span{Owner{Sender: &senders[connection%2]}, at, at + 60*ms})
		f.Keep(&trace, connection, func(*Slow) {})
	})
	if allocations != 0 || f.Slow(time.Hour)[0].Occupant.API == "" {
		t.Errorf("%v allocations for %+v", allocations, f.Slow(time.Hour)[0])
	}
}
