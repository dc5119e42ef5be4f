package replica

import (
	"fmt"
	"sync"

	"github.com/millrace/millrace/internal/peer"
)

// ReceiverStream is the follower's end of an additional stream, which SenderStream describes. Its records
// are checked and appended in parallel with those of the other streams. Their acknowledgements travel on
// the first stream, and the leader handles the end of this one, so it needs no Close.
type ReceiverStream struct {
	receiver *Receiver
	wake     func()
	parts    peer.Assembler // belongs to Receive

	mu struct {
		sync.Mutex
		out []byte
	}
}

// NewStream begins an additional stream, for which the leader has asked with a Widen frame. The arguments
// are those of Connected. The owner begins by calling Next.
func (r *Receiver) NewStream(id *peer.Identity, wake func()) *ReceiverStream {
	st := &ReceiverStream{receiver: r, wake: wake}
	st.mu.out = peer.AppendAdditionalHello(nil, id)
	return st
}

// Next appends the frames to send next to dst. If there are none, wake is called when there are.
func (st *ReceiverStream) Next(dst []byte) []byte {
	st.mu.Lock()
	defer st.mu.Unlock()
	dst = append(dst, st.mu.out...)
	st.mu.out = st.mu.out[:0]
	return dst
}

// Receive handles one frame of the leader. It does not keep body. An error ends the stream.
func (st *ReceiverStream) Receive(h *peer.Header, body []byte, now int64) error {
	switch h.Kind {
	case peer.Heartbeat, peer.Data, peer.Gap, peer.GivenUp:
		return st.receiver.Receive(h, body, now)
	case peer.Ping:
		st.respond(peer.EchoOf(*h))
		return nil
	case peer.Part:
		st.respond(peer.ReceiptAt(now))
		return st.receiver.receivePart(&st.parts, h, body, now)
	}
	return fmt.Errorf("%w: %s on an additional stream", peer.ErrFrame, h.Kind)
}

func (st *ReceiverStream) respond(h peer.Header) {
	st.mu.Lock()
	wasEmpty := len(st.mu.out) == 0
	st.mu.out = h.Append(st.mu.out)
	st.mu.Unlock()
	if wasEmpty {
		st.wake()
	}
}
