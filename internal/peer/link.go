package peer

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/security/sasl"
)

// Bounds of a link.
const (
	// largest message or response in bytes; a snapshot of the metadata may be large
	MaxMessage   = 256 << 20
	maxQueued    = 64 << 20 // bytes that wait for the connection, beside a single larger message
	maxAsked     = 4096     // outstanding responses
	dialTimeout  = 2 * time.Second
	writeTimeout = 10 * time.Second
	redialAfter  = 50 * time.Millisecond
	// refusedPause is the time until the next login after a refused one. Somebody has to change a
	// setting first.
	refusedPause = time.Second
	// lookupPause is the time until a name is looked up again after a failure. Kubernetes removes the
	// name of a pod while it is down, and each attempt asks for it in every search domain.
	lookupPause = 500 * time.Millisecond

	// After a network has dropped all packets for a minute, an old connection may try its next
	// packet only a minute later. So a connection is replaced when nothing was acknowledged for
	// ackTimeout.
	ackTimeout = 2 * time.Second
)

// Errors of a message without a response. After nodecall.ErrUnreachable the message was not sent.
var (
	// the message may have been handled
	ErrLost    = errors.New("peer: the connection was lost before the response came")
	errUnasked = errors.New("peer: a response to nothing that was asked")
	errQueue   = fmt.Errorf("%w: %d bytes wait for it already", nodecall.ErrUnreachable, maxQueued)
)

// LinkOptions configure a Link.
type LinkOptions struct {
	Address string // host:port
	Dialer  Dialer
	// Refused is called on the link's goroutine when the host refuses a connection and no reversed
	// one is there. The process has then probably ended. It may be nil.
	Refused func()
	// ResponseTimeout is the time after which a missing response breaks the connection. Otherwise a
	// frozen process, whose kernel still acknowledges, could hold a message forever. 0: there is no
	// limit.
	ResponseTimeout time.Duration
}

// Link sends messages to another node. Each is a frame: its size as 4 bytes, big-endian, and the
// message. Some messages get a response, in their order. A link keeps one connection and replaces
// it when it breaks. Messages to an unreachable node are not stored.
type Link struct {
	o    LinkOptions
	ctx  context.Context
	stop context.CancelFunc
	wake chan struct{}
	done chan struct{}

	mu struct {
		sync.Mutex
		conn   net.Conn  // nil without a connection
		lostAt time.Time // when the last lasting connection ended
		queue  []sending
		queued int // bytes
		asked  []func(response []byte, err error)
	}
}

type sending struct {
	message []byte
	done    func(response []byte, err error) // nil for a message without a response
}

// Open returns a link and starts to connect.
func Open(o LinkOptions) *Link {
	l := &Link{o: o, wake: make(chan struct{}, 1), done: make(chan struct{})}
	l.ctx, l.stop = context.WithCancel(context.Background())
	go l.run()
	return l
}

// Close ends the link.
func (l *Link) Close() {
	l.stop()
	l.Reset()
	<-l.done
}

// Reset closes the connection and fails all outstanding messages. A new connection follows.
func (l *Link) Reset() {
	l.mu.Lock()
	conn := l.mu.conn
	l.mu.Unlock()
	if conn != nil {
		_ = closeNow(conn) // ends the reader and the writer
	}
}

// Connected reports whether the link has a connection.
func (l *Link) Connected() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.conn != nil
}

// LostWithin reports whether the link lost its connection less than d ago and has no new one. A
// connection that ended right after it was made does not count, as with a proxy without its server.
func (l *Link) LostWithin(d time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.conn == nil && time.Since(l.mu.lostAt) < d
}

// Send sends a message without a response. The message may be lost. The link owns it from now on.
// Send never waits.
func (l *Link) Send(message []byte) { _ = l.enqueue(sending{message: message}) }

// Ask sends a message and calls done once, with the response or with an error. done runs on a
// goroutine of the link, or at once on that of the caller. The link owns the message, and done owns
// its argument. Ask never waits.
func (l *Link) Ask(message []byte, done func(response []byte, err error)) {
	if within := l.o.ResponseTimeout; within > 0 {
		late, then := time.AfterFunc(within, l.Reset), done
		done = func(b []byte, err error) {
			late.Stop()
			then(b, err)
		}
	}
	if err := l.enqueue(sending{message, done}); err != nil {
		done(nil, err)
	}
}

// Call is Ask for a request in the table of package nodecall. done gets the body of the response.
func (l *Link) Call(api nodecall.API, body []byte, done func(response []byte, err error)) {
	l.Ask(api.Frame(body), func(response []byte, err error) {
		if err == nil {
			response, err = api.Body(response)
		}
		done(response, err)
	})
}

