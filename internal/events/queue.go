package events

import "sync"

// queue runs jobs in order, on a goroutine that ends when no job is left.
type queue struct {
	mu   sync.Mutex
	jobs []func() // the first job is running
}

func (q *queue) add(job func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs = append(q.jobs, job)
	if len(q.jobs) == 1 {
		go q.run()
	}
}

func (q *queue) length() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.jobs)
}

// dropWaiting removes all jobs but the running one, and returns their number.
func (q *queue) dropWaiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting := max(len(q.jobs)-1, 0)
	q.jobs = q.jobs[:len(q.jobs)-waiting]
	return waiting
}

func (q *queue) run() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.jobs) > 0 {
		job := q.jobs[0]
		q.mu.Unlock()
		job()
		q.mu.Lock()
		q.jobs[0] = nil
		q.jobs = q.jobs[1:]
	}
	q.jobs = nil
}
