package netio

// burst finds the end of a burst, in which many connections open or close within a short time. Such
// a burst leaves a large heap with much free memory. Without further allocations the garbage
// collector does not run again, and the runtime keeps that memory. So after a burst the server
// returns it to the system once. Connections that come and go at a steady rate are not a burst and
// cost nothing here.
type burst struct {
	last  int64 // connections opened and closed until the last tick
	moved int64 // connections opened and closed in this burst
	calm  int   // quiet ticks in a row
}

const (
	burstSize = 1000 // fewer connections do not justify a collection
	// burstCalm is how many quiet ticks end a burst. In a quiet tick less than a hundredth of
	// burstSize opens or closes.
	burstCalm = 3
)

// over gets the number of connections opened and closed since the start. It reports whether a burst
// of at least size has just ended.
func (s *burst) over(count int64, size int64) bool {
	moved := count - s.last
	s.last = count
	if moved > size/100 {
		s.moved += moved
		s.calm = 0
		return false
	}
	if s.calm++; s.calm != burstCalm {
		return false
	}
	moved, s.moved = s.moved, 0
	return moved >= size
}

// afterBurst is called at each tick.
func (s *Server) afterBurst() {
	accepted := int64(s.lastID.Load())
	if s.burst.over(2*accepted-s.open.Load(), s.options.burstSize) {
		s.options.giveBack()
	}
}
