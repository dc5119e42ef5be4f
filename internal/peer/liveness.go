package peer

import (
	"errors"
	"os"
	"sync/atomic"
	"time"
)

// Silence is how long an active stream may receive or send nothing before it counts as broken. An
// end without other frames sends a heartbeat every HeartbeatEvery.
const (
	Silence        = time.Second
	HeartbeatEvery = 100 * time.Millisecond
)

const (
	// These replace HeartbeatEvery and Silence while both ends of a stream are idle.
	idleHeartbeatEvery = 5 * time.Second
	idleSilence        = idleHeartbeatEvery + Silence
	// idleAfter is the time without frames after which an end becomes idle. It is longer than
	// Silence, so that the loss of the last frame is noticed first.
	idleAfter = 3 * Silence / 2

	// idleDetail is the Detail of the Heartbeat of an idle end.
	idleDetail = 1
)

// liveness decides when one end of a stream sends heartbeats, and how long it waits for the other
// end. The number of streams grows with the square of the number of nodes, so streams without
// records must be nearly silent.
//
// An end is idle from a heartbeat with idleDetail until its next frame of any other kind. While at
// least one end is active, both send something every HeartbeatEvery. So the first frame after a
// pause makes the other end respond, and its sender notices a dead peer within Silence.
type liveness struct {
	idle     atomic.Bool
	peerIdle atomic.Bool
	wokeAt   atomic.Int64 // time.Duration from created to the end of the last idle period
	created  time.Time

	// The following fields are guarded by Stream.sendMu.
	mayIdle func() bool // nil: this end is always active
	spoke   bool        // a frame was sent since the last tick
	spokeAt time.Time   // time of the last tick that found spoke set
	beatAt  time.Time   // time of the last heartbeat
}

// AllowIdle lets this end of the stream become idle whenever may returns true. It must be called
// before Talk.
func (s *Stream) AllowIdle(may func() bool) { s.liveness.mayIdle = may }

// noteSending is called before frames other than heartbeats are sent.
func (l *liveness) noteSending() {
	l.spoke = true
	if l.idle.Load() {
		l.wokeAt.Store(int64(time.Since(l.created)))
		l.idle.Store(false)
	}
}

// noteReceived is called for each header, before the body is read.
func (l *liveness) noteReceived(h *Header) {
	if idle := h.Kind == Heartbeat && h.Detail == idleDetail; idle != l.peerIdle.Load() {
		l.peerIdle.Store(idle)
	}
}

// tick is called every HeartbeatEvery. It returns a heartbeat, and whether that has to be sent.
func (l *liveness) tick() (heartbeat Header, due bool) {
	now := time.Now()
	switch {
	case l.spoke:
		l.spoke = false
		l.spokeAt = now
		return heartbeat, false
	case !l.idle.Load():
		l.idle.Store(now.Sub(l.spokeAt) >= idleAfter && l.mayIdle != nil && l.mayIdle())
	case l.peerIdle.Load() && now.Sub(l.beatAt) < idleHeartbeatEvery:
		return heartbeat, false
	}
	l.beatAt = now
	heartbeat.Kind = Heartbeat
	if l.idle.Load() {
		heartbeat.Detail = idleDetail
	}
	return heartbeat, true
}

// await repeats wait, which waits for bytes, until it ends without a timeout or the other end has been
// silent for too long. silent is the time for which the caller has already waited. No single wait is
// longer than Silence, because this end may become active meanwhile.
func (l *liveness) await(silent time.Duration, wait func(timeout time.Duration) error) error {
	timeout := max(Silence-silent, HeartbeatEvery)
	for {
		err := wait(timeout)
		if !errors.Is(err, os.ErrDeadlineExceeded) || !l.peerIdle.Load() {
			return err
		}
		silent += timeout
		timeout = min(idleSilence-silent, Silence)
		if !l.idle.Load() {
			activeFor := time.Since(l.created) - time.Duration(l.wokeAt.Load())
			timeout = min(timeout, Silence-activeFor)
		}
		if timeout <= 0 {
			return err
		}
	}
}
