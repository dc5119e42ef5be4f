package direct

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
)

// ErrNoRoom means that the ring is at its limit, and that an old piece is not written yet or is borrowed.
var ErrNoRoom = errors.New("direct: the buffers are full")

var (
	errTooManyFiles = errors.New("direct: too many files")
	errDiscarded    = errors.New("direct: the waiting bytes were discarded")
)

// File is a log file whose newest bytes may be in the ring. ReadAt returns these bytes, too, and
// Sync writes them first. A mapping and sendfile do not see them, so their users ask Run or Borrow.
//
// The owner appends in one of three ways: with WriteAt, with Append after Start, or with Hold. It calls
// Stop before it leaves one of the last two. They must not overlap, because the kernel cannot remove a
// dirty page that a direct write has outdated.
type File struct {
	vfs.File
	ring *Ring
	// later makes the owner call WriteOut soon, on another goroutine. requested is set until then.
	later     func()
	requested atomic.Bool
	run       func(job func()) // runs a job in the background

	// The bytes between from and to may have pieces. They are written under ring.mu.
	from, to atomic.Int64
	// written is the position up to which the pieces are in the file. It has no gaps, because one
	// write runs at a time.
	written atomic.Int64
	// bypassed is the end of the last direct write.
	bypassed atomic.Int64
	// replaced is the end of the last piece that has left the ring without being in the page cache.
	replaced atomic.Int64
	failed   atomic.Bool
	// refused means that a write has found no space. The waiting bytes go to the page cache.
	refused atomic.Bool

	// last has the bytes of the incomplete block before lastEnd. The appender owns both.
	last    []byte
	lastEnd int64

	writing sync.Mutex // held during a direct write; guards direct and vector
	direct  vfs.File   // nil outside of Start and Stop
	vector  [][]byte

	// The following fields are guarded by ring.mu.

	pieces  []*piece // ascending
	evicted int      // number of entries at the start of pieces that are gone
	err     error    // a direct write has failed
}

// maxVector is the largest number of pieces in one write.
const maxVector = vfs.MaxVector

// NewFile returns a file that reads and writes through file until Start is called. After a call of
// later the owner calls WriteOut. An Append to any file of the ring may call later, so it must not block.
// run runs a job that no append waits for.
func NewFile(file vfs.File, ring *Ring, later func(), run func(job func())) *File {
	return &File{File: file, ring: ring, later: later, run: run}
}

// Fits reports whether an append of n bytes is small enough for the buffers.
func (f *File) Fits(n int) bool { return f.ring.Fits(n) }

var _ vfs.Buffers = (*File)(nil)

// Start opens the file for direct writes. name is its current path. After an error the owner
// continues with WriteAt. Start blocks.
func (f *File) Start(fs vfs.FS, name string) error {
	if !vfs.MixesDirect(f.File) {
		return vfs.ErrNotSupported
	}
	f.writing.Lock()
	defer f.writing.Unlock()
	var err error
	if f.ring.pool.files.Add(1) > f.ring.pool.maxFiles {
		err = errTooManyFiles
	} else {
		f.direct, err = fs.OpenFile(name, os.O_RDWR|vfs.Direct, 0)
	}
	if err != nil {
		f.ring.pool.files.Add(-1)
	}
	return err
}

// Stop calls Finish. It also reads the incomplete block into the page cache, because the next
// WriteAt would wait for that.
func (f *File) Stop() error {
	if err := f.Finish(); err != nil {
		return err
	}
	f.refused.Store(false)
	if to := f.to.Load(); to%block != 0 {
		var one [1]byte
		if _, err := f.File.ReadAt(one[:], to-1); err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read the last block: %w", err)
		}
	}
	return nil
}

// Finish writes the waiting bytes and ends the direct writes. No Append may run. Finish blocks.
func (f *File) Finish() error {
	err := f.WriteOut()
	f.writing.Lock()
	defer f.writing.Unlock()
	if f.direct != nil {
		_ = f.direct.Close() // Sync reports what happens to the written bytes
		f.direct = nil
		f.ring.pool.files.Add(-1)
	}
	f.vector = nil
	return err
}

