package netio

import (
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/recorder"
)

// A turn is the time for which a loop works without looking at its sockets. It ends after turnTime.
// The loop reads the clock after each step, and the steps are bounded in bytes and items: one frame,
// one posted func, one read of readAtOnce bytes, one send of sendAtOnce bytes. A handler with more
// work than that divides it with TurnIsOver and Later, or leaves the loop.
//
// Two kinds of work can be left when a turn is over:
//   - New work has not begun: items in the inbox, and connections with new responses or requests. It
//     keeps its place, and each turn continues with it.
//   - The backlog has the connections that have had a turn and need more. They get turns of their own,
//     in rotation, each after the sockets that are ready and after new work.
//
// So a small request waits for about one turn, however many connections are in the backlog. It also
// waits for the first turn of each large request that has arrived just before it. Turns are
// therefore shorter while there is a backlog.

const (
	turnTime    = time.Millisecond
	sharedTurns = 4 // number of turns in turnTime while there is a backlog
)

// TurnIsOver reports whether the current turn of the loop has used its time, a millisecond at most. A
// handler with more work should then continue with Later. It reads the clock. Loop only.
func (c *Conn) TurnIsOver() bool {
	c.loop.looked = 0
	return c.loop.turnIsOver()
}

// Later runs f in a later turn of the loop, after the other connections have had theirs. f runs even
// if the connection has closed meanwhile. Loop only.
func (c *Conn) Later(f func()) { c.loop.later(continuation{c: c, f: f}) }

// continuation is an entry of the backlog.
type continuation struct {
	c *Conn
	// f is a func of the handler. Without one the connection continues to send if sending is set, and
	// otherwise to handle its frames.
	f       func()
	sending bool
}

func (l *loop) turnIsOver() bool { return l.now() >= l.turnEnds }

// framesAreOver is turnIsOver for the frames of one read. They get a whole turnTime also beside a
// backlog, because they are many small requests. A large one ends its own work sooner.
func (l *loop) framesAreOver() bool { return l.now()-l.turnBegan >= int64(l.server.options.turnTime) }

func (l *loop) later(next continuation) { l.backlog = append(l.backlog, next) }

// yieldReading stops the frames of the connection until its next turn.
func (c *Conn) yieldReading() {
	c.yielded = true
	c.loop.later(continuation{c: c})
}

// yieldSending stops the responses of the connection until its next turn.
func (c *Conn) yieldSending() {
	c.out.yielded = true
	c.out.waits++
	c.loop.later(continuation{c: c, sending: true})
}

func (next continuation) run() {
	switch c := next.c; {
	case next.f != nil:
		c.loop.workOnFunc(c)
		next.f()
	case next.sending:
		c.out.yielded = false
		c.flush()
	default:
		c.yielded = false
		c.goOn()
	}
}

func (l *loop) beginTurn(now int64) {
	l.turnBegan = now
	length := int64(l.server.options.turnTime)
	if len(l.backlog) > 0 {
		length /= sharedTurns
	}
	l.turnEnds = now + length
	l.turnTimes.begin(now)
}

func (l *loop) endTurn() { l.turnTimes.end(l.turnBegan, l.now()) }

// nextTurn begins another turn within a pass.
func (l *loop) nextTurn() {
	l.endTurn()
	l.beginTurn(l.now())
}

// continuePass runs the pass that transport.continueAfterEvents has asked for.
func (l *loop) continuePass() {
	l.beginEvent(nil)
	l.runBacklog()
	l.end()
}

// runBacklog does the new work, and then gives the backlog a turn. That turn is its own, so that the
// backlog advances under any load.
func (l *loop) runBacklog() {
	if len(l.backlog) == 0 {
		return
	}
	l.runNewWork()
	l.endTurn()
	if len(l.backlog) > 1 {
		l.yieldProcessor()
	}
	l.beginTurn(l.now())
	done := 0
	for due := len(l.backlog); done < due && (done == 0 || !l.turnIsOver()); done++ {
		l.backlog[done].run()
		l.looked = 0
	}
	l.backlog = slices.Delete(l.backlog, 0, done)
}

// askToContinue arranges another pass for the work that is left.
func (l *loop) askToContinue() {
	if l.away || !l.transport.continueAfterEvents() {
		l.waker.wake()
	}
}

// endTurns lifts the limit for a loop that has stopped, since no other connection waits for it.
func (l *loop) endTurns() { l.turnEnds = math.MaxInt64 }

// leastOccupied returns the loop that can take an item soonest, or nil. That is a loop which is awake,
// has no work left from an earlier turn, and has begun its turn last. It is often the caller's own.
func (s *Server) leastOccupied() (best *loop) {
	var latest int64
	for _, l := range s.loops {
		if since := l.receptiveSince.Load(); since > latest {
			best, latest = l, since
		}
	}
	if best == nil || recorder.Now()-latest >= int64(s.options.turnTime) {
		return nil
	}
	return best
}
