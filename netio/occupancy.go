package netio

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/recorder"
)

// occupancy divides the time of a loop's passes among the requests, so that a slow request can name the
// one that has delayed it. Receiving a request, its handler, the funcs of Post and Later, and sending its
// response are all work for that request. A span of work ends when the loop turns to another connection
// or API, or when its pass ends. The holder of loop.passMu owns the fields.
type occupancy struct {
	spans recorder.Occupancy

	// These fields describe the present span.
	conn    *Conn // nil: the work is for no connection
	owner   recorder.Owner
	isNamed bool // owner is valid; otherwise the connection has only received bytes so far
	began   int64

	// load rises with each span that is kept, and falls with the time between them. It had this value,
	// in ns, at the time loadAt.
	load, loadAt int64
	loadedBy     uint64 // ID of the connection of the last span that was kept; 0: none
	// socketWait is the time in ns that the bytes of the present call of feed have waited for the loop.
	socketWait int64

	incomplete recorder.Trace // scratch memory for Options.Identify
}

const (
	// leastSocketWait is the time up to which a wait in the socket is ignored, because the kernel's
	// clock for it may advance in steps of that length.
	leastSocketWait = int64(10 * time.Millisecond)
	// maxLoad limits how long after a period of work the loop still asks for waits in sockets.
	maxLoad = 5 * leastSocketWait
)

// beginSpan begins work for c, which may be nil.
func (o *occupancy) beginSpan(c *Conn, at int64) {
	o.conn = c
	o.isNamed = false
	o.began = at
}

// endSpan ends the present span.
func (l *loop) endSpan(at int64) {
	if at-l.occupancy.began >= recorder.LeastSpan {
		l.keepSpan(at)
	}
}

func (l *loop) keepSpan(end int64) {
	o := &l.occupancy
	span := recorder.Span{Begin: o.began, End: end}
	switch identify := l.server.options.Identify; {
	case o.isNamed:
		span.Owner = o.owner
	case o.conn != nil && o.conn.in.needs() > 0 && identify != nil:
		o.incomplete = recorder.Trace{}
		identify(o.conn, o.conn.in.parts.frame, &o.incomplete)
		span.Owner = recorder.OwnerOf(&o.incomplete)
	}
	o.spans.Add(span)
	o.load = min(o.loadLeft(span.Begin)+span.End-span.Begin, maxLoad)
	o.loadAt = end
	o.loadedBy = 0
	if o.conn != nil {
		o.loadedBy = o.conn.id
	}
}

func (o *occupancy) loadLeft(now int64) int64 { return max(o.load-(now-o.loadAt), 0) }

// workFor says that the loop now turns to a connection, or with nil to other work. It reads the clock
// only if the connection changes, and if work was done since the last reading.
func (l *loop) workFor(c *Conn) {
	if c != l.occupancy.conn {
		now := l.now()
		l.endSpan(now)
		l.occupancy.beginSpan(c, now)
	}
}

// workOn says that the work for the present connection belongs to a request from the given time on. If
// the span has no request yet, all of it belongs to this one.
func (l *loop) workOn(r *Reply, from int64) {
	o, owner := &l.occupancy, recorder.OwnerOf(&r.Trace)
	if o.isNamed && o.owner != owner {
		l.endSpan(from)
		o.began = from
	}
	o.owner = owner
	o.isNamed = true
}

// workOnFunc says that a func of Post or Later runs next. The loop cannot see its request, so it takes the
// oldest one of the connection if that is still in work, and otherwise the newest.
func (l *loop) workOnFunc(c *Conn) {
	l.workFor(c)
	switch {
	case c == nil || c.out.head == nil:
	case !c.out.head.done:
		l.workOn(c.out.head, l.lastLook)
	default:
		l.workOn(c.out.tail, l.lastLook)
	}
}

// workOnResponses says that the connection sends its finished responses next, if it has any.
func (c *Conn) workOnResponses() {
	if r := c.out.head; r != nil && r.done {
		c.loop.workFor(c)
		c.loop.workOn(r, c.loop.lastLook)
	}
}

// workOnBytes says that the connection handles bytes that were just read, and sets socketWait. The read
// belongs to that work, so the span begins at the last reading of the clock.
func (c *Conn) workOnBytes() {
	l, o := c.loop, &c.loop.occupancy
	if c != o.conn {
		l.endSpan(l.lastLook)
		o.beginSpan(c, l.lastLook)
	}
	if o.loadedBy != c.id && o.loadLeft(l.began) > leastSocketWait {
		o.socketWait = c.waitInSocket()
	}
}

// waitInSocket returns for how many ns the loop has worked for others between the arrival of the
// connection's newest bytes and the start of the pass. Older bytes may have waited longer. It costs a
// system call, so only a loop that others have occupied for a while asks.
func (c *Conn) waitInSocket() int64 {
	var info unix.TCPInfo
	size := uint32(unsafe.Sizeof(info))
	_, _, errno := unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(c.fd), unix.IPPROTO_TCP, unix.TCP_INFO,
		uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	age := int64(info.Last_data_recv) * int64(time.Millisecond)
	if errno != 0 || age <= leastSocketWait {
		return 0
	}
	l := c.loop
	arrived := recorder.Now() - age
	if a := c.in.parts; a != nil {
		arrived = max(arrived, a.resumedAt) // Until then the connection has waited for its own reasons.
	}
	return l.occupancy.spans.ByOthers(c.id, arrived, l.began)
}
