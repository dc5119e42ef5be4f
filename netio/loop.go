package netio

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/recorder"
)

// loop is one event loop: its connections, and the inbox through which other goroutines reach them.
//
// A loop works in passes. A pass begins with an event, such as bytes on a socket or a call of wake.
// It ends when the inbox is empty, all finished responses have been sent, and all connections that
// can continue or close have done so, or when its turn is over (turn.go).
//
// Waking a sleeping loop costs a write, a switch of threads and two calls of epoll. That is more
// than most items in the inbox cost. So a Visitor may run the pass of a sleeping loop. The holder
// of passMu runs the pass.
type loop struct {
	server *Server
	index  int
	load   atomic.Int64  // number of its connections
	ended  chan struct{} // closed when the loop has ended by itself

	waker     waker // set by startEngine
	transport transport

	inbox struct {
		sync.Mutex
		items    []item
		awake    bool // a pass or a visit is in progress or requested, and will read the inbox
		stopped  bool // no further pass will run
		handling bool // a goroutine is handling the items of the stopped loop
	}

	// receptiveSince is the start of the pass that runs on the loop's own goroutine. It is 0 without
	// one, and if the loop has work left from an earlier turn.
	receptiveSince atomic.Int64
	depth          int // nesting of calls from the transport; owned by the loop's own goroutine
	// late has the funcs of AfterReads, and lateAsked means that the transport will run them. The
	// loop's own goroutine owns both.
	late      []func()
	lateAsked bool

	// sockets is held while conns or the descriptor of one of them changes, for refuseClients.
	sockets sync.Mutex

	passMu      sync.Mutex // passMu is held during a pass. The fields below belong to its holder.
	away        bool       // the holder is a visitor and not the loop's own goroutine
	conns       []*Conn
	armed       map[uint64]*Conn // connections registered with poll, by ID
	spare       []item
	dirty       []*Conn // connections with finished responses to send
	ready       []*Conn // connections that can continue with bytes that have arrived
	closing     []*Conn
	backlog     []continuation
	hasWorkLeft bool  // the turn of the last pass was over before its work
	event       bool  // an event of a connection began the pass
	current     *Conn // the connection of that event
	closeAsked  bool  // a pass that may close any connection has been requested
	tick        int64
	draining    bool
	buffers     buffers
	replies     []*Reply // free list
	replyRoom   int      // bytes that the Buf of further free replies may have
	send        sendScratch
	// Buffers for connections with TLS, allocated at the first use: decrypted requests, responses
	// to encrypt, and encrypted responses.
	plain, unsealed, sealed []byte
	began                   int64     // start of the pass on the clock of recorder.Now
	woken                   time.Time // start of the pass as a time.Time
	// looked is the last reading of the clock in this pass. 0: work was done since.
	looked   int64
	lastLook int64 // last reading of the clock in this pass, also if work was done since
	counters counters
	// turnBegan and turnEnds are on the clock of recorder.Now.
	turnBegan, turnEnds int64
	turnTimes           turnTimes
	yields              yields
	occupancy           occupancy

	sweepFunc func()
	sweeping  atomic.Bool // a sweep is requested and has not begun
	idle      atomic.Bool // the loop has nothing to sweep

	published published
}

const (
	loopBits = 8
	MaxLoops = 1 << loopBits // largest number of loops of a server

	maxFreeReplies = 4096
	leastReplyRoom = 1 << 20  // holds maxFreeReplies with a Buf of the initial size
	keepReplyBuf   = 16 << 10 // largest Buf that a free Reply keeps
)

// waker makes a loop run a pass soon. Any goroutine may call it.
type waker interface{ wake() }

// item is one task for a loop: a finished response, a func, or a socket that is writable again.
type item struct {
	reply  *Reply
	f      func()
	conn   *Conn // the connection for which f runs; may be nil
	late   bool  // f waits for the sockets that are ready
	id     uint64
	events uint32
}

func newLoop(s *Server, index int) *loop {
	l := &loop{server: s, index: index, armed: map[uint64]*Conn{}, ended: make(chan struct{})}
	l.buffers.budget = &s.budget
	l.replyRoom = int(max(min(s.budget.limit/4, maxFree)/int64(max(s.options.Loops, 1)), leastReplyRoom))
	l.sweepFunc = l.sweep
	l.idle.Store(true)
	return l
}

