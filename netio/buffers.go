package netio

import (
	"math/bits"

	"github.com/millrace/millrace/internal/base/invariant"
)

// buffers holds the free frame buffers of a loop by size. Sizes are powers of two from 1 KiB to 1
// MiB. Above that there are eight sizes for each power of two.
type buffers struct {
	small  [maxShift - minShift + 1]stack
	large  stack   // buffers above 1 MiB, of any size
	bytes  int     // total of all free buffers
	budget *budget // limits the free buffers of all loops together
}

// stack is a list of free buffers. low is its shortest length since the last trim, which is the
// number of buffers that were not needed.
type stack struct {
	free [][]byte
	low  int
}

const (
	minShift     = 10
	maxShift     = 20
	maxFreeBytes = 16 << 20 // largest share of one loop in the free buffers
	maxLarge     = 8
)

// bufferSize returns the capacity of a buffer for n bytes.
func bufferSize(n int) int {
	if n <= 1<<minShift {
		return 1 << minShift
	}
	if n <= 1<<maxShift {
		return 1 << bits.Len(uint(n-1))
	}
	step := 1 << (bits.Len(uint(n)) - 4)
	return (n + step - 1) / step * step
}

// get returns an empty buffer with the capacity bufferSize(n).
func (b *buffers) get(n int) []byte {
	size := bufferSize(n)
	if buf := b.reuse(size); buf != nil {
		return buf
	}
	return make([]byte, 0, size)
}

// reuse returns a free buffer whose capacity is size, or nil.
func (b *buffers) reuse(size int) []byte {
	if size > 1<<maxShift {
		for i, buf := range b.large.free {
			if cap(buf) == size {
				last := len(b.large.free) - 1
				b.large.free[i], b.large.free[last] = b.large.free[last], nil
				b.large.free = b.large.free[:last]
				b.large.low = min(b.large.low, last)
				b.uncount(size)
				return buf
			}
		}
		return nil
	}
	s := &b.small[bits.Len(uint(size))-1-minShift]
	last := len(s.free) - 1
	if last < 0 {
		return nil
	}
	buf := s.free[last]
	s.free[last] = nil
	s.free = s.free[:last]
	s.low = min(s.low, last)
	b.uncount(size)
	return buf
}

// put stores a buffer for reuse, or leaves it to the garbage collector.
func (b *buffers) put(buf []byte) {
	size := cap(buf)
	if invariant.Enabled {
		poison(buf[:size])
	}
	if b.bytes+size > maxFreeBytes {
		return
	}
	s := &b.large
	if size <= 1<<maxShift {
		s = &b.small[bits.Len(uint(size))-1-minShift]
	} else if len(s.free) == maxLarge {
		return
	}
	if b.budget.tryKeepFree(size) {
		s.free = append(s.free, buf[:0])
		b.bytes += size
	}
}

// uncount notes that a buffer is no longer among the free ones.
func (b *buffers) uncount(size int) {
	b.bytes -= size
	b.budget.free.Add(-int64(size))
}

// trim drops half of the buffers that were not needed since the last trim.
func (b *buffers) trim() {
	for i := range b.small {
		b.trimStack(&b.small[i])
	}
	b.trimStack(&b.large)
}

func (b *buffers) trimStack(s *stack) {
	for n := (s.low + 1) / 2; n > 0; n-- {
		last := len(s.free) - 1
		b.uncount(cap(s.free[last]))
		s.free[last] = nil
		s.free = s.free[:last]
	}
	s.low = len(s.free)
}
