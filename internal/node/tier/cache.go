package tier

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

const (
	partDownloads  = 6 // number of parts that are downloaded at the same time; each needs a buffer
	indexDownloads = 8
	indexBytes     = 16 << 20 // memory for indexes
	// leastCharge is the least space that a part takes in the cache. It limits the number of files.
	leastCharge = 1 << 20

	// wasteFactor is the number of bytes that readers must download for each byte that was
	// downloaded ahead in vain, before such downloads resume.
	wasteFactor = 4

	// Times in ms.
	keptAtLeast = 2000    // a reader has this time for an index before that can be evicted
	firstPause  = 10_000  // a part that was read at most once gives way after a pause of its reader
	keptAtMost  = 300_000 // a part gives way to a waiting reader, also while another one reads it
	askEvery    = 1000    // waiting readers show at this interval that they still wait
	idleAfter   = 30_000  // any part gives way after such a pause of its reader
	heldAtMost  = 30_000  // an unsent response keeps its part from a waiting reader for this time
	retryAfter  = 500     // pause after a failed request
	lostFor     = 5000    // readers get the error of a missing or damaged object without a new request
	fetchTakes  = 100     // a fetch has asked for all its partitions after this time
	roomEvery   = 50      // pause between two attempts to make room
	sweepEvery  = 10_000
)

// cache has the downloaded indexes in memory and the parts in files. Readers share a download, and
// it outlives them. The space of a part is reserved before its download. So a full cache makes a
// download wait until an older part can be evicted. A client that does not read its response cannot
// prolong that wait beyond heldAtMost: its part is then emptied, which ends its connection.
//
// A part stays until its reader has finished it or has left. So a consumer of more partitions than
// the cache has parts reads them in turns, and no part is downloaded twice.
//
// mu is held only for work in memory. Partition.Downloaded is called after unlock.
type cache struct {
	s         *Service
	partBytes int
	files     files
	lost      atomic.Int64 // times that an object was found missing or damaged

	mu       sync.Mutex
	entries  map[key]*entry
	parts    pool
	indexes  pool
	open     list.List[entry] // the parts with an open file, the least recently used first
	opened   int
	buffers  buffers
	pace     pace
	retrying bool // a job will call startLocked
	sweptAt  int64
	wokenAt  int64 // time at which the readers that wait for room were last woken
	debt     int64 // bytes that readers must download before the next download ahead
	lastLost struct {
		text string
		at   int64
	}
}

// pool is the part of the cache for one kind of object.
type pool struct {
	limit, used int64 // bytes; used includes freeing and the running downloads
	freeing     int64 // bytes of evicted files that still exist
	running     int
	maxRunning  int
	wanted      list.List[entry] // entries that are queued for a reader that waits
	ahead       list.List[entry] // entries that are queued ahead of a reader
	ready       list.List[entry] // ready entries, the least recently used first
}

// key identifies an object.
type key struct {
	p    *replica.Partition
	base int64
	name uint64
	part int // an index in Index.Parts, or one of the following constants
}

const (
	theIndex     = -1
	theProducers = -2 // the index with its producers, which only a reset needs
)

type state uint8

const (
	queued state = iota
	loading
	ready
	failed
)

// entry is one object. The fields up to info are immutable. The download sets the next ones before
// the state is ready, and cache.mu guards the rest.
type entry struct {
	key
	list    *meta.RemoteList
	segment meta.RemoteSegment
	info    remote.Part

	index   *remote.Index
	txns    replica.RemoteTxns
	outline remote.Outline
	path    string

	state    state
	err      error    // error for readers in the state failed
	wanted   bool     // a reader has got ErrRemote
	early    bool     // the entry is a part that was requested ahead of a reader
	ahead    int      // number of first parts that a reader will need; only for an index
	size     int64    // the entry's share of pool.used
	pin      *vfs.Pin // nil while the file is closed
	openers  int      // readers that are opening the file
	served   int      // bytes
	reads    int
	finished bool // a reader has reached the end of the part

	loadedAt, usedAt, lookedAheadAt int64 // ms
	askedAt, sampledAsk             int64 // ms; see settledAsk
	link, openLink                  list.Link[entry]
}

func newCache(s *Service) *cache {
	return &cache{
		s: s, partBytes: s.uploader.partBytes, files: files{s: s}, entries: map[key]*entry{},
		parts: pool{limit: leastCacheBytes, maxRunning: partDownloads}, indexes: pool{limit: indexBytes, maxRunning: indexDownloads},
	}
}

func (c *cache) poolOf(e *entry) *pool {
	if e.part < 0 {
		return &c.indexes
	}
	return &c.parts
}

