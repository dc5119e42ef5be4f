package engine

import (
	"sync"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/threshold"
)

// writeBackJobs is the number of write-back jobs that a directory runs at the same time. With several,
// one is always waiting for a permit, and a fast disk gets a deep queue.
const writeBackJobs = 8

// writeBackQueue runs the write-back of a directory. Each directory has its own, so that a slow disk does
// not take the workers of the others. A segment queues at most two jobs at a time.
type writeBackQueue struct {
	run func(job func()) // DirOptions.Background

	mu      sync.Mutex
	jobs    []func()
	running int
}

func (q *writeBackQueue) add(job func()) {
	q.mu.Lock()
	q.jobs = append(q.jobs, job)
	start := q.running < writeBackJobs
	if start {
		q.running++
	}
	q.mu.Unlock()
	if start {
		q.run(q.drain)
	}
}

func (q *writeBackQueue) drain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.jobs) > 0 {
		job := q.jobs[0]
		q.jobs[0] = nil
		q.jobs = q.jobs[1:]
		q.mu.Unlock()
		job()
		q.mu.Lock()
	}
	q.running--
}

// writeBackPasses limits how often writeBack follows the appends that came while it wrote.
const writeBackPasses = 4

// writeBack writes the unsynced records through the I/O scheduler, so that their sync is short.
func (l *Log) writeBack(class iosched.Class) {
	for pass := 0; pass == 0 || (pass < writeBackPasses && l.unwritten() >= threshold.Bytes(iosched.Request)); pass++ {
		for _, s := range l.mu.unsynced() {
			// A busy segment gets more appends before its sync, which then needs a request for them anyway.
			s.WriteBack(class, !s.Busy())
		}
	}
}

// unwritten returns the number of bytes that a sync of the active segment would write.
func (l *Log) unwritten() int64 {
	if v := l.view.Load(); v != nil {
		return v.active().Unwritten()
	}
	return 0
}

// SetCatchingUp tells whether the log belongs to a follower outside the ISR. No producer waits for its
// appends, so its syncs yield to the commits of other logs.
func (l *Log) SetCatchingUp(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.catchingUp = on
}

func (l *Log) isCatchingUp() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.catchingUp
}

// SyncsInBackground reports whether Sync yields to the commits of other logs, and may therefore take long.
func (l *Log) SyncsInBackground() bool {
	return l.isCatchingUp() || !l.files.config.Load().usesJournal()
}

// Disk returns the I/O scheduler of the directory, or nil.
func (d *Dir) Disk() *iosched.Disk { return d.disk }
