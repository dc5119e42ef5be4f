package netio

import (
	"encoding/binary"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/invariant"
)

// inbound holds the bytes of a connection that have arrived and are not yet handled.
//
// A frame that lies whole in the read buffer is handled in place. The start of another frame is
// copied into a buffer of its own, and the rest is read from the socket straight into it. That
// buffer grows as bytes really arrive. Its first size is the largest frame that this client has
// sent before, or at most firstFrame. Then it doubles, and each step asks the budget first. A step
// that would take more than a turn is left to a goroutine.
//
// Bytes that arrive while the connection is blocked go to the stash, and reading pauses. So the
// stash holds at most one read.
type inbound struct {
	// parts is nil as long as all frames have arrived whole and were handled at once.
	parts      *parts
	bytes      int64 // total received
	sweptBytes int64 // bytes at the last sweep
	proven     int32 // largest frame gathered so far
	slow       int32 // consecutive sweeps with too little progress
}

// parts is the state of connections that send frames in parts, or faster than they are handled.
type parts struct {
	size    [sizeBytes]byte // a size field that has arrived in part
	sizeLen int
	need    int    // size of the frame being gathered, or 0
	frame   []byte // bytes of the frame so far; the budget is charged for the capacity
	token   bool   // the frame may exceed the budget
	growing bool   // a goroutine has the frame, and moves it to a larger buffer
	granted int    // bytes that the budget has given and the frame has not used yet

	stash   []byte // charged to the budget
	stashAt int    // bytes before this have been handled
	// stashedAt is the time at which the stash was read, on the clock of recorder.Now. It is 0 if a
	// quota has muted the connection, because the request that exceeded the quota has that delay.
	stashedAt int64
	resumedAt int64 // the end of the last pause, on the same clock

	// They hold the bytes received and the tick at the start of the progress window (sweep.go).
	markBytes, markTick int64
}

const (
	firstFrame = 64 << 10
	maxProven  = 4 << 20
	readAtOnce = 1 << 20 // most that a connection reads for one event
	growOnLoop = 1 << 20 // most bytes that a loop allocates or copies for a frame that grows
	pageSize   = 4 << 10 // the smallest that Linux has
	// copyAtOnce limits one copy. Go cannot preempt it, so the garbage collector would keep all other
	// goroutines stopped until its end.
	copyAtOnce = growOnLoop
	// readMin is the smallest rest of a frame that is read at once. A smaller rest has probably not
	// arrived yet.
	readMin = 32 << 10
)

// feed handles bytes that the transport has read. They are valid only during the call. more reports
// that the socket probably has more.
func (c *Conn) feed(p []byte, more bool) {
	c.workOnBytes()
	if c.tls != nil {
		c.unseal(p)
	} else {
		c.take(p, more)
	}
	c.loop.occupancy.socketWait = 0
}

// take handles bytes that the client has sent, after their decryption.
func (c *Conn) take(p []byte, more bool) {
	c.in.bytes += int64(len(p))
	c.loop.counters.bytesIn += int64(len(p))
	if c.dead || c.closing || c.draining {
		return
	}
	c.active = c.loop.tick
	if c.in.stashed() || c.blocked() {
		c.stash(p)
		return
	}
	p = c.parse(p)
	for len(p) > 0 && c.out.full && !c.held && !c.waiting && !c.closing {
		// The responses to these frames fill the queue. Sending them avoids a pause.
		c.flush()
		if c.blocked() {
			break
		}
		p = c.parse(p)
	}
	switch {
	case c.dead || c.closing:
	case len(p) > 0:
		c.stash(p)
	case c.tls == nil && c.in.needs() > 0 && !c.blocked():
		c.read(more)
	}
}

// parse handles whole frames and gathers the start of the next one. It returns the bytes that it
// could not handle because the connection is blocked.
func (c *Conn) parse(p []byte) []byte {
	in := &c.in
	for frames := c.loop.counters.frames; !c.closing && !c.dead; {
		a := in.parts
		if len(p) > 0 && c.loop.counters.frames != frames && !c.blocked() && c.loop.framesAreOver() {
			c.yieldReading()
		}
		if a.whole() {
			if c.blocked() {
				return p
			}
			c.dispatchGathered()
			continue
		}
		if len(p) == 0 {
			return nil
		}
		if c.blocked() {
			return p
		}
		if in.needs() > 0 {
			if len(a.frame) == cap(a.frame) && !c.grow() {
				return p
			}
			n := copy(a.frame[len(a.frame):min(cap(a.frame), a.need)], p)
			a.frame = a.frame[:len(a.frame)+n]
			p = p[n:]
			continue
		}
		var size int
		if (a == nil || a.sizeLen == 0) && len(p) >= sizeBytes {
			size = int(int32(binary.BigEndian.Uint32(p)))
			p = p[sizeBytes:]
		} else {
			a = in.have()
			if a.sizeLen == 0 {
				in.mark(c)
			}
			n := copy(a.size[a.sizeLen:], p)
			a.sizeLen += n
			p = p[n:]
			if a.sizeLen < sizeBytes {
				return nil
			}
			a.sizeLen = 0
			size = int(int32(binary.BigEndian.Uint32(a.size[:])))
		}
		if limit := c.maxFrame(); size < 0 || size > limit {
			c.Close(&FrameSizeError{Size: size, Limit: limit})
			return nil
		}
		if len(p) >= size {
			c.dispatch(p[:size:size], nil, false)
			p = p[size:]
			continue
		}
		in.have().need = size
		in.mark(c)
	}
	return nil
}