// push adds an item to the inbox. One wake-up serves all items that are pushed before the loop
// reads the inbox.
func (l *loop) push(it item) {
	l.inbox.Lock()
	l.inbox.items = append(l.inbox.items, it)
	if l.inbox.stopped {
		l.handleStoppedLocked()
		return
	}
	wake := !l.inbox.awake
	l.inbox.awake = true
	l.inbox.Unlock()
	if wake && !l.server.options.Visitor.ask(visit{loop: l}) {
		l.waker.wake()
	}
}

// Soon runs f at the end of the current pass of any loop, or at the end of a visitor's work. It
// returns false and does not run f when none is awake. f must not block.
func (s *Server) Soon(f func()) bool { return s.handOver(item{f: f}) }

// AfterReads is Soon, but the loop first reads the other sockets that are ready. So f comes once for
// all requests that have arrived together.
func (s *Server) AfterReads(f func()) bool { return s.handOver(item{f: f, late: true}) }

// runLate runs the funcs of AfterReads. Only the loop's own goroutine calls it.
func (l *loop) runLate() {
	for _, f := range l.late {
		f()
	}
	clear(l.late)
	l.late, l.lateAsked = l.late[:0], false
}

// handOver gives a func to a loop or a visitor that is awake.
func (s *Server) handOver(it item) bool {
	if n := s.leastOccupied(); n != nil {
		n.inbox.Lock()
		// While awake is set, a pass will read the inbox again.
		taken := n.receptiveSince.Load() != 0 && n.inbox.awake && !n.inbox.stopped
		if taken {
			n.inbox.items = append(n.inbox.items, it)
		}
		n.inbox.Unlock()
		if taken {
			return true
		}
	}
	return s.options.Visitor.ask(visit{f: it.f})
}

func (l *loop) post(f func()) { l.push(item{f: f}) }

// begin starts a pass on the loop's own goroutine, or a nested call within one.
func (l *loop) begin() {
	if l.depth++; l.depth > 1 {
		return
	}
	l.passMu.Lock()
	l.openPass()
	if !l.hasWorkLeft {
		l.receptiveSince.Store(l.began)
	}
}

func (l *loop) openPass() {
	l.counters.passes++
	l.tick = l.server.tick.Load()
	now := time.Now() // one reading for both clocks
	l.began = recorder.At(now)
	l.woken = now
	l.looked = 0
	l.lastLook = l.began
	l.beginTurn(l.began)
	l.occupancy.beginSpan(nil, l.began)
	l.inbox.Lock()
	l.inbox.awake = true
	l.inbox.Unlock()
}

// end finishes the pass.
func (l *loop) end() {
	if l.depth > 1 {
		l.depth--
		return
	}
	if c := l.current; c != nil && l.hasWorkLeft {
		c.flush() // its responses pass the work that was left
	}
	l.work()
	if len(l.late) > 0 && !l.lateAsked {
		if l.lateAsked = l.transport.runLateAfterEvents(); !l.lateAsked {
			l.runLate()
		}
	}
	l.closePass()
	l.depth--
	l.passMu.Unlock()
}

// work handles the items and the connections that are due, and asks for another pass if the turn is
// over before.
func (l *loop) work() {
	for {
		l.runNewWork()
		l.inbox.Lock()
		left := len(l.inbox.items) > 0
		if !left || l.turnIsOver() {
			l.inbox.awake = left
			l.receptiveSince.Store(0)
			l.inbox.Unlock()
			l.hasWorkLeft = left || len(l.dirty)+len(l.ready)+len(l.backlog) > 0
			break
		}
		l.inbox.Unlock()
	}
	if l.hasWorkLeft {
		l.askToContinue()
	}
}

// runNewWork serves the connections that are due, and then the items that are in the inbox now. Each
// of these lists advances even if the turn is over, so that none can starve another.
func (l *loop) runNewWork() {
	l.runDueWork()
	l.inbox.Lock()
	items := l.inbox.items
	if len(items) == 0 {
		l.inbox.Unlock()
		return
	}
	l.inbox.items = l.spare
	l.inbox.Unlock()
	l.handle(items)
	l.runDueWork()
}