// Close writes the waiting bytes, as the kernel would with those of WriteAt, and closes the file.
func (f *File) Close() error {
	err := f.Finish()
	f.Discard()
	return errors.Join(err, f.File.Close())
}

// Discard gives up the bytes that are still waiting. They are never written, so the owner may open
// the file again and append other bytes. Discard waits for a running write.
func (f *File) Discard() {
	f.writing.Lock()
	defer f.writing.Unlock()
	if f.Waiting() && !f.failed.Load() {
		f.fail(errDiscarded)
	}
}

// fail makes an error final.
func (f *File) fail(err error) {
	f.ring.mu.Lock()
	f.err = &vfs.SyncError{Err: err}
	f.ring.mu.Unlock()
	f.failed.Store(true)
}

// Refused reports whether a write has found no space since the last Stop. The owner then calls Stop,
// because WriteAt tells at once whether there is space.
func (f *File) Refused() bool { return f.refused.Load() }

// Append copies b into the ring. position is the end of the earlier appends, and the file has disk
// space up to the BlockEnd of the new end. Append does not wait for the disk. After an error nothing
// has changed.
func (f *File) Append(b []byte, position int64) error {
	if f.last == nil {
		f.last = make([]byte, block)
	}
	before, end := int(position%block), position+int64(len(b))
	if before > 0 && position != f.lastEnd { // WriteAt or Stop has just put this block into the page cache
		if n, err := f.File.ReadAt(f.last[:before], position-int64(before)); n < before {
			return fmt.Errorf("read the last block: %w", err)
		}
	}
	p := f.reserve(position, end, false)
	if p == nil {
		return ErrNoRoom
	}
	n := copy(p.memory, f.last[:before])
	n += copy(p.memory[n:], b)
	clear(p.memory[n:])
	copy(f.last, p.memory[n-n%block:n])
	f.lastEnd = end
	f.publish(p, end)
	return nil
}

// Hold is Append for bytes that WriteOut copies into the page cache. It needs no Start.
func (f *File) Hold(b []byte, position int64) error {
	end := position + int64(len(b))
	p := f.extendable(position, end)
	if p != nil {
		defer p.loans.Add(-1)
	} else if p = f.reserve(position, end, true); p == nil {
		return ErrNoRoom
	}
	copy(p.memory[position-p.from:], b)
	f.publish(p, end)
	return nil
}

// extendable borrows the last piece if it has room for an append. A piece takes none after its write
// has begun or was requested, because it could then keep its chunk in the ring for ever.
func (f *File) extendable(position, end int64) *piece {
	f.ring.mu.Lock()
	defer f.ring.mu.Unlock()
	if len(f.pieces) == 0 {
		return nil
	}
	p := f.pieces[len(f.pieces)-1]
	if !p.held || p.closed || p.to != position || end-p.from > int64(len(p.memory)) {
		return nil
	}
	f.ring.active = true
	p.loans.Add(1)
	return p
}

// reserve returns a new piece for the bytes between two positions, or nil if the ring has no room.
func (f *File) reserve(from, to int64, held bool) *piece {
	bytes := BlockEnd(to) - blockStart(from)
	if held {
		bytes = BlockEnd(to - from)
	}
	r := f.ring
	r.requestOld()
	r.mu.Lock()
	p, prepares := r.reserveLocked(int(bytes), held)
	if p != nil {
		p.file = f
		p.from, p.to = from, to
	}
	r.mu.Unlock()
	if prepares {
		f.run(r.prepare)
	}
	return p
}

// publish makes the bytes of a piece up to end visible to readers and to WriteOut.
func (f *File) publish(p *piece, end int64) {
	f.ring.mu.Lock()
	defer f.ring.mu.Unlock()
	if len(f.pieces) == 0 {
		f.from.Store(p.from)
	}
	if len(f.pieces) == 0 || f.pieces[len(f.pieces)-1] != p {
		if len(f.pieces) == cap(f.pieces) && f.evicted > len(f.pieces)/2 {
			f.pieces, f.evicted = f.pieces[:copy(f.pieces, f.pieces[f.evicted:])], 0
		}
		f.pieces = append(f.pieces, p)
	}
	p.to = end
	f.to.Store(end)
}

