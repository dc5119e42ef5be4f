package segment

import (
	"cmp"
	"math"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/direct"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/writepath"
)

// CacheOptions configure a Cache. Sizes are in bytes. Only Bytes is required.
type CacheOptions struct {
	// Bytes is the budget for the pages of the logs and for the write buffers.
	Bytes int64
	// BufferBytes limits the write buffers, which follow the intake of their disks. 0: half of Bytes.
	BufferBytes int64
	// BatchBytes is the size from which a batch counts as large. 0: 2 KiB.
	BatchBytes int
	// StreamBytes is the amount of large batches after which a segment writes directly. 0: a
	// 128th of BufferBytes, and an eighth after its direct writes have ended; at most 256 KiB and 4 MiB.
	StreamBytes int64
	// DirectFiles limits the segments that write directly. Each needs a second descriptor. 0: 256.
	DirectFiles int
	// CrowdLogs is the number of logs with appends from which a limited disk keeps the batches of the
	// light ones in the write buffers. 0: 32.
	CrowdLogs int
}

// Cache limits the memory in which the records of all logs of a node are kept for readers. A new
// page costs more CPU than the copy of its bytes, and a stream would push everything else out of
// memory. So on a fast disk large durable appends bypass the page cache (direct.go), and other pages
// are given back when they are on the disk (cache_sweep.go). The budget has these parts:
//
//   - the write buffers, which take at most half, and grow for waiting batches and lagging readers
//   - a window of up to half of the budget, with the newest pages that the leaders have written
//   - an eighth, at most 256 MiB, for pages that were read from the disk and were just sent
//   - an eighth for pages that were read ahead, and for copies and scans (cache_passage.go)
//   - the rest, for older pages that a lagging reader has still to read
//
// The cache counts the pages itself and does not ask the kernel, which may evict them at any time.
// It does not count the last 64 KiB of each open log, and never evicts pages of indexes.
type Cache struct {
	o        CacheOptions
	buffers  *direct.Pool
	limits   writepath.Limits
	mostRead int64
	sweepJob func()       // the method sweep as a func value
	nanos    func() int64 // see SetClock

	shares  atomic.Int64 // number of all shares so far
	dropped atomic.Int64
	passing atomic.Int64 // bytes that Passages hold
	now     atomic.Int64 // time of the last Tick in ms

	mu struct {
		sync.Mutex
		shares    []*CacheShare // shares that have written pages, in the order of their first pages
		written   int64         // bytes of the written pages of all shares
		read      []pages       // pages that were read from the disk, in the order in which they were sent
		readSize  int64
		ahead     []aheadPages
		aheadSize int64
		added     int64 // bytes written and read since the last sweep
		sweeping  bool
		crowds    map[*iosched.Disk]*crowd
	}
}

// pages is a range of a log file that is taken to be in the page cache.
type pages struct {
	s        *Segment
	from, to int64
}

// CacheShare is the part of one log in a Cache. All segments of the log have the same.
//
// The share numbers the bytes that this process has appended to the log, across segments. The lag
// of a reader is the difference of two such numbers.
type CacheShare struct {
	cache    *Cache
	phase    float64 // from 0 to below 1, evenly spread over the shares; see WriteBackSoon
	appended atomic.Int64
	follows  atomic.Bool
	period   atomic.Int64 // the last period in which a crowd has counted the log
	readers  readers

	held    int64   // bytes of written; guarded by cache.mu
	written []pages // written pages, oldest first; guarded by cache.mu
	listed  bool    // the share is in cache.mu.shares
	wasRead bool    // cache.mu.read may have pages of the log
}

// countStep is the number of appended bytes that are counted together.
const countStep = 64 << 10

// NewCache returns an empty cache. It takes no memory before a segment uses the write buffers.
func NewCache(o CacheOptions) *Cache {
	o.BufferBytes = cmp.Or(o.BufferBytes, o.Bytes/2)
	o.DirectFiles = cmp.Or(o.DirectFiles, 256)
	o.CrowdLogs = cmp.Or(o.CrowdLogs, writepath.Crowd)
	c := &Cache{o: o, mostRead: min(o.Bytes/8, 256<<20)}
	c.buffers = direct.NewPool(o.BufferBytes, o.DirectFiles, c.clock)
	c.sweepJob = c.sweep
	least := min(o.BufferBytes, direct.LeastRing)
	c.limits = writepath.Limits{
		Batch: cmp.Or(o.BatchBytes, writepath.Buffered), Credit: cmp.Or(o.StreamBytes, least/8), First: cmp.Or(o.StreamBytes, least/128),
	}
	return c
}

// SetClock gives the write buffers a monotonic clock in ns, before the first use of the cache. Without it
// they know only the time of the last Tick, and keep their records up to a second longer.
func (c *Cache) SetClock(nanos func() int64) { c.nanos = nanos }

// clock returns the time in ms for the write buffers.
func (c *Cache) clock() int64 {
	if c.nanos == nil {
		return c.now.Load()
	}
	return c.nanos() / 1e6
}

// mostWritten limits the written pages, including those for lagging readers, if the write buffers are empty.
func (c *Cache) mostWritten() int64 { return c.o.Bytes - c.mostRead - c.o.Bytes/8 }

// NewShare returns the share for the segments of one log. It returns nil for a nil cache.
func (c *Cache) NewShare() *CacheShare {
	if c == nil {
		return nil
	}
	_, phase := math.Modf(float64(c.shares.Add(1)-1) * math.Phi)
	return &CacheShare{cache: c, phase: phase}
}