func (l *loop) closePass() {
	l.event, l.current = false, nil
	l.counters.busy += l.now() - l.began
	l.endTurn()
	l.endSpan(l.now())
	l.occupancy.beginSpan(nil, l.now()) // The connection may close.
	l.publish()
}

// pass runs one pass after a wake-up.
func (l *loop) pass() {
	l.begin()
	l.closeAsked = false
	l.end()
}

// beginEvent starts a pass for an event of a connection, or with nil for an event of the transport.
func (l *loop) beginEvent(c *Conn) {
	l.begin()
	if l.depth == 1 {
		l.event, l.current = true, c
	}
}

// handle handles items in their order. If the turn is over, the rest returns to the inbox.
func (l *loop) handle(items []item) {
	l.looked = 0
	for i := range items {
		if l.handleItem(&items[i]) && i+1 < len(items) && l.turnIsOver() {
			l.inbox.Lock()
			l.inbox.items = slices.Insert(l.inbox.items, 0, items[i+1:]...)
			l.inbox.Unlock()
			break
		}
	}
	clear(items)
	l.spare = items[:0]
}

// handleItem reports whether the item may have taken noticeable time.
func (l *loop) handleItem(it *item) (worked bool) {
	switch {
	case it.reply != nil:
		l.finished(it.reply)
	case it.late && l.event:
		l.late = append(l.late, it.f)
	case it.f != nil:
		l.workOnFunc(it.conn)
		it.f()
		l.looked = 0
		return true
	case l.armed[it.id] != nil: // otherwise it has closed meanwhile
		l.armed[it.id].writable(it.events)
		return true
	}
	return false
}

// runDueWork sends finished responses, continues with bytes that have arrived, and closes
// connections.
func (l *loop) runDueWork() {
	for {
		l.serve(&l.dirty, (*Conn).flushDirty)
		l.serve(&l.ready, (*Conn).goOnReady)
		l.closeSome()
		if len(l.dirty)+len(l.ready) == 0 || l.turnIsOver() {
			return
		}
	}
}

// serve takes connections from a list, which may grow meanwhile, until the turn is over. It serves at
// least one.
func (l *loop) serve(list *[]*Conn, step func(*Conn)) {
	done := 0
	for ; done < len(*list) && (done == 0 || !l.turnIsOver()); done++ {
		step((*list)[done])
	}
	*list = slices.Delete(*list, 0, done)
}

// closeSome closes the connections that can close now. During an event this is only the connection
// of that event. gnet may already have read an event of another connection, and would assign it
// wrongly after that descriptor has closed. A visitor closes none.
func (l *loop) closeSome() {
	var later []*Conn
	needsPass := false
	for i := 0; i < len(l.closing); i++ {
		c := l.closing[i]
		switch {
		case (c.out.dirty || c.out.yielded) && !c.out.cut: // its finished responses leave first
			later = append(later, c)
		case (l.away || (l.event && c != l.current)) && c.sock != nil:
			later = append(later, c)
			needsPass = true
		default:
			c.destroy()
		}
	}
	l.closing = append(emptied(l.closing), later...)
	if needsPass && !l.closeAsked {
		l.closeAsked = true
		l.waker.wake()
	}
}

func emptied(list []*Conn) []*Conn {
	clear(list)
	return list[:0]
}

// finished handles a response that the handler has finished.
func (l *loop) finished(r *Reply) {
	c := r.conn
	if c.dead {
		l.recycle(r)
		return
	}
	err := r.err
	if r.outcome != aborted {
		if err = r.seal(); err != nil {
			l.server.log.Error("response too large", "client", c.RemoteAddr(), "err", err)
		}
	}
	if err != nil || r.outcome == aborted {
		// Later responses are not sent.
		r.done = true
		r.left = 0
		r.outcome = aborted
		c.Close(err)
		c.setDirty()
		return
	}
	if c.out.queued += int64(len(r.Buf)); c.out.queued >= l.server.options.maxQueuedBytes {
		c.out.full = true
	}
	c.setDirty()
}

