package work

// LargeJobs gives jobs to a pool only as fast as its goroutines take them. So a job that goes to
// the pool itself waits for the large jobs that have begun, and not for all that are queued.
type LargeJobs struct {
	pool    *Pool
	limiter Limiter
}

func (l *LargeJobs) init(pool *Pool) {
	l.pool = pool
	l.limiter.Max = pool.max
}

// Go queues a large job. It never blocks.
func (l *LargeJobs) Go(job func()) {
	l.limiter.Acquire(func() {
		l.pool.Go(func() {
			job()
			l.limiter.Release()
		})
	})
}

// Waiting returns the number of jobs that the pool does not have yet.
func (l *LargeJobs) Waiting() int { return max(l.limiter.Len()-l.limiter.Max, 0) }
