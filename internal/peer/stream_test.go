package peer

import (
	"bytes"
	"net"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

// connections returns both ends of a TCP connection.
func connections(t *testing.T) (one, other net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if one, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if other, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = one.Close(), other.Close() })
	return one, other
}

func newStream(t *testing.T, conn net.Conn) *Stream {
	t.Helper()
	s, err := NewStream(conn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func streams(t *testing.T) (a, b *Stream) {
	one, other := connections(t)
	return newStream(t, one), newStream(t, other)
}

// withAndWithoutTLS runs a test with both kinds of streams.
func withAndWithoutTLS(t *testing.T, test func(t *testing.T, a, b *Stream)) {
	for name, open := range map[string]func(*testing.T) (a, b *Stream){"plaintext": streams, "TLS": secureStreams} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := open(t)
			test(t, a, b)
		})
	}
}

// Frames come whole and in order whoever sends them, also when a visit meets a full socket in the
// middle of one.
func TestVisitsAndTalkShareAStream(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, a, b *Stream) {
		const frames, size = 3000, 10_000
		var mu sync.Mutex
		made, given := 0, 0 // frames that there are, and that next has given out
		next := func(dst []byte, _ bool) ([]byte, vfs.Slice, bool) {
			mu.Lock()
			defer mu.Unlock()
			for ; given < made && len(dst) < 64<<10; given++ {
				h := Header{Kind: Data, Handle: uint32(given + 1), Length: size, Detail: 1}
				dst = append(h.Append(dst), bytes.Repeat([]byte{byte(given)}, size)...)
			}
			return dst, vfs.Slice{}, false
		}
		wake, stop := make(chan struct{}, 1), make(chan struct{})
		talked := make(chan error, 1)
		full, visited := make(chan struct{}), make(chan struct{})
		left := 0 // visits that left the rest to Talk
		go func() {
			for range frames {
				mu.Lock()
				made++
				mu.Unlock()
				if !a.Visit(next) {
					if left++; left == 1 {
						close(full)
					}
					select {
					case wake <- struct{}{}:
					default:
					}
				}
			}
			close(visited)
		}()
		<-full // more than the sockets hold
		// An earlier Talk could hold the turn from the first visit on, and then send all frames itself.
		go func() { talked <- a.Talk(next, wake, stop, nil) }()
		for want := 0; want < frames; {
			h, body, err := b.Read()
			if err != nil {
				t.Fatal(err)
			}
			if h.Kind == Heartbeat {
				continue
			}
			if h.Handle != uint32(want+1) || !bytes.Equal(body, bytes.Repeat([]byte{byte(want)}, size)) {
				t.Fatalf("frame %d came where %d was due, or not as it was sent", h.Handle-1, want)
			}
			want++
		}
		<-visited
		close(stop) // what is left when it is closed does not leave
		if err := <-talked; err != nil {
			t.Fatal(err)
		}
		if left == 0 || left == frames {
			t.Errorf("%d of %d visits left the rest to Talk: one of the two ways was not tried", left, frames)
		}
	})
}

// A visit that was asked for before the stream ended, and comes after.
func TestLateVisit(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, a, _ *Stream) {
		var left int // frames
		next := func(dst []byte, _ bool) ([]byte, vfs.Slice, bool) {
			h := Header{Kind: Heartbeat}
			for ; left > 0; left-- {
				dst = h.Append(dst)
			}
			return dst, vfs.Slice{}, false
		}
		left = 100
		if !a.Visit(next) {
			t.Error("an idle connection has not taken all frames")
		}
		if err := a.socket.close(); err != nil {
			t.Fatal(err)
		}
		left = 1
		if a.Visit(next) { // less than the last time, of which nothing leaves
			t.Error("a closed connection has taken a frame")
		}
		_ = a.Close()
		if a.unsent, left = nil, 1; a.Visit(next) || left == 0 {
			t.Error("a visit took frames that are the next stream's")
		}
	})
}

func TestABatchCrossesAStreamWithoutAnAllocation(t *testing.T) {
	a, b := streams(t)
	h := Header{Kind: Data, Length: 16 << 10, Detail: 1}
	frame := append(h.Append(nil), make([]byte, h.Length)...)
	n := testing.AllocsPerRun(200, func() {
		if err := a.Write(frame, vfs.Slice{}); err != nil {
			t.Fatal(err)
		}
		if _, body, err := b.Read(); err != nil || len(body) != h.Length {
			t.Fatalf("%d bytes, %v", len(body), err)
		}
	})
	if n != 0 {
		t.Errorf("%v allocations", n)
	}
}
