package netio

import (
	"testing"
	"time"
)

// sleeper is the waker of a loop without a goroutine.
type sleeper struct{ woken int }

func (s *sleeper) wake() { s.woken++ }

func twoLoops() (s *Server, busy, idle *loop, alarm *sleeper) {
	s = &Server{options: Options{turnTime: time.Hour, Visitor: new(Visitor)}.withDefaults()}
	busy, idle = newLoop(s, 0), newLoop(s, 1)
	s.loops = []*loop{busy, idle}
	alarm = &sleeper{}
	busy.waker, idle.waker = &sleeper{}, alarm
	busy.transport, idle.transport = nowhere{}, nowhere{}
	return s, busy, idle, alarm
}

// A visitor runs the pass of a sleeping loop without waking it. Another loop does not.
func TestAVisitorRunsThePassOfASleeper(t *testing.T) {
	s, busy, idle, alarm := twoLoops()
	visited := false
	s.options.Visitor.Begin()
	idle.post(func() { visited = idle.away })
	s.options.Visitor.End()
	if !visited || idle.away || idle.inbox.awake || alarm.woken != 0 {
		t.Errorf("visited %v, woken %d times", visited, alarm.woken)
	}
	busy.begin()
	idle.post(func() { t.Error("another loop has run the pass") })
	busy.end()
	if alarm.woken != 1 {
		t.Errorf("no visitor was there, and it was woken %d times", alarm.woken)
	}
}

// Much to do is worth a wake-up: then two loops work at the same time.
func TestMuchIsNotDoneOnAVisit(t *testing.T) {
	s, _, idle, alarm := twoLoops()
	done := 0
	s.options.Visitor.Begin()
	for range maxVisited + 1 {
		idle.post(func() { done++ })
	}
	s.options.Visitor.End()
	if done != 0 || alarm.woken != 1 {
		t.Errorf("%d done, woken %d times", done, alarm.woken)
	}
	idle.pass()
	if done != maxVisited+1 {
		t.Errorf("%d done in its own pass", done)
	}
}

// A loop that has got up by itself meanwhile is not visited, and nothing is lost.
func TestAVisitThatFindsNobodyAsleep(t *testing.T) {
	s, _, idle, alarm := twoLoops()
	done := 0
	s.options.Visitor.Begin()
	idle.post(func() { done++ })
	idle.pass() // an event of its own came first
	s.options.Visitor.End()
	if done != 1 || alarm.woken != 0 {
		t.Errorf("%d done, woken %d times", done, alarm.woken)
	}

	s.options.Visitor.Begin()
	idle.post(func() { done++ })
	idle.passMu.Lock() // it is at work now, and may have looked into its inbox already
	s.options.Visitor.End()
	idle.passMu.Unlock()
	if alarm.woken != 1 {
		t.Errorf("woken %d times, want once: its pass may not see the item", alarm.woken)
	}
}

// gnet closes a socket on its loop's goroutine only.
func TestAVisitorClosesNothing(t *testing.T) {
	s, _, idle, alarm := twoLoops()
	s.drain.done = make(chan struct{})
	closed := 0
	s.handler = funcs{closed: func(*Conn, error) { closed++ }}
	c := &Conn{id: 1<<loopBits | 1, loop: idle, listener: &listener{name: "visit"}, fd: -1}
	s.open.Add(1)
	idle.begin()
	c.opened(-1, nowhere{})
	idle.end()
	s.options.Visitor.Begin()
	idle.post(func() { c.Close(ErrIdle) })
	s.options.Visitor.End()
	if closed != 0 || alarm.woken != 1 {
		t.Errorf("closed %d, woken %d times", closed, alarm.woken)
	}
	idle.pass()
	if closed != 1 {
		t.Errorf("closed %d times in its own pass", closed)
	}
}

// A goroutine that is no loop's pays visits, too, as long as it says that it is there.
func TestAVisitorIsNoLoop(t *testing.T) {
	s, _, idle, alarm := twoLoops()
	var v Visitor
	s.options.Visitor = &v
	var done []string
	v.Begin()
	idle.post(func() {
		done = append(done, "first")
		idle.post(func() { done = append(done, "more of it") })
	})
	if len(done) != 0 {
		t.Error("done before the visitor came")
	}
	v.End()
	if len(done) != 2 || alarm.woken != 0 {
		t.Errorf("done %q, woken %d times", done, alarm.woken)
	}

	v.Begin()
	v.Begin() // a second goroutine
	idle.post(func() { done = append(done, "of either") })
	v.End()
	if len(done) != 3 {
		t.Error("the first who ends leaves it to the other")
	}
	idle.post(func() { done = append(done, "of the one who is left") })
	v.End()
	if len(done) != 4 || alarm.woken != 0 {
		t.Errorf("done %q, woken %d times", done, alarm.woken)
	}
	idle.post(func() {})
	if alarm.woken != 1 {
		t.Errorf("no visitor is there, and it was woken %d times", alarm.woken)
	}
}

// A visitor does not become everybody's loop: what is asked for without end is left to the loops.
func TestAVisitorLeaves(t *testing.T) {
	s, busy, idle, _ := twoLoops()
	var v Visitor
	s.options.Visitor = &v
	done := 0
	var back, forth func()
	back = func() { done++; busy.post(forth) }
	forth = func() { done++; idle.post(back) }
	v.Begin()
	idle.post(back)
	v.End()
	if done == 0 || done > 2*maxVisits {
		t.Errorf("%d done", done)
	}
}

// Soon runs a func at the end of the current pass of a loop that is awake. It does not run the func
// when all loops sleep.
func TestSoonIsForWhoIsAtWork(t *testing.T) {
	s, busy, _, alarm := twoLoops()
	var v Visitor
	s.options.Visitor = &v
	done := 0
	f := func() { done++ }
	if s.Soon(f) {
		t.Error("nobody is at work")
	}
	busy.begin()
	if !s.Soon(f) || done != 0 {
		t.Errorf("%d done in the middle of a pass", done)
	}
	busy.end()
	if done != 1 {
		t.Errorf("%d done after the pass", done)
	}
	v.Begin()
	if !s.Soon(f) || done != 1 {
		t.Errorf("%d done before the visitor is", done)
	}
	v.End()
	if done != 2 || alarm.woken != 0 {
		t.Errorf("%d done after the visitor was, woken %d times", done, alarm.woken)
	}
}
