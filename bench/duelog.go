package bench

import (
	"sync/atomic"
	"time"
)

// dueLog passes the due times of prepared batches from one producer in one partition to the
// consumers. It is a position in a linked list of chunks. The producer and each consumer have a copy
// of their own, so the garbage collector frees the chunks that all of them have passed. The zero
// value stores nothing.
type dueLog struct{ chunk *dueChunk }

type dueChunk struct {
	first int64          // number of the first batch
	dues  []atomic.Int64 // in ns, plus 1; 0: the batch was not sent
	next  atomic.Pointer[dueChunk]
}

// largestDueChunk is the number of batches up to which the chunks grow.
const largestDueChunk = 4096

// add stores the due time of a batch before it is sent. The numbers of the batches must rise.
func (l *dueLog) add(batch int64, due time.Duration) {
	c := l.chunk
	if c == nil {
		return
	}
	if batch >= c.first+int64(len(c.dues)) {
		l.chunk = &dueChunk{first: batch, dues: make([]atomic.Int64, min(4*len(c.dues)+4, largestDueChunk))}
		c.next.Store(l.chunk)
		c = l.chunk
	}
	c.dues[batch-c.first].Store(int64(due) + 1)
}

// find returns the due time of a batch, and gives up the chunks before it. It returns never for a
// batch that was not sent or was given up, which happens only if the broker has changed the order.
func (l *dueLog) find(batch int64) time.Duration {
	for c := l.chunk; c != nil && batch >= c.first; c = c.next.Load() {
		if i := batch - c.first; i < int64(len(c.dues)) && c.dues[i].Load() != 0 {
			l.chunk = c
			return time.Duration(c.dues[i].Load() - 1)
		}
	}
	return never
}
