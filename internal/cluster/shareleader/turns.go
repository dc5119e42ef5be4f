package shareleader

// partsPerLock is the number of partitions that a request handles under Leader.mu at once.
const partsPerLock = 128

// inTurns calls do for the numbers below n, in ranges of at most size, and then done. Between two
// ranges it lets the other connections of the event loop go first if the turn is over.
func (r *Request) inTurns(n, size int, do func(from, to int), done func()) {
	r.continueAt(0, n, size, do, done)
}

func (r *Request) continueAt(from, n, size int, do func(from, to int), done func()) {
	for from < n {
		to := min(from+size, n)
		do(from, to)
		if to < n && r.Conn.TurnIsOver() {
			if r.arriving && !r.holdsConn {
				r.holdsConn = true
				r.Conn.Hold()
			}
			r.Conn.Later(func() { r.continueAt(to, n, size, do, done) })
			return
		}
		from = to
	}
	done()
}

// underLock is inTurns for work on the session. It makes the calls that do collects after each unlock.
func (r *Request) underLock(n int, do func(i int, later *calls), done func()) {
	r.inTurns(n, partsPerLock, func(from, to int) {
		var later calls
		r.l.mu.Lock()
		for i := from; i < to; i++ {
			do(i, &later)
		}
		r.l.mu.Unlock()
		later.run()
	}, done)
}

// arrived lets the next request of the connection in. Until now it could have overtaken the changes
// of the session and the acknowledgements of this one.
func (r *Request) arrived() {
	if r.holdsConn {
		r.Conn.Unhold()
	}
	r.arriving, r.holdsConn = false, false
}
