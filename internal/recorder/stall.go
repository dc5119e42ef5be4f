package recorder

import "time"

// A stall gets one line in the log, when it is over. The line has its slowest request.
const (
	logFrom    = 100 * time.Millisecond        // a shorter delay is only listed
	stallOver  = int64(500 * time.Millisecond) // a stall ends this long after its last slow request
	stallLasts = int64(time.Minute)            // a stall that goes on is logged after this time
	// The time between two lines doubles while stalls follow each other.
	shortestLogGap = int64(5 * time.Second)
	longestLogGap  = int64(10 * time.Minute)
)

// stall collects the slow requests and pauses since the last line. slowRequests.mu guards it.
type stall struct {
	worst       entry
	pause       pause // the longest pause
	requests    int64
	first, last int64 // 0: nothing has happened
	logged, gap int64
}

func (s *stall) addRequest(e *entry, now int64) {
	if e.Lost < logFrom {
		return
	}
	s.requests++
	if e.Lost > s.worst.Lost {
		s.worst = *e
	}
	s.extend(now)
}

func (s *stall) addPause(p pause) {
	if p.length() < logFrom {
		return
	}
	if p.length() > s.pause.length() {
		s.pause = p
	}
	s.extend(p.end)
}

func (s *stall) extend(now int64) {
	s.last = now
	if s.first == 0 {
		s.first = now
	}
}

// take returns the stall and begins the next one, if its line is due.
func (s *stall) take(now int64) (taken stall, due bool) {
	if s.first == 0 || (now-s.last < stallOver && now-s.first < stallLasts) || now-s.logged < s.gap {
		return stall{}, false
	}
	gap := shortestLogGap
	if s.first-s.logged < 2*s.gap {
		gap = min(2*s.gap, longestLogGap)
	}
	taken, *s = *s, stall{logged: now, gap: gap}
	return taken, true
}

func (r *Recorder) logStalls(now int64) {
	for _, pending := range []*stall{&r.slow.ofBroker, &r.slow.ofClients} {
		r.slow.mu.Lock()
		s, due := pending.take(now)
		r.slow.mu.Unlock()
		switch {
		case !due:
		case s.pause.length() > 2*s.worst.Lost:
			p := s.pause.of(r.o.Node)
			r.o.Log.Info("the broker has stalled", "what", p.Sentence(), "cause", p.Cause.String())
		default:
			slowest := s.worst.explained(r.watch.list())
			attrs := []any{"slowest", slowest.Sentence(), "cause", slowest.Cause.String(), "requests", s.requests,
				"client", slowest.Address, "clientID", slowest.ClientID}
			if o := &slowest.Occupant; o.API != "" {
				attrs = append(attrs, "occupant", o.Address, "occupantID", o.ClientID)
			}
			r.o.Log.Info("requests were slow", attrs...)
		}
	}
}
