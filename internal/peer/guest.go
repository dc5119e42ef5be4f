package peer

import (
	"errors"
	"time"

	"github.com/millrace/millrace/internal/solo"
)

// Guest lets a solo thread read the small frames of a stream, in the place of the goroutine that calls
// Read. That goroutine calls the methods. A nil Guest never leaves the stream to the thread.
type Guest struct {
	s       *Stream
	guest   *solo.Guest
	largest int
	receive func(h *Header, body []byte) error

	header Header
	heard  time.Time // time of the last bytes
	err    error
}

// Host calls read with a Guest, which gives frames of up to largest bytes to receive. receive must not
// block. The Guest is nil without a thread.
func (s *Stream) Host(t *solo.Thread, largest int, receive func(h *Header, body []byte) error, read func(*Guest) error) (err error) {
	if t == nil {
		return read(nil)
	}
	g := &Guest{s: s, largest: min(largest, readBuffer-HeaderSize), receive: receive}
	closed := s.socket.raw.Control(func(fd uintptr) { // the descriptor stays open meanwhile
		g.guest = t.NewGuest(int(fd), g.serve)
		defer g.guest.Close()
		err = read(g)
	})
	return errors.Join(closed, err)
}

// Stay returns when the caller has to read the next frame by itself, or with the error of receive or of
// the socket.
func (g *Guest) Stay() error {
	if g == nil || g.s.r.Buffered() > 0 || g.s.sessionHasMore() {
		return nil
	}
	g.heard = time.Now()
	if g.guest.Stay() {
		g.s.socket.waited = time.Since(g.heard)
	}
	return g.err
}

// serve reads the socket once, and passes the complete frames on.
func (g *Guest) serve() (stay bool) {
	s := g.s
	s.socket.noWait = true
	_, err := s.r.Peek(s.r.Buffered() + 1)
	s.socket.noWait = false
	if errors.Is(err, errNothing) {
		return true
	}
	g.heard = time.Now()
	for err == nil && s.r.Buffered() >= HeaderSize {
		head, _ := s.r.Peek(HeaderSize) // the bytes are buffered
		if g.header, err = ParseHeader(head); err != nil {
			break
		}
		s.liveness.noteReceived(&g.header)
		if g.header.Length > g.largest {
			return false
		}
		size := HeaderSize + g.header.Length
		if s.r.Buffered() < size {
			break
		}
		frame, _ := s.r.Peek(size)
		_, _ = s.r.Discard(size)
		err = g.receive(&g.header, frame[HeaderSize:size:size])
	}
	g.err = err
	return err == nil && !s.sessionHasMore()
}

// sessionHasMore reports whether crypto/tls may hold a record or an error. The socket would not
// become readable for those, so the thread would not notice them.
func (s *Stream) sessionHasMore() bool { return s.session != nil && !s.session.drained }