// findLocked returns the entry of an object, and queues its download if it is new. x is the index
// of the segment, for a part. The caller calls startLocked afterwards.
func (c *cache) findLocked(p *replica.Partition, l *meta.RemoteList, s meta.RemoteSegment, x *remote.Index, part int, now int64) *entry {
	k := key{p, s.Base, s.Name, part}
	e := c.entries[k]
	if e == nil {
		e = &entry{key: k, list: l, segment: s, usedAt: now}
		if part >= 0 {
			e.info = x.Parts[part]
			e.size = max(int64(e.info.Size), leastCharge)
		}
		c.entries[k] = e
		c.poolOf(e).ahead.PushBack(e, &e.link)
	}
	return e
}

// useLocked returns the entry of an object that a reader needs now. Without an error it is ready.
func (c *cache) useLocked(p *replica.Partition, l *meta.RemoteList, s meta.RemoteSegment, x *remote.Index, part int, now int64) (*entry, error) {
	e := c.findLocked(p, l, s, x, part, now)
	pl := c.poolOf(e)
	switch e.usedAt = now; {
	case e.state == ready:
		pl.ready.Remove(&e.link)
		pl.ready.PushBack(e, &e.link)
		return e, nil
	case e.err != nil:
		return nil, e.err
	case e.state == queued && !e.wanted:
		pl.ahead.Remove(&e.link)
		pl.wanted.PushBack(e, &e.link)
		e.wanted = true
		c.startLocked()
	}
	e.wanted = true
	return nil, replica.ErrRemote
}

// startLocked starts the queued downloads for which there is room.
func (c *cache) startLocked() {
	now := c.s.o.Now()
	for _, pl := range [...]*pool{&c.indexes, &c.parts} {
		for pl.running < pl.maxRunning {
			queue, e := &pl.wanted, pl.nextWanted(now)
			if e == nil {
				queue, e = &pl.ahead, pl.ahead.First()
			}
			if e == nil {
				break
			}
			skipped := now-e.usedAt >= idleAfter || (!e.wanted && e.part >= 0 && c.debt > 0)
			if skipped || (!c.makeRoomLocked(pl, e.size, e.wanted, e.settledAsk(now), now) && !e.wanted) {
				queue.Remove(&e.link)
				delete(c.entries, e.key)
				if e.wanted {
					c.s.o.Go(e.p.Downloaded) // a reader that still waits asks again
				}
				continue
			}
			if e.part >= 0 && ((pl.used > 0 && pl.used+e.size > pl.limit) || !c.admitLocked(e, now)) {
				c.retrySoonLocked()
				c.wakeWaitersLocked(now)
				break
			}
			if e.part >= 0 {
				c.debt = max(c.debt-e.size, 0)
			}
			queue.Remove(&e.link)
			e.state = loading
			pl.used = pl.used + e.size
			pl.running = pl.running + 1
			c.s.o.Go(func() { c.download(e) })
		}
	}
}

// nextWanted returns the first queued entry whose reader has lately asked for it, or else the first
// one.
func (pl *pool) nextWanted(now int64) *entry {
	for e := pl.wanted.First(); e != nil; e = e.link.Next() {
		if now-e.usedAt <= 2*askEvery {
			return e
		}
	}
	return pl.wanted.First()
}

// settledAsk returns a recent time at which a reader has asked for a queued entry, or 0. That fetch
// has also used the parts of its other partitions by now.
func (e *entry) settledAsk(now int64) int64 {
	if e.sampledAsk == e.askedAt {
		e.sampledAsk = e.usedAt
	}
	if now-e.sampledAsk >= fetchTakes {
		e.askedAt = e.sampledAsk
	}
	return e.askedAt
}

// wakeWaitersLocked lets the parked readers ask again, because only that shows that they still
// wait.
func (c *cache) wakeWaitersLocked(now int64) {
	if now-c.wokenAt < askEvery {
		return
	}
	c.wokenAt = now
	for e := c.parts.wanted.First(); e != nil; e = e.link.Next() {
		c.s.o.Go(e.p.Downloaded)
	}
}

// admitLocked reports whether the rate of downloads allows a part now, and counts it if so. A part
// that must wait stays queued, so that waiting readers go first and a new rate applies at once.
func (c *cache) admitLocked(e *entry, now int64) bool {
	rate := c.s.o.Config.Int64("remote.log.manager.fetch.max.bytes.per.second")
	return c.pace.admit(now, int(e.info.Size), rate, roomEvery) == 0
}

// retrySoonLocked tries again to start a download. No event tells when a reader releases a file.
func (c *cache) retrySoonLocked() {
	if c.retrying {
		return
	}
	c.retrying = true
	c.s.o.After(roomEvery, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.retrying = false
		c.startLocked()
	})
}

