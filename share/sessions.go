package share

import (
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// The epochs with which a request opens and closes its session.
const (
	OpenEpoch  = 0
	CloseEpoch = -1
)

// Sessions has the share sessions of one broker. A session belongs to one member of a group, lists
// the partitions that it fetches, and ends with the connection that has opened it. S and P are the
// caller's data for a session and for one of its partitions.
//
// One goroutine at a time may use Sessions and its sessions.
type Sessions[S, P any] struct {
	Max      int // sessions
	MaxParts int // partitions of all sessions together

	byMember     map[memberKey]*Session[S, P]
	byConnection map[uint64][]*Session[S, P]
	parts        int
}

type memberKey struct{ group, member string }

// Session is the share session of one member.
type Session[S, P any] struct {
	Group, Member string
	Data          S

	all        *Sessions[S, P]
	connection uint64
	epoch      int32 // epoch of the next request
	parts      []*SessionPart[P]
	byKey      map[TopicPartition]*SessionPart[P]
}

// SessionPart is a partition of a session.
type SessionPart[P any] struct {
	TopicPartition
	// Fetched is false after the client has removed the partition. The member may still hold
	// records there, so the partition stays until Prune removes it.
	Fetched bool
	Data    P
}

// Len returns the number of sessions.
func (t *Sessions[S, P]) Len() int { return len(t.byMember) }

// Open opens the session of a member on a connection. If the member has one already, that session
// starts again without fetched partitions, and the member keeps its records.
func (t *Sessions[S, P]) Open(group, member string, connection uint64) (*Session[S, P], wire.Code) {
	s := t.byMember[memberKey{group, member}]
	switch {
	case s != nil:
		t.unbind(s)
		for _, p := range s.parts {
			p.Fetched = false
		}
	case len(t.byMember) >= t.Max:
		return nil, wire.ShareSessionLimitReached
	default:
		if t.byMember == nil {
			t.byMember, t.byConnection = map[memberKey]*Session[S, P]{}, map[uint64][]*Session[S, P]{}
		}
		s = &Session[S, P]{Group: strings.Clone(group), Member: strings.Clone(member), all: t, byKey: map[TopicPartition]*SessionPart[P]{}}
		t.byMember[memberKey{s.Group, s.Member}] = s
	}
	s.connection, s.epoch = connection, 1
	t.byConnection[connection] = append(t.byConnection[connection], s)
	return s, wire.None
}

// Continue returns the session for a request with the expected epoch, or with CloseEpoch.
func (t *Sessions[S, P]) Continue(group, member string, epoch int32) (*Session[S, P], wire.Code) {
	s := t.byMember[memberKey{group, member}]
	switch {
	case epoch == OpenEpoch:
		return nil, wire.InvalidShareSessionEpoch
	case s == nil:
		return nil, wire.ShareSessionNotFound
	case epoch == CloseEpoch:
	case epoch != s.epoch:
		return nil, wire.InvalidShareSessionEpoch
	case epoch == math.MaxInt32:
		s.epoch = 1
	default:
		s.epoch++
	}
	return s, wire.None
}

// On returns the sessions that a connection has opened. The caller owns the list.
func (t *Sessions[S, P]) On(connection uint64) []*Session[S, P] {
	return slices.Clone(t.byConnection[connection])
}

// Close removes a session. Its Parts stay readable.
func (t *Sessions[S, P]) Close(s *Session[S, P]) {
	t.unbind(s)
	delete(t.byMember, memberKey{s.Group, s.Member})
	t.parts -= len(s.parts)
}

func (t *Sessions[S, P]) unbind(s *Session[S, P]) {
	others := slices.DeleteFunc(t.byConnection[s.connection], func(x *Session[S, P]) bool { return x == s })
	t.byConnection[s.connection] = others
	if len(others) == 0 {
		delete(t.byConnection, s.connection)
	}
}

// Parts returns the partitions of the session in the order of their arrival. The list is valid
// until the next change.
func (s *Session[S, P]) Parts() []*SessionPart[P] { return s.parts }

// Part returns a partition of the session, or nil.
func (s *Session[S, P]) Part(key TopicPartition) *SessionPart[P] { return s.byKey[key] }

// Add makes the session fetch a partition. It returns false if that would exceed MaxParts.
func (s *Session[S, P]) Add(key TopicPartition) bool {
	p := s.byKey[key]
	if p == nil {
		if s.all.parts >= s.all.MaxParts {
			return false
		}
		p = &SessionPart[P]{TopicPartition: key}
		s.byKey[key], s.parts = p, append(s.parts, p)
		s.all.parts++
	}
	p.Fetched = true
	return true
}

// Forget ends the fetching of a partition.
func (s *Session[S, P]) Forget(key TopicPartition) {
	if p := s.byKey[key]; p != nil {
		p.Fetched = false
	}
}

// Prune removes the partitions that are not fetched and for which unused returns true.
func (s *Session[S, P]) Prune(unused func(*SessionPart[P]) bool) {
	s.parts = slices.DeleteFunc(s.parts, func(p *SessionPart[P]) bool {
		if p.Fetched || !unused(p) {
			return false
		}
		delete(s.byKey, p.TopicPartition)
		s.all.parts--
		return true
	})
}