// CacheStats describe a Cache. All fields are bytes.
type CacheStats struct {
	Budget  int64
	Pages   int64 // bytes counted as being in the page cache
	Buffers int64 // memory of the write buffers
	Dropped int64 // bytes evicted since the start
	Direct  int64 // bytes written directly since the start
}

// Stats returns the current figures. They are zero for a nil cache.
func (c *Cache) Stats() CacheStats {
	if c == nil {
		return CacheStats{}
	}
	c.mu.Lock()
	held := c.mu.written + c.mu.readSize + c.mu.aheadSize + c.passing.Load()
	c.mu.Unlock()
	return CacheStats{c.o.Bytes, held, c.buffers.Memory(), c.dropped.Load(), c.buffers.Written()}
}

// Tick evicts the pages that have reached the disk meanwhile, and frees unused buffers. The owner
// calls it about once a second. now is in ms. It blocks.
func (c *Cache) Tick(now int64) {
	if c == nil {
		return
	}
	c.now.Store(now)
	c.mu.Lock()
	sweep := !c.mu.sweeping && len(c.mu.shares)+len(c.mu.ahead) > 0
	c.mu.sweeping = c.mu.sweeping || sweep
	c.mu.Unlock()
	c.buffers.Trim()
	if sweep {
		c.sweep()
	}
}

// Close frees the buffers, after all segments are closed.
func (c *Cache) Close() {
	if c != nil {
		c.buffers.Close()
	}
}

// SetFollower tells whether the appends are copies from a leader. A follower without readers keeps
// almost no pages.
func (sh *CacheShare) SetFollower(follows bool) {
	if sh != nil && sh.follows.Load() != follows {
		sh.follows.Store(follows)
	}
}

// countAppend notes an append from position to end. It is a call of the appender.
func (s *Segment) countAppend(f *files, position, end int64, direct bool) {
	sh := s.o.Cache
	if origin := sh.appended.Add(end-position) - end; s.origin.Load() != origin {
		s.origin.Store(origin)
	}
	switch {
	case direct:
		s.countWritten(f, position)
		f.counted = end
		f.markCold(end)
	case end-f.counted >= countStep:
		s.countWritten(f, end)
	}
}

// countWritten adds the pages up to end to the share. It is a call of the appender.
func (s *Segment) countWritten(f *files, end int64) {
	n := end - f.counted
	if n <= 0 {
		return
	}
	sh, c := s.o.Cache, s.o.Cache.cache
	c.mu.Lock()
	if !sh.listed {
		sh.listed, c.mu.shares = true, append(c.mu.shares, sh)
	}
	sh.written = extend(sh.written, pages{s, f.counted, end})
	sh.held += n
	c.mu.written += n
	f.counted = end
	c.added(n, s.o.Rest)
}

// extend adds a range to a list, or makes the last one longer.
func extend(list []pages, p pages) []pages {
	if last := len(list) - 1; last >= 0 && list[last].s == p.s && list[last].from <= p.from && p.from <= list[last].to {
		list[last].to = max(list[last].to, p.to)
		return list
	}
	return append(list, p)
}

// added requests a sweep after enough new pages. The caller holds mu, and added unlocks it.
func (c *Cache) added(n int64, run func(job func())) {
	c.mu.added += n
	due := c.mu.added >= min(c.o.Bytes/32, 8<<20) && !c.mu.sweeping
	c.mu.sweeping = c.mu.sweeping || due
	c.mu.Unlock()
	if due {
		run(c.sweepJob)
	}
}

// countRead adds pages that were read from the disk, and that a reader gets now. The parts of the
// segment that this process has written and not evicted belong to the window.
func (s *Segment) countRead(from, to int64) { s.countReadWith(from, to, s.o.Rest) }

// countReadWith is countRead with the function that runs a sweep.
func (s *Segment) countReadWith(from, to int64, run func(job func())) {
	sh, c := s.o.Cache, s.o.Cache.cache
	c.mu.Lock()
	before := c.mu.readSize
	for _, p := range sh.written {
		if s.hasFileOf(p) && p.to > from && p.from < to {
			c.addReadLocked(pages{s, from, p.from})
			from = p.to
		}
	}
	c.addReadLocked(pages{s, from, to})
	sh.wasRead = true
	c.added(c.mu.readSize-before, run)
}

func (c *Cache) addReadLocked(p pages) {
	n := p.to - p.from
	if last := len(c.mu.read) - 1; last >= 0 && c.mu.read[last].s == p.s && c.mu.read[last].from <= p.from && p.from <= c.mu.read[last].to {
		n = p.to - c.mu.read[last].to // a fetch begins in the batch that the previous one has cut short
	}
	if n > 0 {
		c.mu.read = extend(c.mu.read, p)
		c.mu.readSize += n
	}
}

// hasFileOf reports whether the pages belong to the log file of the segment. A log has new Segments
// for its files after it was closed, and compaction gives the name of a retired file to another
// one.
func (s *Segment) hasFileOf(p pages) bool {
	return p.s == s || (p.s.o.Cache == s.o.Cache && p.s.base == s.base && !s.retired.Load() && !p.s.retired.Load())
}

// retirePages lets the counted pages of the log file follow it to its new name.
func (s *Segment) retirePages() {
	sh := s.o.Cache
	if sh == nil {
		return
	}
	sh.cache.mu.Lock()
	defer sh.cache.mu.Unlock()
	lists := [][]pages{sh.written}
	if sh.wasRead {
		lists = append(lists, sh.cache.mu.read)
	}
	for _, list := range lists {
		for i := range list {
			if s.hasFileOf(list[i]) {
				list[i].s = s
			}
		}
	}
	s.retired.Store(true)
}
