//go:build linux

package bench

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// link is a connection to one broker. Responses arrive in the order of the requests. The thread of
// its loop owns it.
type link struct {
	fd     int
	addr   string
	loop   *loop
	number int // index in the loop's links

	// lent is the only queued frame. It still belongs to the caller of send until flush or
	// copyLent.
	lent    []byte
	out     []byte // other queued bytes
	written int    // number of bytes of out that were written
	blocked bool   // the socket is full, and the loop waits until it is writable

	in     []byte // in[taken:filled] holds received bytes that next has not returned
	taken  int
	filled int

	broken error // why the link failed; it cannot be used again
}

// immediateSize is the size from which a frame is written at once. Smaller frames are gathered.
const immediateSize = 16 << 10

// maxFrame is the size of the largest response that is accepted.
const maxFrame = 256 << 20

// dial connects to a broker. The socket is a duplicate outside the Go runtime's poller, because a
// loop waits for it.
func dial(ctx context.Context, connect connector, addr string, buffer int) (*link, error) {
	conn, err := connect.to(ctx, addr)
	if err != nil {
		return nil, err
	}
	if secure, ok := conn.(*tls.Conn); ok {
		fd, err := bridge(secure)
		if err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return &link{fd: fd, addr: addr, in: make([]byte, buffer)}, nil
	}
	defer conn.Close()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return nil, err
	}
	fd := -1
	controlErr := raw.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) })
	if err = errors.Join(controlErr, err); err != nil {
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	return &link{fd: fd, addr: addr, in: make([]byte, buffer)}, nil
}

// bridge returns a socket whose bytes goes to and from a TLS connection. Two goroutines copy them,
// until either side closes. So the loops need no knowledge of TLS. The copies cost the generator
// some CPU time.
func bridge(secure *tls.Conn) (fd int, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, err
	}
	file := os.NewFile(uintptr(pair[1]), "bridge")
	inner, err := net.FileConn(file)
	if err = errors.Join(err, file.Close()); err != nil { // FileConn has made a duplicate
		return -1, errors.Join(err, unix.Close(pair[0]))
	}
	copyUntilEnd := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // the loop sees the end of the connection
		_, _ = to.Close(), from.Close()
	}
	go copyUntilEnd(secure, inner)
	go copyUntilEnd(inner, secure)
	return pair[0], nil
}

func (k *link) close() error {
	if k.fd < 0 {
		return nil
	}
	fd := k.fd
	k.fd = -1
	return unix.Close(fd)
}

// fail closes the link and stores the first error.
func (k *link) fail(err error) {
	if k.broken != nil {
		return
	}
	k.broken = fmt.Errorf("%s: %w", k.addr, err)
	if k.fd >= 0 {
		k.loop.remove(k)
	}
	_ = k.close()
}

// send queues a frame. Large frames are written at once as far as the socket allows. Small frames
// wait for flush and are written together. The caller must not modify the frame until flush or
// copyLent, which avoids a copy when a frame is written alone.
func (k *link) send(frame []byte) {
	if k.broken != nil {
		return
	}
	k.copyLent()
	if len(k.out) > 0 {
		k.out = append(k.out, frame...)
	} else {
		k.lent = frame
	}
	if len(k.lent) >= immediateSize || k.queued() >= 4*immediateSize {
		k.flush()
	}
}

// copyLent copies the queued frame so that its owner may reuse it.
func (k *link) copyLent() {
	k.out = append(k.out, k.lent...)
	k.lent = nil
}

// flush writes the queued bytes as far as the socket allows.
func (k *link) flush() {
	if k.broken != nil {
		return
	}
	if k.lent != nil && !k.blocked {
		k.lent = k.lent[k.write(k.lent):]
	}
	k.copyLent()
	if k.written < len(k.out) {
		k.written += k.write(k.out[k.written:])
	}
	if k.written == len(k.out) {
		k.out, k.written = k.out[:0], 0
	}
}

func (k *link) write(p []byte) int {
	done := 0
	for done < len(p) && !k.blocked {
		n, err := unix.Write(k.fd, p[done:])
		switch {
		case err == unix.EINTR:
		case err == unix.EAGAIN:
			k.blocked = true
			k.loop.watchWrites(k, true)
		case err != nil:
			k.fail(fmt.Errorf("write: %w", err))
			return done
		default:
			done += n
		}
	}
	return done
}

// writable is called when the socket accepts more bytes.
func (k *link) writable() {
	if !k.blocked {
		return
	}
	k.blocked = false
	k.flush()
	if !k.blocked && k.broken == nil {
		k.loop.watchWrites(k, false)
	}
}

// queued returns the number of bytes that are not written yet.
func (k *link) queued() int { return len(k.lent) + len(k.out) - k.written }

// read receives the available bytes with one system call, as far as the buffer has room.
func (k *link) read() {
	if k.broken != nil {
		return
	}
	if k.taken == k.filled {
		k.taken, k.filled = 0, 0
	}
	// the next response does not fit behind the earlier ones
	if size, ok := k.pending(); ok && k.taken+size > len(k.in) {
		if size > len(k.in) {
			bigger := make([]byte, size+size/4)
			k.filled = copy(bigger, k.in[k.taken:k.filled])
			k.in = bigger
		} else {
			k.filled = copy(k.in, k.in[k.taken:k.filled])
		}
		k.taken = 0
	} else if len(k.in)-k.filled < 4 {
		k.filled = copy(k.in, k.in[k.taken:k.filled])
		k.taken = 0
	}
	n, err := unix.Read(k.fd, k.in[k.filled:])
	switch {
	case err == unix.EINTR || err == unix.EAGAIN:
	case err != nil:
		k.fail(fmt.Errorf("read: %w", err))
	case n == 0:
		k.fail(errors.New("the broker closed the connection"))
	default:
		k.filled += n
	}
}

// pending returns the size of the next response with its size field, once that field has arrived.
func (k *link) pending() (int, bool) {
	if k.filled-k.taken < 4 {
		return 0, false
	}
	size := int(int32(binary.BigEndian.Uint32(k.in[k.taken:])))
	if size < 4 || size > maxFrame {
		k.fail(fmt.Errorf("invalid response size of %d bytes", size))
		return 0, false
	}
	return 4 + size, true
}

// next returns the next complete response without its size field. It is valid until the next read.
func (k *link) next() ([]byte, bool) {
	size, ok := k.pending()
	if !ok || k.filled-k.taken < size {
		return nil, false
	}
	frame := k.in[k.taken+4 : k.taken+size : k.taken+size]
	k.taken += size
	return frame, true
}

// waitsForNetwork reports whether the socket holds unsent bytes although the receive window of the
// broker has room for them. Congestion control then delays them.
func (k *link) waitsForNetwork() bool {
	info, err := unix.GetsockoptTCPInfo(k.fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.Notsent_bytes > 0 && uint64(info.Snd_wnd) > uint64(info.Unacked+1)*uint64(info.Snd_mss)
}