// evictLocked forgets the oldest piece of the ring, unless it is still needed. The pieces of a
// failed file are never written, and must not keep other files out of the ring.
func (f *File) evictLocked(p *piece) bool {
	if p.to > f.to.Load() || (p.to > f.written.Load() && f.err == nil) {
		return false
	}
	f.from.Store(p.to)
	if !p.held {
		f.replaced.Store(p.to)
	}
	if f.evicted++; f.evicted == len(f.pieces) {
		f.pieces, f.evicted = f.pieces[:0], 0
	}
	return true
}

// NoteReader lets the ring grow if a larger one would have had the bytes from position on.
func (f *File) NoteReader(position int64) {
	if r := f.ring; position < f.replaced.Load() && f.to.Load()-position <= r.pool.ringLimit() {
		r.wantedTo.Store(r.pool.clock() + keepFor)
	}
}

// Waiting reports whether appended bytes are not in the file yet. They would not survive kill -9.
func (f *File) Waiting() bool { return f.written.Load() < f.to.Load() }

// RequestUpTo asks the owner for a WriteOut if bytes below position are waiting.
func (f *File) RequestUpTo(position int64) {
	if f.written.Load() < position && f.Waiting() && !f.requested.Swap(true) {
		f.later()
	}
}

// WriteOut writes all bytes that were appended before the call. They are durable only after a Sync,
// because the disk has a cache. After vfs.ErrNoSpace the bytes keep waiting, and the next call
// tries again. Even allocated space may be refused, for example if a copy of the file shares its
// blocks. Any other error is final, and is a *vfs.SyncError: readers may have seen the bytes.
// WriteOut blocks, and may run at the same time as Append.
func (f *File) WriteOut() error { return f.writeOut(math.MaxInt64) }

// WriteOutInFewRequests is WriteOut for a disk that is short of IOPS. The first block of a write was
// written before, so it lies in another extent than the rest. The kernel merges the two only if they fit
// into one request. A write of less than two requests is therefore split here, instead of into three.
func (f *File) WriteOutInFewRequests() error {
	if f.to.Load()-f.written.Load() < 2*leastWrite {
		return f.writeOut(leastWrite)
	}
	return f.WriteOut()
}

func (f *File) writeOut(most int64) error {
	f.requested.Store(false)
	target := f.to.Load()
	if f.written.Load() >= target {
		return nil
	}
	f.writing.Lock()
	defer f.writing.Unlock()
	for f.written.Load() < target {
		if _, err := f.writeLocked(most); err != nil {
			return err
		}
	}
	return nil
}

// WriteSome is WriteOut for one write of at most so many bytes, or of one append if that is larger. It
// returns the number of bytes that it has written.
func (f *File) WriteSome(most int64) (int64, error) {
	f.writing.Lock()
	defer f.writing.Unlock()
	if !f.Waiting() {
		return 0, nil
	}
	return f.writeLocked(max(most, leastWrite))
}

// leastWrite keeps WriteSome from splitting what the disk would take as one request.
const leastWrite = 256 << 10

// Written returns the position up to which the appends from the ring are in the file.
func (f *File) Written() int64 { return f.written.Load() }

// Bypassed returns the end of the last direct write. Later bytes up to Written are in the page cache.
func (f *File) Bypassed() int64 { return f.bypassed.Load() }

// TakeRequest ends the request for which later was called, so that the next one calls it again.
func (f *File) TakeRequest() { f.requested.Store(false) }

// writeLocked writes the oldest waiting bytes, at most so many, and returns their number.
func (f *File) writeLocked(most int64) (int64, error) {
	for {
		w, err := f.collect(most)
		if err != nil {
			return 0, err
		}
		file, bypass := f.direct, !w.held && !f.refused.Load()
		if !bypass {
			file = f.File // XFS then looks harder for free blocks, and needs fewer
		}
		err = vfs.WriteVector(file, f.vector, w.start)
		clear(f.vector)
		switch {
		case err == nil:
			if bypass {
				f.ring.written.Add(w.to - w.from)
				f.bypassed.Store(w.to)
			}
			f.written.Store(w.to)
			return w.to - w.from, nil
		case errors.Is(err, vfs.ErrNoSpace):
			f.refused.Store(true)
			if !bypass {
				return 0, err
			}
		default:
			f.fail(err) // collect returns it
		}
	}
}