// addConn adds a connection to the list.
func (l *loop) addConn(c *Conn) {
	l.sockets.Lock()
	defer l.sockets.Unlock()
	c.place = int32(len(l.conns))
	l.conns = append(l.conns, c)
}

// removeConn removes a connection. The last one of the list takes its place.
func (l *loop) removeConn(c *Conn) {
	l.sockets.Lock()
	defer l.sockets.Unlock()
	end := len(l.conns) - 1
	last := l.conns[end]
	last.place = c.place
	l.conns[c.place] = last
	l.conns[end] = nil
	l.conns = l.conns[:end]
}

// newReply adds a Reply at the end of the connection's order.
func (l *loop) newReply(c *Conn) *Reply {
	var r *Reply
	if n := len(l.replies); n > 0 {
		r = l.replies[n-1]
		l.replies[n-1] = nil
		l.replies = l.replies[:n-1]
		l.replyRoom += cap(r.Buf)
	} else {
		r = &Reply{Buf: make([]byte, 0, 256)}
	}
	r.conn = c
	r.Buf = r.Buf[:sizeBytes]
	r.state.Store(framing)
	return r
}

// recycle releases everything that a Reply holds, and puts it on the free list.
func (l *loop) recycle(r *Reply) {
	r.releaseSlices()
	r.ReleaseFrame()
	buf, inserts := r.Buf[:0], r.inserts
	if cap(buf) > keepReplyBuf || cap(buf) < sizeBytes {
		buf = make([]byte, 0, 256)
	}
	r.Frame = nil
	r.Buf = buf
	r.Context = nil
	r.Took = nil
	r.conn = nil
	r.next = nil
	r.err = nil
	r.frame = nil
	r.inserts = inserts
	r.outcome = sent
	r.kept = false
	r.lost = false
	r.token = false
	r.done = false
	r.limitsUnsent = false
	r.left = 0
	r.pos = position{}
	r.Trace = recorder.Trace{}
	if len(l.replies) < maxFreeReplies && cap(buf) <= l.replyRoom {
		l.replyRoom -= cap(buf)
		l.replies = append(l.replies, r)
	}
}

// getBuffer returns a buffer with room for n bytes. It charges the budget, even above its limit.
func (l *loop) getBuffer(n int) []byte {
	b := l.buffers.get(n)
	l.server.budget.add(int64(cap(b)))
	return b
}

// putBuffer returns a buffer.
func (l *loop) putBuffer(b []byte) {
	n := int64(cap(b))
	l.buffers.put(b)
	l.server.budget.give(n)
}

// drain starts Server.Drain on this loop.
func (l *loop) drain() {
	l.draining = true
	for _, c := range l.conns {
		c.drain()
	}
}

// cut closes all remaining connections.
func (l *loop) cut() {
	for _, c := range l.conns {
		c.abort(ErrShutdown)
	}
}

// stop finishes the loop after its goroutine has ended. Items that are pushed later are handled on
// the goroutine that pushes them.
func (l *loop) stop() {
	l.passMu.Lock() // a visitor may hold it
	defer l.passMu.Unlock()
	// Half-closed connections remain, because the transport does not close them.
	for len(l.conns) > 0 {
		c := l.conns[0]
		c.out.cut = true
		c.closing, c.closeErr = true, ErrShutdown
		c.teardown(ErrShutdown)
	}
	l.runLate()
	l.endTurns()
	l.inbox.Lock()
	l.inbox.stopped = true
	l.handleStoppedLocked()
}

// handleStoppedLocked handles the items of a stopped loop, unless another goroutine does so
// already. It unlocks the inbox.
func (l *loop) handleStoppedLocked() {
	if l.inbox.handling {
		l.inbox.Unlock()
		return
	}
	l.inbox.handling = true
	for len(l.inbox.items)+len(l.backlog) > 0 {
		items, backlog := l.inbox.items, l.backlog
		l.inbox.items = nil
		l.backlog = nil
		l.inbox.Unlock()
		for _, next := range backlog {
			next.run()
		}
		l.handle(items)
		l.inbox.Lock()
	}
	l.inbox.handling = false
	l.inbox.Unlock()
}
