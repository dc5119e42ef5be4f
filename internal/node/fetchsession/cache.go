package fetchsession

import (
	"container/heap"
	"math/rand/v2"
	"sync"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/wire"
)

const (
	// A session that has not been used for evictAfter ms can be replaced by any new one. A session
	// that has existed for so long can be replaced by a larger one.
	evictAfter = 120_000
	// expireAfter is the time in ms after which an unused session ends although there is room. It is
	// twice the default of max.poll.interval.ms.
	expireAfter = 600_000
)

// Cache has all fetch sessions of a node. It finds the session to be evicted without a search.
type Cache struct {
	slots int
	run   func(job func())

	mu         sync.Mutex
	byID       map[int32]*Session
	partitions int                // number of partitions in all sessions together
	byUse      list.List[Session] // all sessions, the least recently used first
	// Each session is in young, in the order of creation, until a Start finds it older than
	// evictAfter and moves it to old.
	young list.List[Session]
	old   bySize
}

// slot is the place of a session in the cache, whose lock guards it.
type slot struct {
	created, lastUsed int64 // ms
	partitions        int   // the part of Cache.partitions that belongs to this session
	useLink, ageLink  list.Link[Session]
	oldIndex          int // index in Cache.old, unless ageLink is linked
}

// NewCache returns a cache for at most so many sessions. run runs a job outside the event loops. It
// gets the work of ending a session, which is in proportion to the session's partitions.
func NewCache(slots int, run func(job func())) *Cache {
	return &Cache{slots: slots, run: run, byID: map[int32]*Session{}}
}

// Partitions returns the number of partitions in all sessions together.
func (c *Cache) Partitions() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.partitions
}

// Start creates a session for a full fetch of so many partitions, and calls fill to Put them. It
// returns nil if there is no room. now is in ms.
func (c *Cache) Start(partitions int, byID bool, now int64, fill func(*Session)) *Session {
	s := c.admit(partitions, byID, now)
	if s == nil {
		return nil
	}
	s.mu.Lock()
	s.epoch = nextEpoch(InitialEpoch)
	s.parts = make(map[Key]*Part, partitions)
	fill(s)
	duplicates := partitions - len(s.parts)
	s.mu.Unlock()
	c.resize(s, -duplicates, now)
	return s
}

func (c *Cache) admit(partitions int, byID bool, now int64) *Session {
	var ended endedSessions
	defer c.finish(&ended)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slots <= 0 || partitions > MaxPartitions || !c.makeRoomLocked(partitions, now, &ended) {
		return nil
	}
	if len(c.byID) >= c.slots && !c.evictUnusedLocked(now, evictAfter, &ended) && !c.evictSmallerLocked(partitions, now, &ended) {
		return nil
	}
	s := &Session{byID: byID, slot: slot{created: now, lastUsed: now, partitions: partitions}}
	for s.id == NoSession || c.byID[s.id] != nil {
		s.id = rand.Int32()
	}
	c.byID[s.id] = s
	c.partitions += partitions
	c.byUse.PushBack(s, &s.slot.useLink)
	c.young.PushBack(s, &s.slot.ageLink)
	return s
}

// Continue applies the changes in a request to its session, and wakes an earlier fetch that is still
// parked. A session without partitions ends, and Continue returns nil.
func (c *Cache) Continue(req *wire.FetchRequest, byID bool, now int64) (*Session, wire.Code) {
	s := c.use(req.SessionID, now)
	switch {
	case s == nil:
		return nil, wire.FetchSessionIDNotFound
	case HasLongNames(req):
		return nil, wire.InvalidRequest
	}
	growth, empty, code := s.update(req, byID)
	if code != wire.None {
		return nil, code
	}
	s.changes.wakeParked()
	switch {
	case !c.resize(s, growth, now):
		return nil, wire.FetchSessionIDNotFound // the client starts again without a session
	case empty:
		c.End(s.id)
		return nil, wire.None
	}
	return s, wire.None
}

// use returns the session with this ID, or nil.
func (c *Cache) use(id int32, now int64) *Session {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.byID[id]
	if s != nil {
		c.touchLocked(s, now)
	}
	return s
}