func (l *Link) enqueue(s sending) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.mu.conn == nil:
		return nodecall.ErrUnreachable
	case l.mu.queued > 0 && l.mu.queued+len(s.message) > maxQueued, s.done != nil && len(l.mu.asked)+len(l.mu.queue) >= maxAsked:
		return errQueue
	}
	l.mu.queue = append(l.mu.queue, s)
	l.mu.queued += len(s.message)
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return nil
}

func (l *Link) run() {
	defer close(l.done)
	pause := time.NewTimer(0)
	defer pause.Stop()
	var refused *sasl.LoginError
	var lookup *net.DNSError
	for backoff := redialAfter; ; backoff = min(2*backoff, redialAfter) {
		select {
		case <-l.ctx.Done():
			return
		case <-pause.C:
		}
		pause.Reset(untilNext(backoff))
		conn, err := l.o.Dialer.Dial(l.ctx, l.o.Address, dialTimeout, giveUpEarly)
		switch {
		case err == nil:
			l.serve(conn)
			pause.Reset(0) // reconnect at once
			// A process that is ending may still accept that connection, and the failover waits for a refusal.
			backoff = time.Millisecond
		case errors.Is(err, syscall.ECONNREFUSED) && l.o.Refused != nil:
			l.o.Refused()
		case errors.As(err, &refused), errors.As(err, new(noLogin)):
			pause.Reset(refusedPause)
		case errors.As(err, &lookup), errors.Is(err, ErrWrongNode):
			pause.Reset(lookupPause)
		}
	}
}

func giveUpEarly(_, _ string, c syscall.RawConn) (err error) {
	if e := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(ackTimeout.Milliseconds()))
	}); e != nil {
		return e
	}
	return err
}

// serve sends and receives messages until the connection breaks.
func (l *Link) serve(conn net.Conn) {
	l.mu.Lock()
	l.mu.conn = conn
	l.mu.Unlock()
	began, gone := time.Now(), make(chan struct{})
	go func() {
		_ = l.read(conn) // a new connection follows after any error
		close(gone)
	}()
	l.write(conn, gone)
	_ = closeNow(conn) // ends read, if the writer has failed
	<-gone
	l.mu.Lock()
	list := l.mu.asked
	for _, s := range l.mu.queue {
		if s.done != nil {
			list = append(list, s.done)
		}
	}
	l.mu.conn = nil
	l.mu.queue = nil
	l.mu.queued = 0
	l.mu.asked = nil
	if now := time.Now(); now.Sub(began) > redialAfter {
		l.mu.lostAt = now
	}
	l.mu.Unlock()
	for _, done := range list {
		done(nil, ErrLost)
	}
}

func (l *Link) write(conn net.Conn, gone <-chan struct{}) {
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-gone:
			return
		case <-l.wake:
		}
		var frames net.Buffers
		for _, s := range l.take() {
			frames = append(frames, binary.BigEndian.AppendUint32(nil, uint32(len(s.message))), s.message)
		}
		if len(frames) == 0 {
			continue
		}
		if err := conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return
		}
		if _, encrypted := conn.(*tls.Conn); encrypted {
			frames = joined(frames) // each buffer would be a record of its own
		}
		if _, err := frames.WriteTo(conn); err != nil {
			return
		}
	}
}

// joined returns the same bytes in fewer buffers. Large ones stay as they are.
func joined(frames net.Buffers) (list net.Buffers) {
	const large = 64 << 10
	var small []byte
	for _, b := range frames {
		if len(b) < large {
			small = append(small, b...)
			continue
		}
		list = append(list, small, b)
		small = nil
	}
	return append(list, small)
}

// take empties the queue. The link waits for the responses from now on.
func (l *Link) take() []sending {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue := l.mu.queue
	l.mu.queue, l.mu.queued = nil, 0
	for _, s := range queue {
		if s.done != nil {
			l.mu.asked = append(l.mu.asked, s.done)
		}
	}
	return queue
}

func (l *Link) read(conn net.Conn) error {
	r := bufio.NewReader(conn)
	var head [4]byte
	for {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return err
		}
		size := binary.BigEndian.Uint32(head[:])
		if size > MaxMessage {
			return fmt.Errorf("peer: a response of %d bytes, at most %d are possible", size, MaxMessage)
		}
		var body buffer
		if _, err := io.CopyN(&body, r, int64(size)); err != nil {
			return err
		}
		done := l.due()
		if done == nil {
			return errUnasked
		}
		done(body, nil)
	}
}

// due returns the func that gets the next response.
func (l *Link) due() func(response []byte, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.asked) == 0 {
		return nil
	}
	done := l.mu.asked[0]
	l.mu.asked = l.mu.asked[1:]
	return done
}

// buffer grows as bytes arrive. The announced size does not allocate memory.
type buffer []byte

func (b *buffer) Write(p []byte) (int, error) {
	*b = append(*b, p...)
	return len(p), nil
}
