// Package direct keeps appends in write buffers until their file is written.
//
// New pages of the page cache are the largest cost of a stream. A File copies each append into the
// Ring of its disk instead, and WriteOut later writes all waiting appends with one direct write. The
// bytes stay in the ring until their space is needed, and readers at the end of a log get them from there.
//
// Each append is one piece of the ring. A piece consists of whole blocks, in the alignment of the
// file. It begins with a copy of the incomplete block before it, and it ends with zeros:
//
//	file      |..........|...aaaaaaa|aaaaaaaaaa|aaaabbbbbb|bbbbbb    |
//	piece a              |...aaaaaaa|aaaaaaaaaa|aaaa000000|
//	piece b                                    |aaaabbbbbb|bbbbbb0000|
//
// So a piece never changes, not even while the disk reads it. A write that tears the incomplete
// block leaves its earlier bytes as they were. A write of both pieces takes the shared block from b.
//
// A File can also hold appends that WriteOut later copies into the page cache (Hold). The kernel then
// has no dirty pages that it could write at a time of its own choice. The disk never reads such
// pieces, so they need no alignment, and small appends share one.
//
// The package starts no goroutine.
package direct

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/vfs"
)

const block = vfs.Block

func blockStart(position int64) int64 { return position &^ (block - 1) }

// BlockEnd returns the position up to which a direct write covers a file that ends at position.
func BlockEnd(position int64) int64 { return blockStart(position + block - 1) }

// Sizes in bytes.
const (
	// LeastRing is the size that a ring reaches under any load, if its limit allows that.
	LeastRing = 32 << 20
	mostChunk = 8 << 20
	// mostWaiting is the amount of newer appends after which a piece is written, however large the limit.
	mostWaiting = 512 << 20
)

// Times in ms.
const (
	// keepFor is the time for which a ring keeps a piece for readers that lag.
	keepFor = 3000
	// growEvery spreads the growth, because the first use of memory costs more CPU time than the appends.
	growEvery = 64
	// idleAfter is the time without an append after which a ring returns all its memory.
	idleAfter = 15_000
)

// Ring is the memory that the files of one disk share. It is a queue of chunks, in which new pieces
// replace the oldest chunk. That chunk stays while one of its pieces is not written or is borrowed, and
// the ring then grows up to its limit. It also grows while readers miss pieces that it has replaced,
// until it has keepFor of the intake. Without such readers the new memory would only cost CPU time.
//
// Readers borrow for the time of one copy or system call, so a slow client holds no memory.
type Ring struct {
	pool *Pool
	disk any

	written atomic.Int64
	// wantedTo is the time until which the ring grows, because a reader has missed a piece.
	wantedTo atomic.Int64

	mu     sync.Mutex // the mutex also guards File.pieces and File.err
	chunks []*chunk   // oldest first; the last one gets the new pieces
	spare  *chunk     // the next chunk, if the ring has to grow
	size   int64      // bytes of chunks and spare
	unseen int        // index of the first chunk with a piece that requestOld has not seen
	// preparing means that a job makes the spare, whose bytes size already has.
	preparing bool
	grewAt    int64 // time at which the last such job was requested
	active    bool  // a piece was made since the last call of trim
	activeAt  int64
}

// chunk is a contiguous part of a ring.
type chunk struct {
	memory   []byte
	pieces   []piece // its capacity is the number of blocks, so the pieces never move
	used     int     // bytes that the pieces take
	start    int64   // bytes of all chunks that the ring has begun before this one
	filledAt int64   // time at which the next chunk was begun
	seen     int     // pieces that requestOld has seen
	evicted  int     // pieces that their files have forgotten
	direct   bool    // it has pieces that bypass the page cache
}

// isYoung reports whether readers should still find the pieces here. Held ones are in the page cache.
func (c *chunk) isYoung(now int64) bool { return c.direct && now-c.filledAt < keepFor }

// piece has one append, or several that are held.
type piece struct {
	file     *File
	from, to int64  // positions of the appends in the file
	memory   []byte // whole blocks
	loans    atomic.Int32
	held     bool // the memory begins at from, and not at the start of its block
	closed   bool // no further append may use its memory
}

// start returns the position in the file of the first byte of the memory.
func (p *piece) start() int64 {
	if p.held {
		return p.from
	}
	return blockStart(p.from)
}

func newChunk(bytes int) *chunk {
	memory := vfs.TakeMemory(bytes)
	if memory == nil {
		return nil
	}
	return &chunk{memory: memory, pieces: make([]piece, 0, bytes/block)}
}

// chunkBytes returns the size of a new chunk.
func (r *Ring) chunkBytes() int { return int(blockStart(min(r.pool.ringLimit()/4, mostChunk))) }

// Fits reports whether an append of n bytes is small enough for the ring.
func (r *Ring) Fits(n int) bool { return n/block+2 <= r.chunkBytes()/block }

// reserveLocked returns a new piece with so many bytes of memory, or nil if the ring has no room.
// prepares means that the caller has to run prepare in the background.
func (r *Ring) reserveLocked(bytes int, held bool) (p *piece, prepares bool) {
	r.active = true
	if n := len(r.chunks); n == 0 || r.chunks[n-1].used+bytes > len(r.chunks[n-1].memory) {
		var ok bool
		if ok, prepares = r.advanceLocked(bytes); !ok {
			return nil, false
		}
	}
	c := r.chunks[len(r.chunks)-1]
	c.pieces = c.pieces[:len(c.pieces)+1]
	p = &c.pieces[len(c.pieces)-1]
	p.memory = c.memory[c.used : c.used+bytes : c.used+bytes]
	p.held, p.closed = held, false
	c.direct = c.direct || !held
	c.used += bytes
	return p, prepares
}

