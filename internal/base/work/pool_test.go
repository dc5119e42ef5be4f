package work

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

func TestPoolRunsEveryJobAndNeverMoreThanItsBound(t *testing.T) {
	p := Pool{max: 3}
	var running, most, done atomic.Int32
	var all sync.WaitGroup
	for range 1000 {
		all.Add(1)
		p.Go(func() {
			defer all.Done()
			now := running.Add(1)
			for {
				m := most.Load()
				if now <= m || most.CompareAndSwap(m, now) {
					break
				}
			}
			done.Add(1)
			running.Add(-1)
		})
	}
	all.Wait()
	p.Stop()
	if done.Load() != 1000 || most.Load() > 3 {
		t.Fatalf("%d of 1000 jobs done, %d at once", done.Load(), most.Load())
	}
}

// Jobs may add jobs, also while the pool stops. All of them run.
func TestPoolStopsAfterTheJobsOfItsJobs(t *testing.T) {
	p := Pool{max: 2}
	var done atomic.Int32
	var job func(depth int) func()
	job = func(depth int) func() {
		return func() {
			done.Add(1)
			if depth > 0 {
				p.Go(job(depth - 1))
				p.Go(job(depth - 1))
			}
		}
	}
	p.Go(job(7))
	p.Stop()
	if done.Load() != 1<<8-1 {
		t.Fatalf("%d jobs ran, not %d", done.Load(), 1<<8-1)
	}
	ran := false
	p.Go(func() { ran = true })
	if !ran {
		t.Error("a job given to a stopped pool did not run")
	}
}

func TestPoolGoAllocatesNothing(t *testing.T) {
	p := Pool{max: 1}
	done := make(chan struct{}, 1)
	job := func() { done <- struct{}{} }
	if n := testing.AllocsPerRun(100, func() {
		p.Go(job)
		<-done
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
	p.Stop()
}

// A job may hold a lock while it gives a job that needs this lock to another pool. That must also
// be safe while the node stops.
func TestJobsOfAStoppingNodeRunOnAnotherGoroutine(t *testing.T) {
	w := NewPools()
	var held sync.Mutex
	left := 2000
	var hop func()
	hop = func() {
		held.Lock()
		defer held.Unlock()
		if left--; left > 0 {
			next := &w.Files
			if left%2 == 0 {
				next = &w.Rest
			}
			next.Go(hop)
		}
	}
	w.Files.Go(hop)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		w.Stop()
	}()
	select {
	case <-stopped:
	case <-time.After(wait.Limit):
		t.Fatal("a job waits for the job that gave it")
	}
	if left != 0 {
		t.Errorf("%d jobs were not run", left)
	}
}

func TestEachRunsSeveralCallsAtATime(t *testing.T) {
	var together sync.WaitGroup
	together.Add(filesAtOnce)
	var done atomic.Int32
	Each(100, func(i int) {
		if i < filesAtOnce {
			together.Done()
			together.Wait() // returns only if all of these calls run at the same time
		}
		done.Add(1)
	})
	if done.Load() != 100 {
		t.Errorf("%d of 100 calls", done.Load())
	}
}
