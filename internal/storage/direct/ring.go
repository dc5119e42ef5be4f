// Package direct writes appends to the disk from reused buffers, so that they bypass the page cache.
//
// New pages of the page cache are the largest cost of a stream. A File copies each append into the
// Ring instead, and WriteOut later writes all waiting appends with one direct write. The bytes stay
// in the ring until their space is needed, and readers at the end of a log get them from there.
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
// The package starts no goroutine and reads no clock.
package direct

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/vfs"
)

const block = vfs.Block

func blockStart(position int64) int64 { return position &^ (block - 1) }

// BlockEnd returns the position up to which a direct write covers a file that ends at position.
func BlockEnd(position int64) int64 { return blockStart(position + block - 1) }

// Ring is the memory that all files of a node share. New pieces replace the oldest ones. A piece
// stays while it is not written, and while a reader has borrowed it. Readers borrow for the time of
// one copy or system call, so a slow client holds no memory. The ring takes its memory from the
// kernel at the first append, and Trim returns it.
type Ring struct {
	blocks   int
	maxFiles int32

	files   atomic.Int32 // files that are open for direct writes
	holders atomic.Int32 // files that have pieces
	written atomic.Int64
	taken   atomic.Int64

	mu     sync.Mutex // the mutex also guards File.pieces and File.err
	memory []byte     // nil while the ring is not in use
	pieces []piece    // pieces by their first block
	oldest int        // first block of the oldest piece
	used   int        // blocks from oldest on that belong to pieces
	young  int        // blocks at the end of the used ones, whose pieces requestOld has not seen
	active bool       // a piece was made since the last Trim
}

// piece is one append, or unused blocks at the end of the memory.
type piece struct {
	file     *File // nil for unused blocks
	from, to int64 // positions of the append in the file
	first    int32 // index of the first block
	blocks   int32
	loans    atomic.Int32
}

// NewRing returns a ring of the given size. At most maxFiles files write directly at the same time,
// and each of them needs a second descriptor.
func NewRing(bytes int64, maxFiles int) *Ring {
	return &Ring{blocks: int(bytes / block), maxFiles: int32(maxFiles)}
}

// Fits reports whether an append of n bytes is small enough for the ring.
func (r *Ring) Fits(n int) bool { return n/block+2 <= r.blocks/4 }

// Files returns the number of files that are open for direct writes.
func (r *Ring) Files() int { return int(r.files.Load()) }

// Reach estimates how many bytes of one file the ring holds while all files append equally.
func (r *Ring) Reach() int64 { return r.Size() / int64(max(1, r.holders.Load())) }

// Size returns the number of bytes that the ring holds.
func (r *Ring) Size() int64 { return int64(r.blocks) * block }

// Taken returns the number of bytes that all pieces have taken so far. A piece is replaced when
// this number has grown by Size.
func (r *Ring) Taken() int64 { return r.taken.Load() }

// Written returns the number of bytes that were written directly, without repeated blocks and zeros.
func (r *Ring) Written() int64 { return r.written.Load() }

// Memory returns the number of bytes that the ring has taken from the kernel.
func (r *Ring) Memory() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int64(len(r.memory))
}

// Trim returns the memory to the kernel, unless there was an append since the last call.
func (r *Ring) Trim() {
	r.mu.Lock()
	var unused []byte
	if !r.active && r.freeLocked(r.blocks) {
		unused = r.memory
		r.memory = nil
		r.pieces = nil
	}
	r.active = false
	r.mu.Unlock()
	vfs.FreeMemory(unused)
}

// requestOld asks for the writing of the pieces in the older half of the ring. Otherwise one piece of
// a quiet file would keep all files out of the ring when its space is needed.
func (r *Ring) requestOld() {
	for {
		r.mu.Lock()
		if r.young <= r.blocks/2 {
			r.mu.Unlock()
			return
		}
		p := &r.pieces[(r.oldest+r.used-r.young)%r.blocks]
		f, to := p.file, p.to
		r.young -= int(p.blocks)
		r.mu.Unlock()
		if f != nil {
			f.RequestUpTo(to)
		}
	}
}

// reserve returns a new piece and its blocks, or nil if older pieces cannot make room.
func (r *Ring) reserve(f *File, from, to int64) (*piece, []byte) {
	n := int((BlockEnd(to) - blockStart(from)) / block)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.memory == nil {
		if r.memory = vfs.TakeMemory(r.blocks * block); r.memory == nil {
			return nil, nil
		}
		r.pieces, r.oldest = make([]piece, r.blocks), 0
	}
	r.active = true
	if rest := r.blocks - (r.oldest+r.used)%r.blocks; rest < n {
		if !r.freeLocked(rest) {
			return nil, nil
		}
		r.addLocked(nil, 0, 0, rest)
	}
	if !r.freeLocked(n) {
		return nil, nil
	}
	p := r.addLocked(f, from, to, n)
	return p, r.blocksOf(p)
}

func (r *Ring) addLocked(f *File, from, to int64, blocks int) *piece {
	first := (r.oldest + r.used) % r.blocks
	r.used, r.young = r.used+blocks, r.young+blocks
	r.taken.Add(int64(blocks) * block)
	p := &r.pieces[first]
	p.file = f
	p.from = from
	p.to = to
	p.first = int32(first)
	p.blocks = int32(blocks)
	return p
}

// freeLocked removes the oldest pieces until n blocks are free, and reports whether they are.
func (r *Ring) freeLocked(n int) bool {
	for r.blocks-r.used < n {
		p := &r.pieces[r.oldest]
		if p.loans.Load() > 0 || (p.file != nil && !p.file.evictLocked(p)) {
			return false
		}
		p.file = nil
		r.oldest, r.used = (r.oldest+int(p.blocks))%r.blocks, r.used-int(p.blocks)
		r.young = min(r.young, r.used)
	}
	return true
}

// blocksOf returns the memory of a piece. It begins at position blockStart(p.from) of the file.
func (r *Ring) blocksOf(p *piece) []byte {
	from, to := int(p.first)*block, int(p.first+p.blocks)*block
	return r.memory[from:to:to]
}
