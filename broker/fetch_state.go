package broker

import (
	"math"
	"math/rand/v2"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/wire"
)

// Incremental fetch sessions (KIP-227). The broker remembers the partitions that a client fetches.
// The client sends only changes to that list, and the broker reports only partitions that have
// changed. A session has an ID and an epoch, which each fetch raises by one.
//
//	session ID  epoch   meaning
//	any         -1      no session; the session with this ID ends
//	any          0      start a new session; the session with this ID ends
//	ID          > 0     continue the session

const (
	noSession    = 0
	finalEpoch   = -1
	initialEpoch = 0

	// A session that has not been used for evictAfter ms can be replaced by any new one. A session
	// that has existed for so long can be replaced by a larger one.
	evictAfter = 120_000

	// A session starts with at most maxSessionPartitions and grows to at most twice as many. All
	// sessions together have at most maxCachedPartitions. Topic names longer than maxTopicName
	// cannot exist. A fetch beyond these limits is served without a session.
	maxSessionPartitions = 50_000
	maxCachedPartitions  = 500_000
	maxTopicName         = 249
)

func nextSessionEpoch(epoch int32) int32 {
	if epoch == math.MaxInt32 {
		return 1
	}
	return epoch + 1
}

// sessions is the cache of all fetch sessions of a node.
type sessions struct {
	slots int

	mu         sync.Mutex
	byID       map[int32]*session
	partitions int // in all sessions together
}

// session is the state of one client's fetch session. Its lock may be taken while the cache's lock
// is held, but not the other way round.
type session struct {
	id      int32
	byID    bool // the client names topics by ID
	created int64
	// counted is the part of sessions.partitions that belongs to this session. The lock of the cache
	// guards it.
	counted int

	mu       sync.Mutex
	epoch    int32 // epoch that the next fetch must have
	lastUsed int64
	parts    map[partKey]*sessionPart
	order    list.List[sessionPart] // the parts in the order in which they are read
}

// partKey identifies a partition as the client does, by topic name or by topic ID.
type partKey struct {
	name  string // empty if the topic is identified by ID
	id    wire.UUID
	index int32
}

// sessionPart is one partition of a session, with the client's position and the last reported
// state.
type sessionPart struct {
	partKey
	// topicName is the name of a topic that is identified by ID. It is kept when the topic is
	// deleted.
	topicName string
	want      fetchWant
	reported  reported
	link      list.Link[sessionPart]
	gone      bool
}

// fetchWant has the fields of a fetch request for one partition.
type fetchWant struct {
	offset           int64
	leaderEpoch      int32
	lastFetchedEpoch int32
	maxBytes         int32
}

// reported is the last reported state of a partition. A partition without records is reported again
// when it changes.
type reported struct{ highWatermark, logStart int64 }

func newSessions(slots int) *sessions {
	return &sessions{slots: slots, byID: map[int32]*session{}}
}

// get returns the session with this ID, or nil.
func (c *sessions) get(id int32) *session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byID[id]
}

// end removes a session.
func (c *sessions) end(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endLocked(id)
}

func (c *sessions) endLocked(id int32) {
	if s := c.byID[id]; s != nil {
		delete(c.byID, id)
		c.partitions -= s.counted
		s.counted = 0
	}
}

// count updates the number of cached partitions after a session has grown or shrunk. If there are
// too many, it removes the session and returns false.
func (c *sessions) count(s *session, change int) bool {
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
	if change > 0 && c.partitions > maxCachedPartitions {
		c.endLocked(s.id)
		return false
	}
	return true
}

// add gives a new session an ID and stores it. It returns false if there is no room.
func (c *sessions) add(s *session, now int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	size := len(s.parts)
	if c.slots <= 0 || size > maxSessionPartitions || c.partitions+size > maxCachedPartitions {
		return false
	}
	if len(c.byID) >= c.slots && !c.evictLocked(size, now) {
		return false
	}
	for s.id == noSession || c.byID[s.id] != nil {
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
func (c *sessions) evictLocked(size int, now int64) bool {
	var stale, small *session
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

// newSession creates a session from the partitions of a full fetch. It copies the names, because
// the frame is reused.
func newSession(parts []fetchPart, byID bool, now int64) *session {
	s := &session{byID: byID, epoch: 1, created: now, lastUsed: now, parts: make(map[partKey]*sessionPart, len(parts))}
	for i := range parts {
		sp := s.put(parts[i].key, parts[i].want)
		if byID && parts[i].topic != nil {
			sp.topicName = parts[i].topic.Name
		}
		parts[i].session = sp
	}
	return s
}

// put adds a partition, or changes the client's position in it.
func (s *session) put(key partKey, want fetchWant) *sessionPart {
	if sp := s.parts[key]; sp != nil {
		sp.want = want
		return sp
	}
	if last := s.order.Last(); last != nil && last.name == key.name {
		key.name = last.name // partitions of a topic share one copy
	} else {
		key.name = strings.Clone(key.name)
	}
	sp := &sessionPart{partKey: key, want: want, reported: reported{-1, -1}}
	s.parts[key] = sp
	s.order.PushBack(sp, &sp.link)
	return sp
}

func (s *session) remove(key partKey) {
	sp := s.parts[key]
	if sp == nil {
		return
	}
	delete(s.parts, key)
	s.order.Remove(&sp.link)
	sp.gone = true
}

// rotate moves a partition to the end of the list after it has had data. Otherwise one busy
// partition could use up every response.
func (s *session) rotate(sp *sessionPart) {
	if !sp.gone && s.order.Last() != sp {
		s.order.Remove(&sp.link)
		s.order.PushBack(sp, &sp.link)
	}
}
