package fetchsession

import (
	"math"
	"testing"

	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

func newCache(slots int) *Cache { return NewCache(slots, func(job func()) { job() }) }

func (c *Cache) startAt(partitions int, now int64) *Session {
	return c.Start(partitions, false, now, func(s *Session) {
		for i := range partitions {
			s.Put(Key{Name: "t", Index: int32(i)}, Want{})
		}
	})
}

// If all slots are taken, a new session replaces a stale one, or an old one that is smaller.
// Otherwise it gets no slot.
func TestSessionSlots(t *testing.T) {
	t.Parallel()
	const old, now = 0, evictAfter + 1
	for _, c := range []struct {
		name    string
		size    int
		used    int64 // last use of the one session in the cache
		created int64
		fits    bool
	}{
		{"stale", 1, old, old, true},
		{"in use, has had its time, smaller", 10, now, old, true},
		{"in use, has had its time, as large", 5, now, old, false},
		{"in use, young, smaller", 10, now, now, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			cache := newCache(1)
			first := cache.startAt(5, c.created)
			cache.use(first.id, c.used)
			if got := cache.startAt(c.size, now) != nil; got != c.fits {
				t.Fatalf("started = %v", got)
			}
			if first.ended != c.fits {
				t.Errorf("evicted = %v", first.ended)
			}
			want := 5
			if c.fits {
				want = c.size
			}
			if cache.partitions != want {
				t.Errorf("%d partitions counted, not %d", cache.partitions, want)
			}
		})
	}
}

// The size that counts is the present one.
func TestTheSmallestOldSessionIsEvicted(t *testing.T) {
	t.Parallel()
	const now = evictAfter + 1
	cache := newCache(3)
	sessions := []*Session{cache.startAt(2, 0), cache.startAt(4, 0), cache.startAt(3, 0)}
	for _, s := range sessions {
		cache.use(s.id, now)
	}
	if cache.startAt(2, now) != nil {
		t.Fatal("a session has replaced one of its own size")
	}
	cache.resize(sessions[0], 7, now)
	if cache.startAt(5, now) == nil || sessions[0].ended || sessions[1].ended || !sessions[2].ended {
		t.Errorf("ended: %v %v %v", sessions[0].ended, sessions[1].ended, sessions[2].ended)
	}
}

// A refusal looks at no session but the first of each list, and builds none.
func TestARefusalAllocatesNothing(t *testing.T) {
	cache := newCache(100)
	for range 100 {
		cache.startAt(1, 0)
	}
	if n := testing.AllocsPerRun(10, func() { cache.Start(1000, false, 1, nil) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// Abandoned sessions make room for new and for growing ones, also while slots are free.
func TestUnusedSessionsGiveUpTheirPartitions(t *testing.T) {
	t.Parallel()
	cache := newCache(100)
	var abandoned []*Session
	for range MaxCachedPartitions / MaxPartitions {
		abandoned = append(abandoned, cache.admit(MaxPartitions, false, 0))
	}
	if cache.startAt(1, evictAfter) != nil {
		t.Fatal("a session was evicted too early")
	}
	s := cache.startAt(1, evictAfter+1)
	if s == nil || !abandoned[0].ended || abandoned[1].ended {
		t.Fatalf("session %p; ended: %v %v", s, abandoned[0].ended, abandoned[1].ended)
	}
	if !cache.resize(s, MaxPartitions, evictAfter+1) || !abandoned[1].ended || abandoned[2].ended {
		t.Errorf("after growth, ended: %v %v", abandoned[1].ended, abandoned[2].ended)
	}
}

func TestUnusedSessionsExpireUnlessAFetchIsParked(t *testing.T) {
	t.Parallel()
	cache := newCache(10)
	parked := cache.startAt(1, 0)
	unused := cache.startAt(1, 0)
	used := cache.startAt(1, 0)
	parked.changes.parked.Store(new(replica.Parked))
	cache.use(used.id, 1)
	cache.Tick(expireAfter + 1)
	if parked.ended || !unused.ended || used.ended || cache.Partitions() != 2 {
		t.Errorf("ended: %v %v %v; %d partitions", parked.ended, unused.ended, used.ended, cache.Partitions())
	}
}

// A session with too many partitions is not cached.
func TestSessionOfTooManyPartitionsIsNotKept(t *testing.T) {
	t.Parallel()
	cache := newCache(10)
	if cache.startAt(MaxPartitions+1, 0) != nil {
		t.Error("kept")
	}
	if cache.partitions != 0 || len(cache.byID) != 0 {
		t.Error("counted")
	}
}

// The cache cannot grow beyond its limit, with one session or many. The session that would exceed
// it is removed with all its partitions.
func TestSessionsThatGrowTooLargeAreForgotten(t *testing.T) {
	t.Parallel()
	cache := newCache(10)
	first, second := cache.startAt(10, 0), cache.startAt(10, 0)
	if !cache.resize(first, MaxCachedPartitions-20, 0) {
		t.Error("what fits was refused")
	}
	if cache.resize(second, 1, 0) || !second.ended {
		t.Error("grown beyond all bounds")
	}
	if first.ended || cache.partitions != MaxCachedPartitions-10 {
		t.Errorf("%d partitions are counted for the other session", cache.partitions)
	}
	// The end of a session takes back what was counted, whatever it has become meanwhile.
	clear(first.parts)
	cache.End(first.id)
	if !cache.resize(first, -5, 0) || cache.partitions != 0 {
		t.Errorf("%d partitions are counted for nobody", cache.partitions)
	}
}

func TestSessionEpochsWrapToOne(t *testing.T) {
	t.Parallel()
	if got := nextEpoch(math.MaxInt32); got != 1 {
		t.Errorf("after the largest epoch comes %d", got)
	}
	if got := nextEpoch(1); got != 2 {
		t.Errorf("after 1 comes %d", got)
	}
}

// A partition that had records goes to the end of the order.
func TestSessionRotation(t *testing.T) {
	t.Parallel()
	s := newCache(1).startAt(3, 0)
	s.Rotate(s.parts[Key{Name: "t", Index: 2}])
	s.Rotate(s.parts[Key{Name: "t", Index: 0}])
	s.removeLocked(Key{Name: "t", Index: 1})
	s.Put(Key{Name: "t", Index: 7}, Want{})
	ranks := map[int32]uint64{}
	_, code := s.List(InitialEpoch, &Reader{}, 0, func(sp *Part) { ranks[sp.Index] = sp.Rank })
	if code != wire.None || len(ranks) != 3 || ranks[2] >= ranks[0] || ranks[0] >= ranks[7] {
		t.Errorf("%v: the ranks are %v", code, ranks)
	}
}
