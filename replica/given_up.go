package replica

import (
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
)

// A backup asks only the leader whether an operator has given up records (engine.GivenUp). So that time
// must reach each replica before the gap does. It precedes the records of a subscription as a frame, and
// is in the header of each piece of a repair.

// appendGivenUpLocked appends a GivenUp frame if the time has risen. The caller has already read the
// records that will follow, so the time covers their gaps.
func (s *Sender) appendGivenUpLocked(dst []byte, sub *subscription) []byte {
	timeMs := engine.GivenUp(sub.p.Log())
	if timeMs <= sub.sentGivenUp || s.table.image.Load().Level() < meta.GivenUpLevel {
		return dst
	}
	sub.sentGivenUp = timeMs
	h := peer.Header{Kind: peer.GivenUp, Handle: sub.handle, LeaderEpoch: sub.leaderEpoch, BaseOffset: timeMs}
	return h.Append(dst)
}

// inheritGivenUp stores a new time, and then subscribes again for the records that have followed it.
func (f *following) inheritGivenUp(h *peer.Header) {
	if h.BaseOffset > engine.GivenUp(f.p.Log()) {
		f.changeLog(h, func(h *peer.Header) error { return engine.InheritGivenUp(f.p.Log(), h.BaseOffset) }, streaming)
	}
}