// makeRoomLocked evicts entries until size more bytes fit, and reports whether they will. A
// download that is not wanted yet evicts only parts that their readers have left.
//
// The pause of a reader counts up to askedAt, when a reader has asked for the new entry. So a
// consumer that asks for all its partitions together keeps its parts, however long its pauses are.
func (c *cache) makeRoomLocked(pl *pool, size int64, wanted bool, askedAt, now int64) bool {
	fits := func() bool { return pl.used == pl.freeing || pl.used-pl.freeing+size <= pl.limit }
	evict := func(givesWay func(*entry) bool) {
		for e := pl.ready.First(); e != nil && !fits(); {
			next := e.link.Next()
			if givesWay(e) {
				if e.early && e.reads == 0 && now-e.usedAt < keptAtMost {
					c.debt += wasteFactor * e.size
				}
				c.evictLocked(e)
			}
			e = next
		}
	}
	evict(func(e *entry) bool {
		idle := now - e.usedAt
		// A fetch may release its slices and read them again, also the last one of a part.
		left := (e.finished && idle >= fetchTakes) || idle >= keptAtMost || askedAt-e.usedAt >= idleAfter
		return !e.inUse() && (left || (idle >= idleAfter && (e.part < 0 || (!wanted && e.reads <= 1))))
	})
	if !wanted {
		return fits()
	}
	// A finished part is free as soon as its response is sent, which is cheaper than a second
	// download.
	for e := pl.ready.First(); e != nil && !fits(); e = e.link.Next() {
		if size > 0 && e.finished && now-e.usedAt < askEvery {
			return false
		}
	}
	evict(func(e *entry) bool {
		switch {
		case e.inUse():
			return size > 0 && e.openers == 0 && now-e.usedAt >= heldAtMost // each reference is at least that old
		case !e.wanted && e.reads == 0: // it was downloaded ahead, or for a search that has ended
			return true
		case e.part < 0 || size == 0: // the second means that the cache must shrink
			return now-e.loadedAt >= keptAtLeast
		}
		return (e.reads <= 1 && askedAt-e.usedAt >= firstPause) || askedAt-e.loadedAt >= keptAtMost
	})
	return fits() || size == 0
}

// inUse reports whether a reader holds the file. New references are made only under cache.mu.
func (e *entry) inUse() bool { return e.openers > 0 || (e.pin != nil && e.pin.Shared()) }

// deleted reports whether the segment has left the list of its partition.
func (e *entry) deleted() bool {
	l := e.p.RemoteList()
	return e.p.Removed() || l.Generation != e.list.Generation || l.Start >= e.segment.End
}

// evictLocked removes an entry that is ready. A response that still holds its file fails.
func (c *cache) evictLocked(e *entry) {
	pl := c.poolOf(e)
	pl.ready.Remove(&e.link)
	delete(c.entries, e.key)
	if e.part < 0 {
		pl.used -= e.size
		return
	}
	pin := c.takePinLocked(e)
	pl.freeing += e.size
	c.s.o.Go(func() {
		c.files.remove(e.path, pin)
		c.mu.Lock()
		defer c.mu.Unlock()
		pl.used, pl.freeing = pl.used-e.size, pl.freeing-e.size
		c.startLocked()
	})
}

func (c *cache) download(e *entry) {
	folder := remote.Folder(e.list, e.segment)
	name, size := remote.IndexName(folder), e.size
	var pin *vfs.Pin
	var err error
	if e.part >= 0 {
		name = remote.PartName(folder, &e.info)
		pin, err = c.downloadPart(e, name)
	} else {
		size, err = c.downloadIndex(e)
	}
	if err == nil {
		c.s.losses.remove(name)
	} else if !isLost(err) && err != errCacheFile && !e.deleted() {
		c.s.noteRefused(e.p, name, int(e.info.Size), err)
	}
	pause, forReaders := int64(retryAfter), error(nil)
	if isLost(err) && !e.deleted() {
		// A reset must not take the objects for lost if this node has another bucket.
		if _, wrong := c.s.bucket.checkMark(c.s.image.Load()); wrong == nil || e.part != theProducers {
			c.noteLost(e.p, name, errors.Join(err, wrong))
			pause, forReaders = lostFor, unreadable(fmt.Errorf("%s: %w", name, err))
		}
	}
	now := c.s.o.Now()
	c.mu.Lock()
	pl := c.poolOf(e)
	pl.running, pl.used = pl.running-1, pl.used-e.size
	if err == nil {
		e.state = ready
		e.size = size
		e.loadedAt = now
		e.usedAt = now
		pl.used = pl.used + size
		pl.ready.PushBack(e, &e.link)
		c.setPinLocked(e, pin)
		for i := 0; i < e.ahead && i < len(e.index.Parts); i++ {
			c.findLocked(e.p, e.list, e.segment, e.index, i, now).early = true
		}
	} else {
		e.state, e.err = failed, forReaders
		c.s.o.After(pause, func() { c.forgetFailure(e) })
	}
	wakes := e.wanted && (err == nil || forReaders != nil)
	c.startLocked()
	c.mu.Unlock()
	if wakes {
		e.p.Downloaded()
	}
}

