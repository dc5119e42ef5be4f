// Package fetchsession keeps incremental fetch sessions (KIP-227). The broker remembers the
// partitions that a client fetches. The client sends only changes to that list, and the broker
// reports only partitions that have changed. A session has an ID and an epoch, which each fetch
// raises by one.
//
//	session ID  epoch   meaning
//	any         -1      no session; the session with this ID ends
//	any          0      start a new session; the session with this ID ends
//	ID          > 0     continue the session
package fetchsession

import (
	"math"
	"math/rand/v2"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/wire"
)

const (
	NoSession    = 0
	FinalEpoch   = -1
	InitialEpoch = 0

	// A session that has not been used for evictAfter ms can be replaced by any new one. A session
	// that has existed for so long can be replaced by a larger one.
	evictAfter = 120_000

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

// Cache has all fetch sessions of a node.
type Cache struct {
	slots int

	mu         sync.Mutex
	byID       map[int32]*Session
	partitions int // number of partitions in all sessions together
}

// Session is the state of one client's fetch session. Its lock may be taken while the cache's lock
// is held, but not the other way round.
type Session struct {
	id      int32
	byID    bool // the client names topics by ID
	created int64
	// counted is the part of Cache.partitions that belongs to this session. The lock of the cache
	// guards it.
	counted int

	mu       sync.Mutex
	epoch    int32 // epoch that the next fetch must have
	lastUsed int64
	parts    map[Key]*Part
	order    list.List[Part] // the parts in the order in which they are read
}

// Key identifies a partition as the client does, by topic name or by topic ID.
type Key struct {
	Name  string // empty if the topic is identified by ID
	ID    wire.UUID
	Index int32
}

// Part is one partition of a session, with the client's position and the last reported
// state.
type Part struct {
	Key
	// TopicName is the name of a topic that is identified by ID. It is kept when the topic is
	// deleted.
	TopicName string
	Want      Want
	Reported  Reported
	link      list.Link[Part]
	gone      bool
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

// NewCache returns a cache for at most so many sessions.
func NewCache(slots int) *Cache {
	return &Cache{slots: slots, byID: map[int32]*Session{}}
}

// get returns the session with this ID, or nil.
func (c *Cache) get(id int32) *Session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byID[id]
}

// Partitions returns the number of partitions in all sessions together.
func (c *Cache) Partitions() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.partitions
}

// End removes a session.
func (c *Cache) End(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endLocked(id)
}

func (c *Cache) endLocked(id int32) {
	if s := c.byID[id]; s != nil {
		delete(c.byID, id)
		c.partitions -= s.counted
		s.counted = 0
	}
}