// dispatch passes one frame to the handler. own is the frame's buffer, or nil if the frame lies in
// the read buffer.
func (c *Conn) dispatch(frame, own []byte, token bool) {
	l := c.loop
	r := l.newReply(c)
	c.traceArrival(r, len(frame))
	l.looked = 0
	r.Frame = frame
	r.frame = own
	r.token = token
	c.out.append(c, r)
	l.counters.frames++
	l.server.handler.Frame(c, r)
	r.Trace.Handled = l.now()
	l.workOn(r, r.Trace.Begun)
	if invariant.Enabled && own == nil { // Keep has made a copy
		poison(frame)
	}
	if !r.kept {
		// Another goroutine may already have the Reply, and must not see a frame that was not kept.
		r.Frame = nil
		if own != nil {
			r.frame = nil
			l.putBuffer(own)
		}
	}
	if token && (!r.kept || len(frame) <= firstFrame) {
		r.token = false
		l.server.budget.putToken()
		if r.kept {
			c.overBudget()
		}
	}
	if !r.state.CompareAndSwap(framing, open) {
		l.finished(r)
	}
}

// poison overwrites a frame or a buffer, so that tests notice a use after its end.
func poison(b []byte) {
	if len(b) == 0 {
		return
	}
	b[0] = 0xdb
	for n := 1; n < len(b); n *= 2 { // the race detector checks a copy faster than single bytes
		copy(b[n:], b[:n])
	}
}

func (c *Conn) dispatchGathered() {
	a := c.in.parts
	frame := a.frame
	need := a.need
	token := a.token
	a.frame = nil
	a.need = 0
	a.token = false
	if a.granted > 0 {
		granted := a.granted
		a.granted = 0
		c.loop.server.budget.give(int64(granted))
	}
	c.in.proven = max(c.in.proven, int32(min(need, maxProven)))
	c.dispatch(frame[:need:need], frame, token)
}

// grow makes room for more of the frame. It returns false when the connection has to wait for the
// budget or for the new buffer.
func (c *Conn) grow() bool {
	a, l := c.in.parts, c.loop
	have, first := cap(a.frame), firstFrame
	if c.limit != 0 {
		first = 1 << minShift // the client is not trusted yet, see LimitFrame
	}
	want := min(a.need, max(2*have, first, int(c.in.proven)))
	size := bufferSize(want)
	cost := size - have // the copy needs the old buffer for a moment, which is not charged
	switch {
	case a.granted >= cost:
		extra := a.granted - cost
		a.granted = 0
		if extra > 0 {
			l.server.budget.give(int64(extra))
		}
	case a.token:
		l.server.budget.add(int64(cost))
	case !l.server.budget.tryAdd(int64(cost), a.need > firstFrame):
		c.wait(int64(cost))
		return false
	}
	b := l.buffers.reuse(size)
	if have > growOnLoop || (b == nil && size > growOnLoop) {
		c.growOffLoop(b, size)
		return false
	}
	b = moved(a.frame, b, size)
	if have > 0 {
		l.buffers.put(a.frame)
	}
	a.frame = b
	return true
}

// moved copies a frame into the empty buffer b, or with nil into a new one of the given size.
func moved(frame, b []byte, size int) []byte {
	if b == nil {
		b = make([]byte, 0, size)
	}
	for len(frame) > copyAtOnce {
		b, frame = append(b, frame[:copyAtOnce]...), frame[copyAtOnce:]
		runtime.Gosched()
	}
	return append(b, frame...)
}

// growOffLoop moves the frame on a goroutine, and reading pauses meanwhile. The budget has been charged
// for the new buffer, so it also limits these goroutines.
func (c *Conn) growOffLoop(b []byte, size int) {
	a, l := c.in.parts, c.loop
	old := a.frame
	a.frame = nil
	a.growing = true
	c.pause()
	l.server.growing.Go(func() {
		b := moved(old, b, size)
		for room := b[len(b):cap(b)]; len(room) > 0; room = room[min(pageSize, len(room)):] {
			room[0] = 0 // the reads on the loop then meet no page fault
		}
		c.Post(func() {
			if old != nil {
				l.buffers.put(old)
			}
			if c.in.parts != a { // the connection has closed, or the rest of the frame will not come
				l.putBuffer(b)
				return
			}
			a.frame = b
			a.growing = false
			c.setReady()
		})
	})
}

