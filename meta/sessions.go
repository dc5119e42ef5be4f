package meta

import (
	"maps"
	"sync/atomic"
)

// Sessions records which brokers are alive: the time of the last heartbeat of each broker, and the
// last metadata record that it has applied. None of this is in the metadata log.
//
// Brokers send heartbeats to all voters, and every voter keeps Sessions. So a new controller knows
// at once which brokers are alive. Sessions is not safe for concurrent use. All times are in
// milliseconds.
type Sessions struct {
	timeout int64 // milliseconds
	began   int64
	asked   int64 // time of the last call of Expired
	brokers map[int32]*session
	full    atomic.Pointer[FullDisks]
	ended   map[int32]bool // brokers that have sent no heartbeat since Forget
	shared  sharedSilence

	pathsWorkedAt int64 // the last time at which BrokenPaths found none
}

type session struct {
	epoch   int64
	contact int64 // time of the last heartbeat
	offset  int64 // offset of the last metadata record that the broker has applied
	timeout int64
	level   int16 // newest level that the broker knows
	// expired is the time at which Expired returned the broker. 0 means that it has not, or that
	// the broker has sent a heartbeat since.
	expired int64

	steadySince int64   // end of the last gap between heartbeats that was as long as a session
	unreachable []int32 // Heartbeat.Unreachable
}

// A broker that returns within flapWithin after its fence was slow, not dead. Its session timeout
// is then doubled, up to flapTimeout, because every fence costs an election. Both are in
// milliseconds.
const (
	flapWithin  = 5_000
	flapTimeout = 6_000
)

// NewSessions returns Sessions without heartbeats. now is the present time. The session of a broker
// expires after timeout without a heartbeat.
func NewSessions(timeout, now int64) *Sessions {
	return &Sessions{
		timeout: timeout, began: now, asked: now, brokers: map[int32]*session{}, ended: map[int32]bool{},
		shared: sharedSilence{deadlines: map[int32]int64{}, returning: map[int32]bool{}},
	}
}

// Touch records a heartbeat. It ignores a heartbeat of an earlier incarnation.
func (s *Sessions) Touch(im *Image, h *Heartbeat, now int64) {
	b := im.Broker(h.Broker)
	if b == nil || b.Epoch != h.Epoch {
		return
	}
	x := s.brokers[b.ID]
	if x == nil || x.epoch != b.Epoch {
		s.forgetOthers(im)
		x = &session{epoch: b.Epoch, timeout: s.timeout, steadySince: now}
		s.brokers[b.ID] = x
	}
	if x.expired > 0 && now-x.expired < flapWithin {
		x.timeout = max(x.timeout, min(2*x.timeout, flapTimeout))
	}
	if now-x.contact >= s.timeout {
		x.steadySince = now
	}
	x.unreachable = h.Unreachable
	x.contact = now
	x.offset = h.Offset
	x.level = h.Level
	x.expired = 0
	delete(s.ended, b.ID)
	delete(s.shared.deadlines, b.ID)
	s.noteFull(b.ID, h.Full)
}

// Has reports whether a heartbeat of the broker has been recorded.
func (s *Sessions) Has(id int32) bool { return s.brokers[id] != nil }

// forgetOthers removes brokers that are no longer registered.
func (s *Sessions) forgetOthers(im *Image) {
	for id := range s.brokers {
		if im.Broker(id) == nil {
			s.Forget(id)
		}
	}
	maps.DeleteFunc(s.ended, func(id int32, _ bool) bool { return im.Broker(id) == nil })
}

// Forget ends the session of a broker whose process is known to have ended. Then its next
// incarnation may register at once.
func (s *Sessions) Forget(id int32) {
	delete(s.brokers, id)
	delete(s.shared.deadlines, id)
	delete(s.shared.returning, id)
	s.ended[id] = true
	s.noteFull(id, nil)
}

// Expired returns a broker that should be fenced, because its session has expired. It returns one
// broker at a time. Call it again when the image contains the fence of the first one.
//
// If the last call is long ago, this node has just become controller or was suspended, and may have
// missed heartbeats. Then every broker gets at least half of its timeout.
func (s *Sessions) Expired(im *Image, now int64) (id int32, ok bool) {
	s.excuseOwnPause(now)
	im.EachBroker(func(b *Broker) bool {
		if !b.Fenced {
			id, ok = b.ID, s.expire(b, now)
		}
		return !ok
	})
	return id, ok
}

// excuseOwnPause gives every broker half of its timeout if the last look for expired sessions is
// long ago.
func (s *Sessions) excuseOwnPause(now int64) {
	if now-s.asked > s.timeout/2 {
		for _, x := range s.brokers {
			x.contact = max(x.contact, now-x.timeout/2)
		}
		s.began = max(s.began, now-s.timeout/2)
	}
	s.asked = now
}

// expire reports whether the session of a broker has expired, and notes the time if so.
func (s *Sessions) expire(b *Broker, now int64) bool {
	x := s.brokers[b.ID]
	if x == nil || x.epoch != b.Epoch {
		return now-s.began >= s.timeout
	}
	if now-x.contact < x.timeout {
		return false
	}
	x.expired = now
	return true
}

// lastContact returns the time from which the silence of a broker counts.
func (s *Sessions) lastContact(b *Broker) int64 {
	if x := s.brokers[b.ID]; x != nil && x.epoch == b.Epoch {
		return x.contact
	}
	return s.began
}

// live reports whether this incarnation of the broker has a session that has not expired.
func (s *Sessions) live(b *Broker, now int64) bool {
	x := s.brokers[b.ID]
	return x != nil && x.epoch == b.Epoch && now-x.contact < x.timeout
}

// applied returns the offset of the last metadata record that all active brokers have applied.
func (s *Sessions) applied(im *Image) int64 {
	lowest := im.Index()
	im.EachBroker(func(b *Broker) bool {
		if !im.active(b.ID) {
			return true
		}
		if x := s.brokers[b.ID]; x != nil && x.epoch == b.Epoch {
			lowest = min(lowest, x.offset)
		} else {
			lowest = -1
		}
		return true
	})
	return lowest
}
