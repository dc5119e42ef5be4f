package work

import "sync"

// Limiter runs at most Max tasks at the same time. The others wait in the order in which they
// came.
type Limiter struct {
	Max int // set before the first use

	mu    sync.Mutex
	taken int
	queue []func()
}

// Acquire calls f when there is room: at once, or later on the goroutine that calls Release. f must
// not block.
func (l *Limiter) Acquire(f func()) {
	l.mu.Lock()
	wait := l.taken >= l.Max
	if wait {
		l.queue = append(l.queue, f)
	} else {
		l.taken++
	}
	l.mu.Unlock()
	if !wait {
		f()
	}
}

// Release ends a task and starts the first one that waits.
func (l *Limiter) Release() {
	l.mu.Lock()
	var next func()
	if len(l.queue) > 0 {
		next = l.queue[0]
		l.queue[0] = nil
		l.queue = l.queue[1:]
	} else {
		l.taken--
	}
	l.mu.Unlock()
	if next != nil {
		next()
	}
}

// Len returns the number of tasks that run or wait.
func (l *Limiter) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.taken + len(l.queue)
}
