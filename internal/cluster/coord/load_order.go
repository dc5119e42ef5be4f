package coord

import (
	"slices"
	"sync"
)

// loadOrder decides which of the partitions that this broker leads may replay their logs: those with
// the fewest bytes left. A shard asks before each read, so a large log pauses for a small one, and
// the clients of a small partition do not wait for the others.
type loadOrder struct {
	atOnce int

	mu     sync.Mutex
	queued []queuedLoad // sorted by left, and then by arrival
}

type queuedLoad struct {
	shard *shard
	left  int64 // bytes
}

// admits queues the shard, and reports whether it may read now. If not, it is woken when it may.
func (o *loadOrder) admits(s *shard, left int64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	was := o.indexLocked(s)
	if was >= 0 && o.queued[was].left == left {
		return was < o.atOnce
	}
	if was >= 0 {
		o.queued = slices.Delete(o.queued, was, was+1)
	}
	at := 0
	for at < len(o.queued) && o.queued[at].left <= left {
		at++
	}
	o.queued = slices.Insert(o.queued, at, queuedLoad{s, left})
	if was >= 0 && was < o.atOnce && at >= o.atOnce {
		o.queued[o.atOnce-1].shard.signal()
	}
	return at < o.atOnce
}

// leave removes the shard from the queue, if it is there.
func (o *loadOrder) leave(s *shard) {
	o.mu.Lock()
	defer o.mu.Unlock()
	at := o.indexLocked(s)
	if at < 0 {
		return
	}
	o.queued = slices.Delete(o.queued, at, at+1)
	if at < o.atOnce && len(o.queued) >= o.atOnce {
		o.queued[o.atOnce-1].shard.signal()
	}
}

func (o *loadOrder) indexLocked(s *shard) int {
	return slices.IndexFunc(o.queued, func(l queuedLoad) bool { return l.shard == s })
}
