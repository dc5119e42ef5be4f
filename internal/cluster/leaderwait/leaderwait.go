// Package leaderwait delays a response that would name a leader whose process has just ended.
//
// A client asks for metadata as soon as its connection to a leader breaks. The kernel closes the
// sockets of a dead process one after the other, so the request may reach another broker some
// milliseconds before that broker loses its own connection. An open connection therefore proves
// nothing, but the response to a probe that was sent after the request does.
//
// So a response waits for such a probe of each leader that it names. If the connection is lost
// instead, it waits for the election. Both waits are limited, and a broker that stays silent or away
// delays no later response.
//
// Closing the sockets can take much longer than a round trip, so a leader that usually responds at
// once gets that time. A distant leader does not, because each response would wait for its probe.
package leaderwait

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// ProbeLimit is the longest wait of a call for the probe of a distant leader, or of one whose
	// round trip is not known yet. A leader is near if one of its last responses was faster than
	// that.
	ProbeLimit = 8 * time.Millisecond
	// NearProbeLimit replaces ProbeLimit for a near leader. It covers the time in which the kernel
	// closes the sockets of a process. Linux needs 10 to 70 ms for 1,000 of them.
	NearProbeLimit = 100 * time.Millisecond
	// ElectionLimit is the longest wait for an election. It leaves time to elect a new controller
	// first. Without a majority of the voters no election comes.
	ElectionLimit = 500 * time.Millisecond

	electionPoll = 2 * time.Millisecond
	// lastResponses is the number of slow responses in a row after which a leader is distant. A
	// busy or frozen leader causes single ones.
	lastResponses = 5
)

// Leader has the calls that wait for one other broker. They share their probes, because all clients
// of a lost broker ask at once. It has a goroutine only while calls or a probe are outstanding.
type Leader struct {
	ID int32
	// Probe sends a request to the broker. It calls done once, when the response has arrived, or
	// when there is no connection any more.
	Probe func(done func(responded bool))
	// ElectionPending reports whether the connection to the broker has just been lost, and its
	// partitions have no new leaders yet.
	ElectionPending func() bool

	mu struct {
		sync.Mutex
		waiting []func()  // calls that need the next probe
		since   time.Time // arrival of the first waiting call
		running bool      // the goroutine of run exists
		silent  bool      // a probe that has exceeded its limit is still outstanding
		// nearFor is the number of slow responses that would make the broker distant. 0: it is.
		nearFor int
	}
}

// After calls then when each of the leaders has responded, has been replaced, or has exceeded a
// limit. It passes the ID of the last one. After never blocks. then may run on any goroutine, also on
// that of the caller, and must be short. leaders must not be empty.
func After(leaders []*Leader, then func(last int32)) {
	var left atomic.Int64
	left.Store(int64(len(leaders)))
	for _, l := range leaders {
		done := func() {
			if left.Add(-1) == 0 {
				then(l.ID)
			}
		}
		if !l.add(done) {
			done()
		}
	}
}

// Measure sends a probe unless the last response was fast. The owner calls it regularly, because
// the first call for a leader may come only after its end. Measure never blocks.
func (l *Leader) Measure() {
	l.mu.Lock()
	isNeeded := l.mu.nearFor < lastResponses && !l.mu.running
	l.mu.Unlock()
	if isNeeded {
		l.add(func() {})
	}
}

// AwaitElection blocks while pending returns true, for at most ElectionLimit.
func AwaitElection(pending func() bool) {
	for limit := time.Now().Add(ElectionLimit); time.Now().Before(limit) && pending(); {
		<-time.After(electionPoll)
	}
}

// add queues a call for the next probe. It returns false if the broker is silent.
func (l *Leader) add(then func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.silent {
		return false
	}
	if len(l.mu.waiting) == 0 {
		l.mu.since = time.Now()
	}
	l.mu.waiting = append(l.mu.waiting, then)
	if !l.mu.running {
		l.mu.running = true
		go l.run()
	}
	return true
}

// run sends one probe at a time, until no call waits.
func (l *Leader) run() {
	for {
		calls, limit := l.take(false)
		if len(calls) == 0 {
			return
		}
		sent, probed := time.Now(), make(chan struct{})
		l.Probe(func(responded bool) {
			if responded {
				l.noteRoundTrip(time.Since(sent))
			}
			close(probed)
		})
		isSilent := false
		select {
		case <-probed:
		case <-time.After(time.Until(limit)):
			isSilent = true
		}
		AwaitElection(l.ElectionPending)
		if isSilent {
			later, _ := l.take(true)
			calls = append(calls, later...)
		}
		for _, then := range calls {
			then()
		}
		<-probed
	}
}

func (l *Leader) noteRoundTrip(roundTrip time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if roundTrip < ProbeLimit {
		l.mu.nearFor = lastResponses
	} else {
		l.mu.nearFor = max(l.mu.nearFor-1, 0)
	}
}

// take removes the waiting calls, and returns the time until which they wait for a probe. It notes
// whether the broker is silent. If it is not and no call waits, run must return.
func (l *Leader) take(silent bool) (calls []func(), limit time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	calls, l.mu.waiting = l.mu.waiting, nil
	l.mu.silent = silent
	l.mu.running = silent || len(calls) > 0
	if l.mu.nearFor > 0 {
		return calls, l.mu.since.Add(NearProbeLimit)
	}
	return calls, l.mu.since.Add(ProbeLimit)
}
