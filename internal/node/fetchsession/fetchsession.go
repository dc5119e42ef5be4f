// Package fetchsession keeps incremental fetch sessions (KIP-227). The broker remembers the
// partitions that a client fetches. The client sends only changes to that list, and the broker
// reports only partitions that have changed. A session has an ID and an epoch, which each fetch
// raises by one.
//
//	session ID  epoch   meaning
//	any         -1      no session; the session with this ID ends
//	any          0      start a new session; the session with this ID ends
//	ID          > 0     continue the session
//
// A fetch reads only the partitions that its session lists, so it costs what has changed. listed.go
// has the rules.
//
// The lock of a session is taken before that of a partition, and the lock of its changes after
// that. The lock of the cache is never held together with the first two.
package fetchsession

import (
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

const (
	NoSession    = 0
	FinalEpoch   = -1
	InitialEpoch = 0

	// A session starts with at most MaxPartitions and grows to at most twice as many. All
	// sessions together have at most MaxCachedPartitions. Topic names longer than MaxTopicName
	// cannot exist. A fetch beyond these limits is served without a session.
	MaxPartitions       = 50_000
	MaxCachedPartitions = 500_000
	MaxTopicName        = 249
)

func nextEpoch(epoch int32) int32 {
	if epoch == math.MaxInt32 {
		return 1
	}
	return epoch + 1
}

// Session is the state of one client's fetch session.
type Session struct {
	id      int32
	byID    bool // the client names topics by ID
	slot    slot
	changes changes

	mu       sync.Mutex
	ended    bool
	epoch    int32 // epoch that the next fetch must have
	fetches  int64 // number of incremental fetches until now
	parts    map[Key]*Part
	lastName string // the copy of a topic name that Put has made last
	lastRank uint64
	reader   Reader // the client for which the quiet partitions were read
	// Each part is on one of these lists. quiet is in the order of Part.readAt.
	listed, quiet list.List[Part]
	listedCount   int
}

// Key identifies a partition as the client does, by topic name or by topic ID.
type Key struct {
	Name  string // empty if the topic is identified by ID
	ID    wire.UUID
	Index int32
}

// Part is one partition of a session, with the client's position and the last reported state. The
// lock of the session guards its exported fields.
type Part struct {
	Key
	// TopicName is the name of a topic that is identified by ID. It is kept when the topic is
	// deleted.
	TopicName string
	Want      Want
	Reported  Reported
	// Rank is the place of the partition in the order of reading. The lowest comes first.
	Rank uint64
	// Partition is the replica that the part watches or has watched last, or nil.
	Partition *replica.Partition

	session     *Session
	link        list.Link[Part] // entry in Session.listed or Session.quiet
	changedLink list.Link[Part] // entry in changes.parts
	waiter      replica.ReadWaiter
	readAt      int64       // ms: the read that has made the part quiet
	readBy      int64       // Session.fetches at that read
	isQuiet     atomic.Bool // written under the lock of the session
}

// Want has the fields of a fetch request for one partition.
type Want struct {
	Offset           int64
	LeaderEpoch      int32
	LastFetchedEpoch int32
	MaxBytes         int32
}

// Reported is the last reported state of a partition. A partition without records is reported again
// when it changes.
type Reported struct{ HighWatermark, LogStart int64 }

// ID returns the ID by which the client names the session.
func (s *Session) ID() int32 { return s.id }

// update applies a request. It returns by how many partitions the session has grown, and whether
// it has none left.
func (s *Session) update(req *wire.FetchRequest, byID bool) (growth int, empty bool, code wire.Code) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.parts)
	switch {
	case s.ended:
		return 0, false, wire.FetchSessionIDNotFound
	case s.epoch != req.SessionEpoch:
		return 0, false, wire.InvalidFetchSessionEpoch
	case s.byID != byID:
		return 0, false, wire.FetchSessionTopicIDError
	case before+Requested(req) > 2*MaxPartitions:
		return 0, false, wire.InvalidRequest
	}
	s.fetches++
	for i := range req.ForgottenTopics {
		t := &req.ForgottenTopics[i]
		for _, index := range t.Partitions {
			s.removeLocked(Key{t.Name, t.TopicID, index})
		}
	}
	EachRequested(req, func(key Key, want Want) { s.Put(key, want) })
	s.epoch = nextEpoch(s.epoch)
	return len(s.parts) - before, len(s.parts) == 0, wire.None
}

// HasLongNames reports whether a request has a topic name that is too long to exist. Sessions do not
// store such names.
func HasLongNames(req *wire.FetchRequest) bool {
	for i := range req.Topics {
		if len(req.Topics[i].Name) > MaxTopicName {
			return true
		}
	}
	return false
}

// Requested returns the number of partitions that a request names.
func Requested(req *wire.FetchRequest) (n int) {
	for i := range req.Topics {
		n += len(req.Topics[i].Partitions)
	}
	return n
}

// EachRequested calls f for each partition that a request names.
func EachRequested(req *wire.FetchRequest, f func(Key, Want)) {
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			f(Key{t.Name, t.TopicID, p.Index}, Want{p.FetchOffset, p.CurrentLeaderEpoch, p.LastFetchedEpoch, p.PartitionMaxBytes})
		}
	}
}

// checkLocked returns an error code unless the fetch with this epoch is the current one. A fetch
// that has been replaced must leave the session alone.
func (s *Session) checkLocked(epoch int32) wire.Code {
	switch {
	case s.ended:
		return wire.FetchSessionIDNotFound
	case s.epoch != nextEpoch(epoch):
		return wire.InvalidFetchSessionEpoch
	}
	return wire.None
}

// Respond calls build under the session's lock, for the response to the fetch with this epoch. It
// returns an error code instead if the session has ended, or has got a later fetch meanwhile.
func (s *Session) Respond(epoch int32, build func()) wire.Code {
	s.mu.Lock()
	defer s.mu.Unlock()
	code := s.checkLocked(epoch)
	if code == wire.None {
		build()
	}
	return code
}

// Put adds a partition or changes the client's position in it, and lists it. It copies the name,
// because the frame is reused. Other packages call it only in the func of Cache.Start.
func (s *Session) Put(key Key, want Want) *Part {
	if sp := s.parts[key]; sp != nil {
		sp.Want = want
		s.listLocked(sp)
		return sp
	}
	if key.Name != s.lastName {
		s.lastName = strings.Clone(key.Name)
	}
	key.Name = s.lastName // partitions of a topic share one copy
	sp := &Part{Key: key, Want: want, Reported: Reported{-1, -1}, session: s}
	s.Rotate(sp)
	s.parts[key] = sp
	s.listed.PushBack(sp, &sp.link)
	s.listedCount++
	return sp
}

// Rotate moves a partition to the end of the order after it has had data. Otherwise one busy
// partition could use up every response. Other packages call it only in the func of Respond.
func (s *Session) Rotate(sp *Part) {
	s.lastRank++
	sp.Rank = s.lastRank
}

func (s *Session) removeLocked(key Key) {
	sp := s.parts[key]
	if sp == nil {
		return
	}
	sp.stopWatching()
	s.listLocked(sp)
	s.listed.Remove(&sp.link)
	s.listedCount--
	delete(s.parts, key)
}

// end removes the session from its partitions, after it has left the cache. Its parked fetch wakes
// and gets an error, because no record would wake it any more.
func (s *Session) end() {
	s.mu.Lock()
	s.ended = true
	for _, sp := range s.parts {
		sp.stopWatching()
		s.listLocked(sp)
	}
	s.mu.Unlock()
	s.changes.wakeParked()
}