// unreadable returns the error for the readers of an object that is missing or damaged.
func unreadable(err error) error { return fmt.Errorf("%v: %w", err, wire.CorruptMessage) }

// downloadIndex returns the size of the index in memory.
func (c *cache) downloadIndex(e *entry) (size int64, err error) {
	x, err := c.s.bucket.getIndex(e.list, e.segment)
	if err != nil {
		return 0, err
	}
	if e.part != theProducers {
		x.Producers = nil
	}
	e.index, e.txns.Aborted = x, x.Aborted
	return int64(1024 + 40*len(x.Parts) + 32*len(x.Aborted) + cap(x.Producers)), nil
}

var errCacheFile = errors.New("the cache cannot be written")

func (c *cache) downloadPart(e *entry, name string) (*vfs.Pin, error) {
	c.mu.Lock()
	buf := c.buffers.take()
	c.mu.Unlock()
	if buf == nil {
		buf = make([]byte, 0, c.partBytes)
	}
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.buffers.put(buf, c.partBytes)
	}()
	data, err := c.s.bucket.get(name, buf, int(e.info.Size))
	if err == nil {
		e.outline, err = e.info.Check(data)
	}
	if err != nil {
		return nil, err
	}
	var pin *vfs.Pin
	if e.path, pin, err = c.files.create(data); err != nil {
		return nil, errCacheFile // files has reported the reason
	}
	return pin, nil
}

// forgetFailure lets the next reader try again.
func (c *cache) forgetFailure(e *entry) {
	c.mu.Lock()
	delete(c.entries, e.key)
	wakes := e.wanted && e.err == nil
	c.mu.Unlock()
	if wakes {
		e.p.Downloaded()
	}
}

// noteLost reports an object that is missing or damaged. Readers ask again and again, so it logs
// seldom.
func (c *cache) noteLost(p *replica.Partition, name string, err error) {
	now := c.s.o.Now()
	c.lost.Add(1)
	c.s.losses.add(name, loss{p: p})
	c.mu.Lock()
	logs := c.lastLost.at == 0 || now-c.lastLost.at >= warnEvery
	c.lastLost.text = fmt.Sprintf("%s: %v", name, err)
	if logs {
		c.lastLost.at = now
	}
	c.mu.Unlock()
	if logs {
		c.s.o.Log.Error("an object in the bucket is missing or damaged", "topic", p.Topic.Name, "partition", p.Index, "object", name, "err", err,
			"remedy", "millrace bucket status --verify lists such objects; restore them, or delete their records with millrace topic trim")
	}
}

// tick adapts the cache to the free space, and evicts the records that their topics have deleted.
// It may wait for the disk.
func (c *cache) tick() {
	now := c.s.o.Now()
	c.mu.Lock()
	used, idle := c.parts.used, len(c.entries) == 0 && c.sweptAt != 0
	c.mu.Unlock()
	c.files.forgetFailure(now)
	if idle && now-c.sweptAt < sweepEvery {
		return
	}
	limit := c.files.limit(used)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.parts.limit = limit
	if now-c.sweptAt >= sweepEvery || c.sweptAt == 0 {
		c.sweptAt = max(now, 1)
		c.sweepLocked(now)
	}
	c.makeRoomLocked(&c.parts, 0, true, now, now)
	c.makeRoomLocked(&c.indexes, 0, true, now, now)
	c.startLocked()
}

func (c *cache) sweepLocked(now int64) {
	for _, pl := range [...]*pool{&c.indexes, &c.parts} {
		for e := pl.ready.First(); e != nil; {
			next := e.link.Next()
			if !e.inUse() && (e.deleted() || (e.part == theProducers && now-e.usedAt >= idleAfter)) {
				c.evictLocked(e)
			}
			e = next
		}
	}
	if c.parts.running == 0 {
		c.buffers.free = nil
	}
}

// close removes the files. No job runs any more.
func (c *cache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for e := c.parts.ready.Pop(); e != nil; e = c.parts.ready.Pop() {
		delete(c.entries, e.key)
		c.files.remove(e.path, c.takePinLocked(e))
	}
}
