package forward

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Longest is the longest time for which a broker repeats a request.
const Longest = time.Minute

// Sender numbers the requests of one process of a broker. Any goroutine may use it.
type Sender struct {
	process ID // ID of the process, without sequence numbers

	mu   sync.Mutex
	last int64   // highest number so far
	open []int64 // numbers of the requests that have not ended, ascending
	// inDoubt is the highest number of a request that has ended with a copy whose fate is unknown.
	inDoubt int64
}

// NewSender returns the sender of a process.
func NewSender(broker int32, incarnation wire.UUID) *Sender {
	return &Sender{process: ID{Broker: broker, Incarnation: incarnation}}
}

// Request is one request from its first copy to its response. One goroutine at a time may use it.
type Request struct {
	sender   *Sender
	sequence int64 // 0: the cluster does not remember the request
	inDoubt  bool
}

// Begin numbers a request, which must be ended with End. It gets no number below Level, in a
// cluster of one node, from a process that is not registered, or beyond Window.
func (s *Sender) Begin(im *meta.Image) Request {
	if im.NodeCount() <= 1 || !s.process.isCurrent(im) {
		return Request{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last+1-s.oldestLocked() >= Window {
		return Request{}
	}
	s.last++
	s.open = append(s.open, s.last)
	return Request{sender: s, sequence: s.last}
}

func (s *Sender) oldestLocked() int64 {
	if len(s.open) == 0 {
		return s.last + 1
	}
	return s.open[0]
}

// Numbered reports whether the cluster remembers the request.
func (r *Request) Numbered() bool { return r.sequence != 0 }

// ID returns the ID for the next copy. It is nil for a request without a number.
func (r *Request) ID() *ID {
	if !r.Numbered() {
		return nil
	}
	s := r.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	return &ID{Broker: s.process.Broker, Incarnation: s.process.Incarnation, Sequence: r.sequence, Oldest: s.oldestLocked(), Repeated: r.inDoubt}
}

// Unanswered notes that a copy has got no result, although a controller may decide it.
func (r *Request) Unanswered() { r.inDoubt = true }

// InDoubt reports whether a copy was unanswered.
func (r *Request) InDoubt() bool { return r.inDoubt }

// MayRepeat reports whether another copy cannot make the request take effect twice.
func (r *Request) MayRepeat() bool { return r.Numbered() || !r.inDoubt }

// End ends the request. No further copy may follow.
func (r *Request) End() {
	if !r.Numbered() {
		return
	}
	s := r.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, found := slices.BinarySearch(s.open, r.sequence); found {
		s.open = slices.Delete(s.open, at, at+1)
	}
	if r.inDoubt {
		s.inDoubt = max(s.inDoubt, r.sequence)
	}
}

// DueRelease returns the argument for Release, or nil if none is needed. One is needed while the
// image has requests that have ended, or would still accept a late copy of one.
func (s *Sender) DueRelease(im *meta.Image) *ID {
	id := s.process
	accepted, requests := id.remembered(im)
	s.mu.Lock()
	defer s.mu.Unlock()
	id.Oldest = s.oldestLocked()
	hasEnded := len(requests) > 0 && requests[0].Sequence < id.Oldest
	acceptsLate := accepted <= s.inDoubt && accepted < id.Oldest
	if (hasEnded || acceptsLate) && id.isCurrent(im) {
		return &id
	}
	return nil
}
