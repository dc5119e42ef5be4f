package replica

import (
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
)

// Each replica applies retention by itself, so the log of a follower may start above that of its
// leader. The leader must not send a consumer there for an earlier offset (Partition.Preferred):
// the follower would send it back, again and again. A follower therefore reports its start after it
// has subscribed, and when noteLogStart finds that the start has moved.

// reportStartLocked sends the start of this log to the leader. f is nil unless this broker follows.
func (f *following) reportStartLocked() {
	if f != nil && f.state == streaming && f.p.table.image.Load().Level() >= meta.FollowerStartLevel {
		h := peer.Header{Kind: peer.Start, Handle: f.handle, LeaderEpoch: f.leaderEpoch, LogStart: f.p.LogStart()}
		f.receiver.sendFrame(h.Append(nil))
	}
}

// reportStartsAfterUpgrade sends the starts that have waited for their level. old may be nil.
func (t *Table) reportStartsAfterUpgrade(old, new *meta.Image) {
	if old == nil || old.Level() >= meta.FollowerStartLevel || new.Level() < meta.FollowerStartLevel {
		return
	}
	for p := range t.Each {
		p.noteLogStart(0) // the leader assumes that start
	}
}

// noteFollowerStart records the start that a follower reports for its newest subscription.
func (s *Sender) noteFollowerStart(h *peer.Header) {
	s.mu.Lock()
	sub := s.mu.handles[h.Handle]
	s.mu.Unlock()
	if sub == nil {
		return
	}
	p := sub.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.leading == nil {
		return
	}
	if f := p.mu.leading.follower(s.o.Follower); f != nil && f.sub == sub {
		f.logStart = h.LogStart
	}
}
