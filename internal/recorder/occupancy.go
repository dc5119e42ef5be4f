package recorder

import (
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Sender is the client of a connection. It is immutable, so other goroutines may read it, also after
// the connection has closed.
type Sender struct {
	Connection uint64
	ClientID   string
	Principal  string
	Address    netip.AddrPort
}

// Owner identifies the requests for which an event loop or a worker works. Without a Sender the work
// belongs to no recorded request.
type Owner struct {
	Sender *Sender
	API    uint8 // index in Options.APIs
}

// SetSender sets the client that has sent a request.
func SetSender(t *Trace, s *Sender) { t.sender = s }

// OwnerOf returns the owner of the work for a request.
func OwnerOf(t *Trace) Owner { return Owner{t.sender, t.API} }

// Span is a time of uninterrupted work, on the clock of Now.
type Span struct {
	Owner
	Begin, End int64
}

const (
	// LeastSpan is the length in ns below which a span is not kept. Most requests take less, and
	// then cost only this comparison.
	LeastSpan = int64(100 * time.Microsecond)
	// keptSpans covers half a second of turns that each take a millisecond.
	keptSpans = 512
)

// Occupancy remembers the latest work of one event loop or of one pool of workers, so that a request
// which has waited for them can name the reason. The zero value is ready for use, and any goroutine may
// call the methods. Only the first span that is kept allocates.
type Occupancy struct {
	mu    sync.Mutex
	spans *[keptSpans]Span // a ring, in the order of the calls of Add
	added int
}

// Add notes work that has just ended.
func (o *Occupancy) Add(s Span) {
	if s.End-s.Begin < LeastSpan {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.spans == nil {
		o.spans = new([keptSpans]Span)
	}
	o.spans[o.added%keptSpans] = s
	o.added++
}

// eachLocked calls f with the part of each span that lies between two times. It returns the length of
// the time that the ring still covers.
func (o *Occupancy) eachLocked(from, to int64, f func(owner Owner, length int64)) (covered int64) {
	for i := o.added - 1; i >= max(o.added-keptSpans, 0); i-- {
		s := &o.spans[i%keptSpans]
		if s.End <= from {
			break
		}
		if length := min(s.End, to) - max(s.Begin, from); length > 0 {
			f(s.Owner, length)
		}
		if i > 0 && i == o.added-keptSpans {
			return to - max(s.Begin, from)
		}
	}
	return to - from
}

// ByOthers returns the ns of work between two times that were not for the given connection.
func (o *Occupancy) ByOthers(connection uint64, from, to int64) (sum int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.eachLocked(from, to, func(owner Owner, length int64) {
		if owner.Sender == nil || owner.Sender.Connection != connection {
			sum += length
		}
	})
	return sum
}

// queueWait is a wait of a request for an event loop or for a pool of workers.
type queueWait struct {
	at       *Occupancy // nil: there was no wait
	from, to int64
}

// Serve notes in the trace of a request that o is the occupancy of its event loop.
func (o *Occupancy) Serve(t *Trace) { t.loop = o }

// BeginJob notes in the trace of a request that a worker begins a job for it. The job calls EndJob with
// the result, and may finish the request before.
func (o *Occupancy) BeginJob(t *Trace, queuedAt, now int64) Span {
	if t.forWorker.at == nil || now-queuedAt > t.forWorker.to-t.forWorker.from {
		t.forWorker = queueWait{o, queuedAt, now}
	}
	return Span{Owner: OwnerOf(t), Begin: now}
}

// EndJob notes the work since BeginJob.
func (o *Occupancy) EndJob(s Span) {
	s.End = Now()
	o.Add(s)
}

// Occupant has the requests of the API that has taken most of an event loop's or the workers' time while
// a slow request waited.
type Occupant struct {
	API string `json:"api"`
	// Took is the time of these requests during the wait. The times of several workers add up.
	Took        time.Duration `json:"took_ns"`
	Connections int           `json:"connections"` // number of connections that have sent them
	// The other fields describe the connection with the largest share. Own reports that it is that of
	// the slow request.
	Own       bool           `json:"own,omitempty"`
	ClientID  string         `json:"client_id,omitempty"`
	Principal string         `json:"principal,omitempty"`
	Address   netip.AddrPort `json:"address,omitzero"`
}

// HideClient removes the client, for a user who may not see it.
func (o *Occupant) HideClient() {
	*o = Occupant{API: o.API, Took: o.Took, Connections: o.Connections}
}

// occupantLocked returns the occupant for a request whose longest phase has this cause and this delay,
// or the zero value. The caller holds slowRequests.mu.
func (r *Recorder) occupantLocked(t *Trace, phase Phase, cause Cause, delay time.Duration) Occupant {
	switch queued := time.Duration(t.forWorker.to - t.forWorker.from); {
	case cause == EventLoop:
		ends := [NumPhases]int64{Queue: t.Begun, Append: t.Appended, Wait: t.Finished, Send: t.Left}
		return r.mainOccupantLocked(t, queueWait{t.loop, ends[phase] - int64(delay), ends[phase]})
	case cause != Worker || t.forWorker.at == nil:
		return Occupant{}
	case t.Held == Worker && t.sender != nil && time.Duration(t.HeldFor)-queued > max(queued, delay/2):
		// The job itself was slow. It may still be running, so its span is not known yet.
		return r.newOccupant(t, OwnerOf(t), min(time.Duration(t.HeldFor), delay)-queued, 1)
	case 4*queued < delay:
		return Occupant{}
	}
	return r.mainOccupantLocked(t, t.forWorker)
}

// mainOccupantLocked returns the API that has taken the most time during a wait. It returns the zero value
// if that explains less than a quarter of the wait.
func (r *Recorder) mainOccupantLocked(t *Trace, wait queueWait) Occupant {
	o := wait.at
	if o == nil {
		return Occupant{}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	var byAPI [256]int64
	covered := o.eachLocked(wait.from, wait.to, func(owner Owner, length int64) {
		if owner.Sender != nil {
			byAPI[owner.API] += length
		}
	})
	took := slices.Max(byAPI[:])
	if took == 0 || 4*took < covered {
		return Occupant{}
	}
	largest := Owner{API: uint8(slices.Index(byAPI[:], took))}
	if r.slow.shares == nil {
		r.slow.shares = map[uint64]int64{}
	}
	shares := r.slow.shares
	defer clear(shares)
	o.eachLocked(wait.from, wait.to, func(owner Owner, length int64) {
		if owner.Sender == nil || owner.API != largest.API {
			return
		}
		shares[owner.Sender.Connection] += length
		if largest.Sender == nil || shares[owner.Sender.Connection] > shares[largest.Sender.Connection] {
			largest.Sender = owner.Sender
		}
	})
	return r.newOccupant(t, largest, time.Duration(took), len(shares))
}

func (r *Recorder) newOccupant(t *Trace, owner Owner, took time.Duration, connections int) Occupant {
	s := owner.Sender
	return Occupant{
		API: r.o.APIs[owner.API].Name, Took: took, Connections: connections,
		Own: t.sender != nil && t.sender.Connection == s.Connection, ClientID: s.ClientID, Principal: s.Principal, Address: s.Address,
	}
}