func (c *Cache) touchLocked(s *Session, now int64) {
	s.slot.lastUsed = now
	c.byUse.Remove(&s.slot.useLink)
	c.byUse.PushBack(s, &s.slot.useLink)
}

// resize updates the number of cached partitions after a session has grown or shrunk. If there is no
// room, it ends the session and returns false.
func (c *Cache) resize(s *Session, growth int, now int64) bool {
	if growth == 0 {
		return true
	}
	var ended endedSessions
	defer c.finish(&ended)
	c.mu.Lock()
	defer c.mu.Unlock()
	fits := c.makeRoomLocked(growth, now, &ended)
	if c.byID[s.id] != s {
		return true // the session has ended, which the fetch learns from it
	}
	if !fits {
		c.removeLocked(s, &ended)
		return false
	}
	c.partitions += growth
	s.slot.partitions += growth
	if !s.slot.ageLink.Linked() {
		heap.Fix(&c.old, s.slot.oldIndex)
	}
	return true
}

// makeRoomLocked evicts unused sessions until so many further partitions fit, or returns false.
func (c *Cache) makeRoomLocked(partitions int, now int64, ended *endedSessions) bool {
	for c.partitions+partitions > MaxCachedPartitions {
		if !c.evictUnusedLocked(now, evictAfter, ended) {
			return false
		}
	}
	return true
}

// evictUnusedLocked removes the least recently used session if it has been unused for more than so
// many ms. A session with a parked fetch is in use.
func (c *Cache) evictUnusedLocked(now, after int64, ended *endedSessions) bool {
	for s := c.byUse.First(); s != nil && now-s.slot.lastUsed > after; s = c.byUse.First() {
		if s.changes.parked.Load() == nil {
			c.removeLocked(s, ended)
			return true
		}
		c.touchLocked(s, now)
	}
	return false
}

// evictSmallerLocked removes the smallest session that is older than evictAfter, if it has fewer
// partitions than a new one.
func (c *Cache) evictSmallerLocked(partitions int, now int64, ended *endedSessions) bool {
	for s := c.young.First(); s != nil && now-s.slot.created > evictAfter; s = c.young.First() {
		heap.Push(&c.old, c.young.Pop())
	}
	if len(c.old) == 0 || c.old[0].slot.partitions >= partitions {
		return false
	}
	c.removeLocked(c.old[0], ended)
	return true
}

// End removes a session.
func (c *Cache) End(id int32) {
	var ended endedSessions
	defer c.finish(&ended)
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.byID[id]; s != nil {
		c.removeLocked(s, &ended)
	}
}

// Tick ends the sessions that have expired. now is in ms.
func (c *Cache) Tick(now int64) {
	var ended endedSessions
	defer c.finish(&ended)
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.evictUnusedLocked(now, expireAfter, &ended) {
	}
}

func (c *Cache) removeLocked(s *Session, ended *endedSessions) {
	delete(c.byID, s.id)
	c.partitions -= s.slot.partitions
	c.byUse.Remove(&s.slot.useLink)
	if s.slot.ageLink.Linked() {
		c.young.Remove(&s.slot.ageLink)
	} else {
		heap.Remove(&c.old, s.slot.oldIndex)
	}
	*ended = append(*ended, s)
}

// endedSessions have left the cache under its lock. finish completes their end after unlock.
type endedSessions []*Session

func (c *Cache) finish(ended *endedSessions) {
	sessions := *ended
	if len(sessions) == 0 {
		return
	}
	c.run(func() {
		for _, s := range sessions {
			s.end()
		}
	})
}

// bySize is a heap of sessions with the smallest first.
type bySize []*Session

func (h bySize) Len() int           { return len(h) }
func (h bySize) Less(i, j int) bool { return h[i].slot.partitions < h[j].slot.partitions }

func (h bySize) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].slot.oldIndex = i
	h[j].slot.oldIndex = j
}

func (h *bySize) Push(x any) {
	s := x.(*Session)
	s.slot.oldIndex = len(*h)
	*h = append(*h, s)
}

func (h *bySize) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return s
}
