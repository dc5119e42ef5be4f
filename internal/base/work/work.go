// Package work knows how to run work off the event loops: on pools of goroutines, at a deadline, or
// a limited number at a time. An idle pool or timer heap has no goroutine before its first use.
package work

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/sleep"
)

// Pools are the pools of one node. Each kind of work has its own, so that a slow kind does not
// delay the others.
type Pools struct {
	Files Pool // file work of engine and segment: open, recover, create, allocate, trim, unlink
	Flush Pool // fdatasync; files that are synced at the same time share a journal commit
	// Rest does work that no request waits for: early writeback, flushes of topics with the
	// durability `os`, and look-ups of host names. It has one goroutine for four processors, so that it
	// never takes them all.
	Rest Pool
	// Background does the write-back and the checkpoints of all log directories. Each directory limits its
	// jobs, and these mostly wait for their disk.
	Background Pool
	// Check computes for producers and consumers: checks of batches, logins, coordinators. Its jobs take
	// about a millisecond at most. Larger ones go to Large, so that a small job never waits for them.
	Check, Large Pool
	// Huge checks the batches that expand to far more than their size, which can take seconds. It
	// has one goroutine, so that they take one processor and the memory of one check.
	Huge Pool
	// Admin computes for administration. It has one goroutine for two processors, so that it never takes
	// them all. Its jobs must not wait for a disk, another node or each other.
	Admin      Pool
	AdminLarge LargeJobs // the way into Admin for jobs of more than a few milliseconds
	AdminIO    Pool      // administration that waits for disks or other nodes
	Cold       Pool      // reads of pages that are not in memory
}

// filesAtOnce is the number of goroutines that work with files at the same time.
const filesAtOnce = 8

// NewPools returns the pools with their limits.
func NewPools() *Pools {
	w := &Pools{}
	w.Files.max = filesAtOnce
	w.Flush.max = 128 // each log directory limits its own flushes
	w.Rest.max = min(max(1, sleep.Cores()/4), 16)
	w.Background.max = 1024
	w.Check.max = sleep.Cores()
	w.Large.max = sleep.Cores()
	w.Huge.max = 1
	w.Admin.max = max(1, sleep.Cores()/2)
	w.AdminLarge.init(&w.Admin)
	w.AdminIO.max = 16
	w.Cold.max = 16
	return w
}

// Stop waits until every queued job has finished. Later jobs run on the goroutine of their caller.
// Jobs give jobs to other pools, and may hold locks that these jobs need. So no pool ends before
// all of them are idle.
func (w *Pools) Stop() {
	pools := [...]*Pool{&w.Admin, &w.AdminIO, &w.Check, &w.Large, &w.Huge, &w.Cold, &w.Flush, &w.Rest, &w.Background, &w.Files}
	for given := uint64(0); ; {
		now := uint64(0)
		for _, p := range pools {
			now += p.Wait()
		}
		if now == given {
			break // no job came since the pools were idle
		}
		given = now
	}
	for _, p := range pools {
		p.Stop()
	}
}

// Each calls do for 0 to n-1, several at a time, and returns when all calls have returned.
func Each(n int, do func(i int)) {
	var next atomic.Int64
	var all sync.WaitGroup
	for range min(n, filesAtOnce) {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				do(i)
			}
		})
	}
	all.Wait()
}