// advanceLocked begins the next chunk, which must have room for so many bytes.
func (r *Ring) advanceLocked(bytes int) (ok, prepares bool) {
	now, size := r.pool.clock(), r.chunkBytes()
	if bytes > size {
		return false, false
	}
	var start int64
	if n := len(r.chunks); n > 0 {
		last := r.chunks[n-1]
		last.filledAt, start = now, last.start+int64(len(last.memory))
	}
	before := len(r.chunks)
	c := r.nextChunkLocked(size, now)
	if c == nil {
		return false, false
	}
	*c = chunk{memory: c.memory, pieces: c.pieces[:0], start: start}
	r.chunks = append(r.chunks, c)

	isShort := len(r.chunks) > before
	if r.chunks[0].isYoung(now) {
		isShort = now < r.wantedTo.Load()
	}
	if isShort && r.size >= LeastRing && r.mayGrowLocked(size) && r.spare == nil && !r.preparing && now-r.grewAt >= growEvery {
		r.preparing, r.grewAt = true, now
		r.size += mostChunk
		return true, true
	}
	return true, false
}

func (r *Ring) mayGrowLocked(bytes int) bool { return r.size+int64(bytes) <= r.pool.ringLimit() }

// nextChunkLocked returns the oldest chunk or a new one, or nil. Above LeastRing only a spare saves
// the oldest chunk from being reused early, because new memory would stall an event loop.
func (r *Ring) nextChunkLocked(size int, now int64) *chunk {
	for len(r.chunks) > 0 {
		keeps := r.spare != nil && r.chunks[0].isYoung(now)
		if keeps || (r.size < LeastRing && r.mayGrowLocked(size)) {
			break
		}
		c := r.evictOldestLocked()
		if c == nil {
			break
		}
		if len(c.memory) >= size && r.size <= r.pool.ringLimit() {
			return c
		}
		r.size -= int64(len(c.memory)) // another disk has taken a part of the limit
		vfs.FreeMemory(c.memory)
	}
	c := r.spare
	r.spare = nil
	if c == nil && r.mayGrowLocked(size) {
		if c = newChunk(size); c != nil {
			r.size += int64(size)
		}
	}
	return c
}

// prepare makes the spare, and touches its pages. It blocks.
func (r *Ring) prepare() {
	c := newChunk(mostChunk)
	for at := 0; c != nil && at < len(c.memory); at += block {
		c.memory[at] = 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spare, r.preparing = c, false
	if c == nil {
		r.size -= mostChunk
	}
}

// evictOldestLocked takes the oldest chunk out of the queue, or returns nil if a piece has to stay.
func (r *Ring) evictOldestLocked() *chunk {
	c := r.chunks[0]
	for ; c.evicted < len(c.pieces); c.evicted++ {
		p := &c.pieces[c.evicted]
		if p.loans.Load() > 0 || !p.file.evictLocked(p) {
			return nil
		}
		p.file = nil
	}
	r.chunks = slices.Delete(r.chunks, 0, 1)
	r.unseen = max(r.unseen-1, 0)
	return c
}

// requestOld asks for the writing of the pieces that have half of the limit in newer ones behind them.
// Otherwise one piece of a quiet file would keep all files out of the ring when its space is needed.
func (r *Ring) requestOld() {
	for {
		r.mu.Lock()
		f, to, ok := r.nextOldLocked()
		r.mu.Unlock()
		if !ok {
			return
		}
		if f != nil {
			f.RequestUpTo(to)
		}
	}
}

// nextOldLocked returns the file and the end of the next piece for requestOld. The file is nil if the
// piece is gone.
func (r *Ring) nextOldLocked() (f *File, to int64, ok bool) {
	if len(r.chunks) == 0 {
		return nil, 0, false
	}
	last := len(r.chunks) - 1
	for r.unseen < last && r.chunks[r.unseen].seen == len(r.chunks[r.unseen].pieces) {
		r.unseen++
	}
	c, end := r.chunks[r.unseen], r.chunks[last].start+int64(r.chunks[last].used)
	// The pieces of a chunk become old one after the other, so that no append has many to request.
	position := c.start + int64(len(c.memory)*c.seen/max(len(c.pieces), 1))
	if r.unseen == last || end-position <= min(r.pool.ringLimit()/2, mostWaiting) {
		return nil, 0, false
	}
	p := &c.pieces[c.seen]
	c.seen++
	p.closed = true
	return p.file, p.to, true
}

// trim frees the chunks that the intake no longer needs, or with all those that it can.
func (r *Ring) trim(now int64, all bool) {
	for {
		r.mu.Lock()
		c := r.unneededLocked(now, all)
		if c != nil {
			r.size -= int64(len(c.memory))
		}
		r.mu.Unlock()
		if c == nil {
			return
		}
		vfs.FreeMemory(c.memory)
	}
}

func (r *Ring) unneededLocked(now int64, all bool) *chunk {
	if r.active {
		r.active, r.activeAt = false, now
	}
	all = all || now-r.activeAt >= idleAfter
	overLimit := r.size > r.pool.ringLimit()
	if c := r.spare; c != nil && (all || overLimit) {
		r.spare = nil
		return c
	}
	// Twice keepFor leaves room for a load that varies.
	outgrown := r.size > LeastRing && len(r.chunks) > 1 && now-r.chunks[0].filledAt >= 2*keepFor
	if len(r.chunks) > 0 && (all || overLimit || outgrown) {
		return r.evictOldestLocked()
	}
	return nil
}