// read reads more of the frame being gathered straight into its buffer, and no byte of the next
// frame. End of file and errors are left to the transport, to which the socket reports them again.
func (c *Conn) read(more bool) {
	a := c.in.parts
	if !more && a.need-len(a.frame) < readMin {
		return
	}
	c.loop.looked = 0
	for room := readAtOnce; room > 0; {
		if len(a.frame) == cap(a.frame) && !c.grow() {
			return
		}
		to := a.frame[len(a.frame):min(cap(a.frame), a.need)]
		n, err := unix.Read(c.fd, to)
		if err == unix.EINTR {
			continue
		}
		if n <= 0 {
			return
		}
		c.in.bytes += int64(n)
		c.loop.counters.bytesIn += int64(n)
		a.frame = a.frame[:len(a.frame)+n]
		if a.whole() {
			c.parse(nil)
			return
		}
		if n < len(to) {
			return // the socket is empty
		}
		room -= n
	}
}

// stash keeps bytes that cannot be handled now, and pauses reading.
func (c *Conn) stash(p []byte) {
	a, l := c.in.have(), c.loop
	if old := a.stash; old != nil {
		// This happens only when the transport feeds bytes after a pause.
		b := append(l.getBuffer(len(old)-a.stashAt+len(p)), old[a.stashAt:]...)
		a.stash, a.stashAt = append(b, p...), 0
		l.putBuffer(old)
	} else {
		a.stash = append(l.getBuffer(len(p)), p...)
		a.stashAt = 0
		a.stashedAt = l.began
	}
	if c.muted {
		a.stashedAt = 0
	}
	c.pause()
	c.overBudget()
}

// goOn handles the bytes that have arrived while the connection was blocked.
func (c *Conn) goOn() {
	if c.dead || c.closing || c.draining {
		return
	}
	var stash []byte
	if a := c.in.parts; a != nil {
		stash = a.stash[a.stashAt:]
	}
	c.loop.now() // the work before must not count for the next handler
	c.loop.workFor(c)
	rest := c.parse(stash)
	if c.dead || c.closing {
		return
	}
	if c.in.stashed() {
		a := c.in.parts
		if len(rest) > 0 {
			a.stashAt = len(a.stash) - len(rest)
			if c.out.full {
				c.setDirty() // flush calls setReady when there is room again
			}
			return
		}
		c.loop.putBuffer(a.stash)
		a.stash, a.stashAt = nil, 0
	}
	switch {
	case c.blocked():
	case c.half:
		c.lingered()
	default:
		c.resume()
	}
}

// have returns parts, and allocates it first if it is nil.
func (in *inbound) have() *parts {
	if in.parts == nil {
		in.parts = new(parts)
	}
	return in.parts
}

// whole reports whether the gathered frame is complete.
func (a *parts) whole() bool { return a != nil && a.need > 0 && len(a.frame) == a.need }

// needs returns the size of the frame being gathered, or 0.
func (in *inbound) needs() int {
	if in.parts == nil {
		return 0
	}
	return in.parts.need
}

func (in *inbound) growing() bool { return in.parts != nil && in.parts.growing }

func (in *inbound) stashed() bool { return in.parts != nil && in.parts.stash != nil }

// pending reports whether the bytes that have arrived may contain another frame.
func (in *inbound) pending() bool { return in.stashed() || in.parts.whole() }

// partial reports whether the client has begun a frame.
func (in *inbound) partial() bool {
	return in.parts != nil && (in.parts.need > 0 || in.parts.sizeLen > 0)
}

// mark begins a progress window for a client that has begun a frame.
func (in *inbound) mark(c *Conn) {
	if a := in.parts; a != nil {
		a.markBytes, a.markTick = in.bytes, c.loop.tick
	}
}

// memory returns the memory that the input of the connection takes.
func (in *inbound) memory() int64 {
	if in.parts == nil {
		return 0
	}
	return int64(cap(in.parts.frame) + cap(in.parts.stash))
}

// drop releases everything.
func (in *inbound) drop(c *Conn) {
	l, a := c.loop, in.parts
	*in = inbound{bytes: in.bytes}
	if a == nil {
		return
	}
	if a.frame != nil {
		l.putBuffer(a.frame)
	}
	if a.stash != nil {
		l.putBuffer(a.stash)
	}
	if a.granted > 0 {
		l.server.budget.give(int64(a.granted))
	}
	if a.token {
		l.server.budget.putToken()
	}
}
