package fetchsession

import (
	"math"
	"testing"
)

func sessionOf(partitions int, created int64) *Session {
	s := New(partitions, false, created)
	for i := range partitions {
		s.Put(Key{Name: "t", Index: int32(i)}, Want{})
	}
	return s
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
			cache := NewCache(1)
			first := sessionOf(5, c.created)
			if !cache.Add(first, c.created) {
				t.Fatal("no room in an empty cache")
			}
			first.lastUsed = c.used
			second := sessionOf(c.size, now)
			if got := cache.Add(second, now); got != c.fits {
				t.Fatalf("add = %v", got)
			}
			if evicted := cache.get(first.id) == nil; evicted != c.fits {
				t.Errorf("evicted = %v", evicted)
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

// A session with too many partitions is not cached.
func TestSessionOfTooManyPartitionsIsNotKept(t *testing.T) {
	t.Parallel()
	cache := NewCache(10)
	if cache.Add(sessionOf(MaxPartitions+1, 0), 0) {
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
	cache := NewCache(10)
	first, second := sessionOf(10, 0), sessionOf(10, 0)
	if !cache.Add(first, 0) || !cache.Add(second, 0) {
		t.Fatal("no room in an empty cache")
	}
	if !cache.count(first, MaxCachedPartitions-20) {
		t.Error("what fits was refused")
	}
	if cache.count(second, 1) || cache.get(second.id) != nil {
		t.Error("grown beyond all bounds")
	}
	if cache.get(first.id) == nil || cache.partitions != MaxCachedPartitions-10 {
		t.Errorf("%d partitions are counted for the other session", cache.partitions)
	}
	// The end of a session takes back what was counted, whatever it has become meanwhile.
	clear(first.parts)
	cache.End(first.id)
	if !cache.count(first, -5) || cache.partitions != 0 {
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

// A partition that had records goes to the end of the list.
func TestSessionRotation(t *testing.T) {
	t.Parallel()
	s := sessionOf(3, 0)
	s.Rotate(s.parts[Key{Name: "t", Index: 0}])
	s.Rotate(s.parts[Key{Name: "t", Index: 2}])
	s.remove(Key{Name: "t", Index: 1})
	s.Put(Key{Name: "t", Index: 7}, Want{})
	var order []int32
	for sp := s.order.First(); sp != nil; sp = sp.link.Next() {
		order = append(order, sp.Index)
	}
	if len(order) != 3 || order[0] != 0 || order[1] != 2 || order[2] != 7 {
		t.Errorf("order is %v", order)
	}
}
