package segment

import "sync/atomic"

// Budget limits the disk space that all segments together have allocated ahead of their last batch.
// When the budget is used up, an allocation gets only the space that the current append needs. A
// nil *Budget has no limit.
type Budget struct {
	bytes int64
	inUse atomic.Int64
}

// NewBudget returns a budget of the given number of bytes.
func NewBudget(bytes int64) *Budget { return &Budget{bytes: bytes} }

// InUse returns the bytes that are allocated but not yet written, in all segments.
func (b *Budget) InUse() int64 { return b.inUse.Load() }

// take reserves between least and want bytes and returns how many.
func (b *Budget) take(want, least int64) int64 {
	if b == nil {
		return want
	}
	for {
		n := b.inUse.Load()
		grant := max(least, min(want, b.bytes-n))
		if grant <= 0 {
			return 0
		}
		if b.inUse.CompareAndSwap(n, n+grant) {
			return grant
		}
	}
}

// Release returns n reserved bytes.
func (b *Budget) Release(n int64) {
	if b != nil {
		b.inUse.Add(-n)
	}
}

// Reserve takes n bytes of the budget for other files. It returns false if less is left, unless the
// bytes are needed in any case.
func (b *Budget) Reserve(n int64, needed bool) bool {
	least := int64(0)
	if needed {
		least = n
	}
	if granted := b.take(n, least); granted < n {
		b.Release(granted)
		return false
	}
	return true
}