// Continue applies the changes in a request to its session. Under the session's lock it then calls
// reserve with the number of partitions, and add for each of them in the order of reading. A session
// without partitions ends, and Continue returns nil.
func (c *Cache) Continue(req *wire.FetchRequest, byID bool, now int64, reserve func(int), add func(Key, Want, *Part)) (*Session, wire.Code) {
	s := c.get(req.SessionID)
	switch {
	case s == nil:
		return nil, wire.FetchSessionIDNotFound
	case HasLongNames(req):
		return nil, wire.InvalidRequest
	}
	s.mu.Lock()
	before := len(s.parts)
	code := s.updateLocked(req, byID)
	after := len(s.parts)
	if code == wire.None && after > 0 {
		s.epoch, s.lastUsed = nextEpoch(s.epoch), now
		reserve(after)
		for sp := s.order.First(); sp != nil; sp = sp.link.Next() {
			add(sp.Key, sp.Want, sp)
		}
	}
	s.mu.Unlock() // before count, because the lock of the cache comes first
	switch {
	case !c.count(s, after-before):
		return nil, wire.FetchSessionIDNotFound // the client starts again without a session
	case code != wire.None:
		return nil, code
	case after == 0:
		c.End(s.id)
		return nil, wire.None
	}
	return s, wire.None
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

// count updates the number of cached partitions after a session has grown or shrunk. If there are
// too many, it removes the session and returns false.
func (c *Cache) count(s *Session, change int) bool {
	if change == 0 {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID[s.id] != s {
		return true // the session has ended; the client learns that from its next fetch
	}
	c.partitions += change
	s.counted += change
	if change > 0 && c.partitions > MaxCachedPartitions {
		c.endLocked(s.id)
		return false
	}
	return true
}

// Add gives a new session an ID and stores it. It returns false if there is no room.
func (c *Cache) Add(s *Session, now int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	size := len(s.parts)
	if c.slots <= 0 || size > MaxPartitions || c.partitions+size > MaxCachedPartitions {
		return false
	}
	if len(c.byID) >= c.slots && !c.evictLocked(size, now) {
		return false
	}
	for s.id == NoSession || c.byID[s.id] != nil {
		s.id = rand.Int32()
	}
	c.byID[s.id] = s
	c.partitions += size
	s.counted = size
	return true
}

// evictLocked makes room for a new session of the given size. It removes the session that has been
// unused for longest, if that is more than evictAfter. Otherwise it removes the smallest session
// that is older than evictAfter and smaller than the new one.
func (c *Cache) evictLocked(size int, now int64) bool {
	var stale, small *Session
	var staleUsed int64
	smallSize := size
	for _, s := range c.byID {
		s.mu.Lock()
		used, n := s.lastUsed, len(s.parts)
		s.mu.Unlock()
		if now-used > evictAfter && (stale == nil || used < staleUsed) {
			stale, staleUsed = s, used
		}
		if now-s.created > evictAfter && n < smallSize {
			small, smallSize = s, n
		}
	}
	switch {
	case stale != nil:
		c.endLocked(stale.id)
	case small != nil:
		c.endLocked(small.id)
	default:
		return false
	}
	return true
}

// New returns an empty session for the partitions of a full fetch.
func New(partitions int, byID bool, now int64) *Session {
	return &Session{byID: byID, epoch: 1, created: now, lastUsed: now, parts: make(map[Key]*Part, partitions)}
}

// ID returns the ID that Cache.Add has given to the session.
func (s *Session) ID() int32 { return s.id }

// updateLocked adds and removes the partitions that a request names.
func (s *Session) updateLocked(req *wire.FetchRequest, byID bool) wire.Code {
	switch {
	case s.epoch != req.SessionEpoch:
		return wire.InvalidFetchSessionEpoch
	case s.byID != byID:
		return wire.FetchSessionTopicIDError
	case len(s.parts)+Requested(req) > 2*MaxPartitions:
		return wire.InvalidRequest
	}
	for i := range req.ForgottenTopics {
		t := &req.ForgottenTopics[i]
		for _, index := range t.Partitions {
			s.remove(Key{t.Name, t.TopicID, index})
		}
	}
	EachRequested(req, func(key Key, want Want) { s.Put(key, want) })
	return wire.None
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

// Respond calls build under the session's lock, for the response to the fetch with this epoch. It
// returns an error code instead if a later fetch of the session has come meanwhile.
func (s *Session) Respond(epoch int32, build func()) wire.Code {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != nextEpoch(epoch) {
		return wire.InvalidFetchSessionEpoch
	}
	build()
	return wire.None
}

// Put adds a partition, or changes the client's position in it. It copies the name, because the frame
// is reused. Other packages call it only before Cache.Add.
func (s *Session) Put(key Key, want Want) *Part {
	if sp := s.parts[key]; sp != nil {
		sp.Want = want
		return sp
	}
	if last := s.order.Last(); last != nil && last.Name == key.Name {
		key.Name = last.Name // partitions of a topic share one copy
	} else {
		key.Name = strings.Clone(key.Name)
	}
	sp := &Part{Key: key, Want: want, Reported: Reported{-1, -1}}
	s.parts[key] = sp
	s.order.PushBack(sp, &sp.link)
	return sp
}

func (s *Session) remove(key Key) {
	sp := s.parts[key]
	if sp == nil {
		return
	}
	delete(s.parts, key)
	s.order.Remove(&sp.link)
	sp.gone = true
}

// Rotate moves a partition to the end of the list after it has had data. Otherwise one busy
// partition could use up every response. Only the func of Respond may call it.
func (s *Session) Rotate(sp *Part) {
	if !sp.gone && s.order.Last() != sp {
		s.order.Remove(&sp.link)
		s.order.PushBack(sp, &sp.link)
	}
}