// write describes the bytes in File.vector.
type write struct {
	start    int64 // position of the first byte
	from, to int64 // the part that the file does not have yet
	held     bool
}

// collect fills vector with the memory of the oldest waiting pieces.
func (f *File) collect(most int64) (write, error) {
	f.ring.mu.Lock()
	defer f.ring.mu.Unlock()
	if f.err != nil {
		return write{}, f.err
	}
	waiting := f.afterLocked(f.written.Load())
	waiting = waiting[:min(len(waiting), threshold.Count(maxVector))]
	for len(waiting) > 1 && BlockEnd(waiting[len(waiting)-1].to)-blockStart(waiting[0].from) > most {
		waiting = waiting[:len(waiting)-1]
	}
	f.vector = f.vector[:0]
	for i, p := range waiting {
		memory := p.memory
		switch {
		case p.held:
			memory, p.closed = memory[:p.to-p.from], true
		case i+1 < len(waiting): // the next piece has the incomplete block, too
			memory = memory[:blockStart(p.to)-blockStart(p.from)]
		}
		if len(memory) > 0 {
			f.vector = append(f.vector, memory)
		}
	}
	first := waiting[0]
	return write{first.start(), first.from, waiting[len(waiting)-1].to, first.held}, nil
}

// afterLocked returns the pieces that end behind position.
func (f *File) afterLocked(position int64) []*piece {
	list := f.pieces[f.evicted:]
	return list[sort.Search(len(list), func(i int) bool { return list[i].to > position }):]
}

// Sync writes the waiting bytes and makes the whole file durable.
func (f *File) Sync() error {
	if err := f.WriteOut(); err != nil {
		return err
	}
	return f.File.Sync()
}

// Run implements vfs.Buffers.
func (f *File) Run(position, limit int64) (end int64, buffered bool) {
	if position >= f.to.Load() || limit <= f.from.Load() {
		return limit, false
	}
	f.ring.mu.Lock()
	defer f.ring.mu.Unlock()
	list := f.afterLocked(position)
	if len(list) == 0 {
		return limit, false
	}
	if list[0].from > position {
		return min(list[0].from, limit), false
	}
	end = list[0].to
	for _, p := range list[1:] {
		if end >= limit || p.from != end {
			break
		}
		end = p.to
	}
	return min(end, limit), true
}

// Borrow implements vfs.Buffers.
func (f *File) Borrow(position, limit int64) vfs.Loan {
	if position >= f.to.Load() || position < f.from.Load() {
		return vfs.Loan{}
	}
	f.ring.mu.Lock()
	defer f.ring.mu.Unlock()
	list := f.afterLocked(position)
	if len(list) == 0 || list[0].from > position {
		return vfs.Loan{}
	}
	p := list[0]
	return vfs.NewLoan(p.memory[position-p.start():min(p.to, limit)-p.start()], &p.loans)
}

// Copy fills p with the bytes from position on. It returns false unless the ring has all of them.
func (f *File) Copy(p []byte, position int64) bool {
	for limit := position + int64(len(p)); len(p) > 0; {
		loan := f.Borrow(limit-int64(len(p)), limit)
		if loan.Bytes == nil {
			return false
		}
		p = p[copy(p, loan.Bytes):]
		loan.Return()
	}
	return true
}

// ReadAt reads from the ring where it has the bytes, and otherwise from the file.
func (f *File) ReadAt(p []byte, position int64) (n int, err error) {
	limit := position + int64(len(p))
	for at := position; at < limit && err == nil; at = position + int64(n) {
		if loan := f.Borrow(at, limit); loan.Bytes != nil {
			n += copy(p[n:], loan.Bytes)
			loan.Return()
			continue
		}
		end, _ := f.Run(at, limit)
		if f.failed.Load() && end > f.written.Load() && f.Waiting() {
			return n, f.WriteOut() // the file lacks these bytes
		}
		var m int
		m, err = f.File.ReadAt(p[n:end-position], at)
		n += m
	}
	return n, err
}
