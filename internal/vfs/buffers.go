package vfs

import "sync/atomic"

// Buffers is a File that keeps its newest bytes in buffers of this process. Its ReadAt returns
// them, but its mapping and its descriptor may show zeros there. A range that has left the buffers
// is in the file, and never returns to them.
type Buffers interface {
	// Run returns the end of the bytes from position on that are all in buffers, or all not. It is
	// at most limit.
	Run(position, limit int64) (end int64, buffered bool)
	// Borrow returns bytes from position on, at most up to limit. They end where an append has
	// ended. The loan is empty if the byte at position is not in a buffer.
	Borrow(position, limit int64) Loan
}

// Loan is a view of a buffer. The buffer cannot be used again meanwhile, so the holder must not
// wait for anything before it calls Return.
type Loan struct {
	Bytes []byte // nil: nothing was borrowed
	count *atomic.Int32
}

// NewLoan returns a loan that counts in count until Return.
func NewLoan(b []byte, count *atomic.Int32) Loan {
	count.Add(1)
	return Loan{b, count}
}

// Return ends the loan.
func (l Loan) Return() {
	if l.count != nil {
		l.count.Add(-1)
	}
}
