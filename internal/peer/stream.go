package peer

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/vfs"
)

const (
	readBuffer = 256 << 10
	bodyStep   = 1 << 20  // memory for a body is allocated in such steps, as its bytes arrive
	bodyPiece  = 64 << 10 // size of one piece of a body that is copied or encrypted
)

// Stream is one connection between two brokers, with or without TLS. One goroutine reads, and one
// sends in Talk. Other goroutines may send in its place with Visit.
type Stream struct {
	socket  *socket
	session *session // nil without TLS
	r       *bufio.Reader
	body    []byte

	liveness liveness

	sendMu sync.Mutex // held while sending; guards the fields below
	out    []byte     // buffer for outgoing frames
	piece  []byte     // see scratch; nil before its first use
	unsent []byte     // the bytes of a visit that the socket has not taken, encrypted if there is TLS
	rest   []byte     // frames that a visit has taken but not encrypted
	over   bool       // Close was called
	tuner  tuner
}

// NewStream returns a stream that owns the connection. A connection with TLS must come from a
// Dialer or from netio.
func NewStream(conn net.Conn) (*Stream, error) {
	var below carrier
	secure, _ := conn.(*tls.Conn)
	if secure != nil {
		below, _ = secure.NetConn().(carrier)
	}
	if below != nil {
		conn = below.NetConn()
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil, fmt.Errorf("peer: %T is not a TCP connection", conn)
	}
	s := &Stream{liveness: liveness{created: time.Now()}}
	var err error
	if s.socket, err = takeSocket(tcp, &s.liveness); err != nil {
		return nil, err
	}
	s.tuner = newTuner(s.socket.raw)
	var source io.Reader = s.socket
	if secure != nil {
		s.session = newSession(secure, below, s.socket)
		source = s.session
	}
	s.r = bufio.NewReaderSize(source, readBuffer)
	return s, nil
}

// Close ends the stream, so Read and Write return. A later visit takes no frames, which belong to
// the next stream. Any goroutine may call it that does not hold sendMu.
func (s *Stream) Close() error {
	err := s.socket.close()
	s.sendMu.Lock()
	s.over = true
	s.sendMu.Unlock()
	return err
}

// Read returns the next frame. The body is valid until the next call.
func (s *Stream) Read() (h Header, body []byte, err error) {
	head, err := s.r.Peek(HeaderSize)
	if err != nil {
		return h, nil, err
	}
	if h, err = ParseHeader(head); err != nil {
		return h, nil, err
	}
	s.liveness.noteReceived(&h)
	if _, err = s.r.Discard(HeaderSize); err != nil {
		return h, nil, err
	}
	// do not keep the memory of one large batch
	if cap(s.body) > 4*bodyStep && h.Length <= bodyStep {
		s.body = nil
	}
	if h.Length <= readBuffer { // such a body needs no copy
		if body, err = s.r.Peek(h.Length); err != nil {
			return h, nil, err
		}
		_, err = s.r.Discard(h.Length)
		return h, slices.Clip(body), err
	}
	s.body = s.body[:0]
	for len(s.body) < h.Length {
		n := min(h.Length-len(s.body), bodyStep)
		s.body = slices.Grow(s.body, n)
		at := len(s.body)
		s.body = s.body[:at+n]
		if _, err = io.ReadFull(s.r, s.body[at:]); err != nil {
			return h, nil, err
		}
	}
	return h, s.body, nil
}

// More reports whether the next Read returns without waiting.
func (s *Stream) More() bool {
	if s.r.Buffered() < HeaderSize {
		return false
	}
	head, err := s.r.Peek(HeaderSize)
	if err != nil {
		return false
	}
	h, err := ParseHeader(head)
	return err != nil || s.r.Buffered() >= HeaderSize+h.Length
}

// Write sends frames. The body of the last one may be in a file, which goes by sendfile. The caller
// keeps the slice. It holds sendMu, or Talk has not begun.
func (s *Stream) Write(frames []byte, file vfs.Slice) error {
	if len(frames)+file.Length >= maxUnsent {
		s.tuner.paceLongPath()
	}
	if s.session != nil {
		return s.encrypt(frames, file)
	}
	flags := 0
	if file.Length > 0 {
		flags = unix.MSG_MORE
	}
	if err := s.socket.sendAll(frames, flags); err != nil || file.Length == 0 {
		return err
	}
	return s.socket.push(file.Length, func(fd, from int) (int, error) {
		return s.sendSome(fd, file.Part(from, file.Length-from))
	})
}

// sendSome sends the start of a slice with one system call, and does not wait for the socket.
func (s *Stream) sendSome(fd int, file vfs.Slice) (int, error) {
	if loan := file.Borrow(0); loan.Bytes != nil {
		defer loan.Return()
		flags := unix.MSG_NOSIGNAL
		if len(loan.Bytes) < file.Length {
			flags |= unix.MSG_MORE
		}
		return unix.SendmsgN(fd, loan.Bytes, nil, nil, flags)
	}
	source := file.Fd()
	if source < 0 { // the file is in memory, or the end of the slice is in buffers
		b := s.scratch()
		n, err := file.ReadAt(b, 0)
		if n == 0 {
			return 0, fmt.Errorf("read a slice to send: %w", err)
		}
		return unix.SendmsgN(fd, b[:n], nil, nil, unix.MSG_NOSIGNAL)
	}
	offset := file.Position
	n, err := unix.Sendfile(fd, source, &offset, file.Length)
	if n == 0 && err == nil {
		err = fmt.Errorf("sendfile at %d of %d bytes: %w", offset, file.Length, io.ErrUnexpectedEOF)
	}
	return n, err
}

// scratch returns the buffer for a part of a body.
func (s *Stream) scratch() []byte {
	if s.piece == nil {
		s.piece = make([]byte, bodyPiece)
	}
	return s.piece
}

// encrypt does the same as Write on a connection with TLS. The body goes through a buffer.
func (s *Stream) encrypt(frames []byte, file vfs.Slice) error {
	b := s.scratch()
	for at := 0; len(frames) > 0 || at < file.Length; {
		n := copy(b, frames)
		if frames = frames[n:]; len(frames) == 0 && at < file.Length && n < len(b) {
			m, err := file.ReadAt(b[n:min(len(b), n+file.Length-at)], at)
			if m == 0 {
				return fmt.Errorf("read a slice to send: %w", err)
			}
			n, at = n+m, at+m
		}
		sealed, err := s.session.seal(b[:n])
		if err != nil {
			return err
		}
		if err := s.socket.sendAll(sealed, 0); err != nil {
			return err
		}
	}
	return nil
}
