package member

import (
	"io"
	"net"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/peer"
)

// tap is a proxy between followers and their leader. It counts the frames with records, and holds
// back the acknowledgements until free is closed.
type tap struct {
	t    testing.TB
	data chan struct{} // one for each Data, before it is passed on
	free chan struct{}
	mu   sync.Mutex
	// Frames of records and acknowledgements so far, frames of records since the last
	// acknowledgement, and the maximum of these.
	frames, acks, ahead, most int
}

// to returns an address that forwards to the leader.
func (x *tap) to(leader string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		x.t.Error(err)
		return leader
	}
	go func() {
		defer l.Close()
		follower, err := l.Accept()
		if err != nil {
			return
		}
		defer follower.Close()
		up, err := net.Dial("tcp", leader)
		if err != nil {
			return
		}
		defer up.Close()
		// Before the frames, the follower asks for a stream and the leader accepts.
		if _, err = io.CopyN(up, follower, 6); err == nil {
			_, err = io.CopyN(follower, up, int64(len(emptyFrame)))
		}
		if err != nil {
			return
		}
		go x.pass(follower, up, x.sent)
		x.pass(up, follower, x.acknowledged)
	}()
	return l.Addr().String()
}

// pass forwards frames and calls show before each.
func (x *tap) pass(to io.Writer, from io.Reader, show func(peer.Kind)) {
	for {
		frame := make([]byte, peer.HeaderSize)
		if _, err := io.ReadFull(from, frame); err != nil {
			return
		}
		h, err := peer.ParseHeader(frame)
		if err != nil {
			x.t.Error(err)
			return
		}
		frame = append(frame, make([]byte, h.Length)...)
		if _, err := io.ReadFull(from, frame[peer.HeaderSize:]); err != nil {
			return
		}
		show(h.Kind)
		if _, err := to.Write(frame); err != nil {
			return
		}
	}
}

func (x *tap) sent(kind peer.Kind) {
	if kind != peer.Data {
		return
	}
	x.mu.Lock()
	x.frames++
	x.ahead++
	x.most = max(x.most, x.ahead)
	x.mu.Unlock()
	select {
	case x.data <- struct{}{}:
	default:
	}
}

func (x *tap) acknowledged(kind peer.Kind) {
	if kind != peer.Ack {
		return
	}
	select {
	case <-x.free:
	default:
		x.mu.Lock()
		first := x.frames == 0 // it only says where the follower begins
		x.mu.Unlock()
		if !first {
			<-x.free
		}
	}
	x.mu.Lock()
	x.acks++
	x.ahead = 0
	x.mu.Unlock()
}

// A leader sends further records before the first acknowledgement has come. The test counts the
// frames of a real stream.
func TestDataGoesAheadOfAcknowledgements(t *testing.T) {
	x := &tap{t: t, data: make(chan struct{}, 1), free: make(chan struct{})}
	c := newReplicasVia(t, x.to, "fsync", 1, 2)
	const held, loaded = 20, 2000
	acked := make(chan error, held+loaded)
	batch := oneRecord(t, make([]byte, 1000))
	one := func() {
		if _, err := c.append(1, batch, func(err error) { acked <- err }); err != nil {
			t.Fatal(err)
		}
	}
	for range held {
		one()
		<-x.data // the next one could travel with it
	}
	x.mu.Lock()
	before := x.most
	x.frames = 0
	x.acks = 0
	x.ahead = 0
	x.most = 0
	x.mu.Unlock()
	if len(acked) > 0 || before != held {
		t.Errorf("%d Data frames before the first acknowledgement, want %d; %d records are acknowledged", before, held, len(acked))
	}
	close(x.free)
	for range held {
		if err := <-acked; err != nil {
			t.Fatal(err)
		}
	}
	for i := range loaded { // 64 on their way
		one()
		if i >= 64 {
			if err := <-acked; err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 64 {
		if err := <-acked; err != nil {
			t.Fatal(err)
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	t.Logf("%d Data frames before the first acknowledgement, which was held back; then %d records, 64 at a time: %d Data frames, %d acknowledgements, at most %d frames between two",
		before, loaded, x.frames, x.acks, x.most)
}
