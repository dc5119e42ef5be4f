package replica

import (
	"sync"
	"time"

	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/vfs"
)

// FlusherOptions of a Flusher.
type FlusherOptions struct {
	// Go runs a flush, on a small pool outside the event loops.
	Go func(job func())
	// Next is Go for the last step of a flush. The job may run on the same goroutine. nil means Go.
	Next func(job func())
	// Rest runs a flush that no request waits for, few at a time. nil means Go.
	Rest func(job func())
	// Later runs job about LazyAfter from now. It is used for the background flushes of
	// `replicated` topics.
	Later func(job func())
	// After runs job after a short delay, in place of the job of the previous call. A delay of 0 only
	// cancels that one, which may run all the same. After must not block. nil means Later.
	After func(delay time.Duration, job func())
	// Soon runs f when the requests that have already arrived are appended, or returns false. f does
	// not block. nil means that it always returns false.
	Soon func(f func()) bool
	// Inline is Soon for a goroutine that takes the ends of writes. f gets the queue for them, or nil if
	// there is none. nil means that it always returns false.
	Inline func(f func(vfs.Queue)) bool
	// Clock returns nanoseconds, to measure how long flushes take. nil means that nothing is
	// measured.
	Clock func() int64
	// Begin is called after a flush, before the requests that waited for it get their responses.
	// End is called after these responses.
	Begin func()
	End   func()
}

// On a broker without other replicas in sync, a power cut may lose the last 50 ms of a `replicated`
// partition. The limit is the sum of these two times in ms.
const (
	LazyAfter = 30 // the longest wait of a batch for its flush to begin
	AheadFor  = 20 // the longest time that acknowledgements run ahead of a running flush
)

// osFlushBytes is how much a partition of an `os` topic appends before a background flush. It keeps
// the part of the log that a recovery scans short. It also keeps each flush of the disk's cache
// short: allocations and rolls wait behind it.
const osFlushBytes = 4 << 20

// Flusher groups the flushes of partitions. Each flush covers everything that was appended
// before it began, so a partition needs few of them (see flushState). Each log directory has a
// committer, which runs the flushes of its partitions together. The flusher starts no goroutine: Go,
// Rest and Later run its jobs.
type Flusher struct {
	o    FlusherOptions
	took metric.Histogram
	acks delayedAcks

	mu struct {
		sync.Mutex
		lazy  []*Partition // partitions that wait for the next call of Later
		spare []*Partition // the previous list, to be filled next
		// committers has one value for each log directory.
		committers []*committer
	}
	flushLazy func()
}

// NewFlusher returns a flusher.
func NewFlusher(o FlusherOptions) *Flusher {
	if o.Next == nil {
		o.Next = o.Go
	}
	if o.Rest == nil {
		o.Rest = o.Go
	}
	if o.After == nil {
		o.After = func(delay time.Duration, job func()) {
			if delay > 0 {
				o.Later(job)
			}
		}
	}
	if o.Soon == nil {
		o.Soon = func(func()) bool { return false }
	}
	if o.Inline == nil {
		o.Inline = func(func(vfs.Queue)) bool { return false }
	}
	if o.Clock == nil {
		o.Clock = func() int64 { return 0 }
	}
	if o.Begin == nil || o.End == nil {
		o.Begin, o.End = func() {}, func() {}
	}
	f := &Flusher{o: o}
	f.flushLazy = f.runLazy
	f.acks.o = &f.o
	f.acks.job = f.acks.send
	return f
}

// later puts a partition on the list that is flushed next. The partition makes sure that it is on
// the list only once.
func (f *Flusher) later(p *Partition) {
	f.mu.Lock()
	first := len(f.mu.lazy) == 0
	f.mu.lazy = append(f.mu.lazy, p)
	f.mu.Unlock()
	if first {
		f.o.Later(f.flushLazy)
	}
}

func (f *Flusher) runLazy() {
	f.mu.Lock()
	due := f.mu.lazy
	f.mu.lazy = f.mu.spare[:0]
	f.mu.spare = nil
	f.mu.Unlock()
	for i, p := range due {
		p.flushSoon()
		due[i] = nil
	}
	f.mu.Lock()
	if f.mu.spare == nil && cap(due) <= 1024 {
		f.mu.spare = due[:0]
	}
	f.mu.Unlock()
}
