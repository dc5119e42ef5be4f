package peer

import (
	"time"

	"github.com/millrace/millrace/internal/vfs"
)

// Next appends the next frames to send. The body of the last one may be in file, which the caller
// releases. If it returns nothing, a signal follows when there is something again. Without wait it
// skips frames that need the disk or are large, and reports them with more.
type Next func(dst []byte, wait bool) (frames []byte, file vfs.Slice, more bool)

// Talk sends the frames of next in order until the stream or stop ends it. wake signals that next
// has frames again. Talk sends a Heartbeat when there is nothing else, and calls tick every
// HeartbeatEvery unless it is nil.
func (s *Stream) Talk(next Next, wake, stop <-chan struct{}, tick func()) error {
	timer := time.NewTimer(untilNext(HeartbeatEvery))
	defer timer.Stop()
	for {
		if err := s.sendAll(next); err != nil {
			return err
		}
		select {
		case <-stop:
			return nil
		case <-wake:
		case <-timer.C:
			timer.Reset(untilNext(HeartbeatEvery))
			if tick != nil {
				tick()
			}
			if err := s.sendHeartbeat(); err != nil {
				return err
			}
		}
	}
}

// untilNext returns the time until the clock reaches the next multiple of period. The timers of all
// connections then expire together, and wake the process once instead of once for each.
func untilNext(period time.Duration) time.Duration {
	now := time.Now()
	return period - now.Sub(now.Truncate(period))
}

// sendHeartbeat sends a heartbeat if one is due. None is due after a visit, which may have sent only a
// part of a frame.
func (s *Stream) sendHeartbeat() error {
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	heartbeat, due := s.liveness.tick()
	if !due {
		return nil
	}
	return s.Write(heartbeat.Append(nil), vfs.Slice{})
}

func (s *Stream) sendAll(next Next) error {
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	if unsent := s.unsent; len(unsent) > 0 {
		s.unsent = nil
		s.liveness.noteSending()
		if err := s.socket.sendAll(unsent, 0); err != nil {
			return err
		}
	}
	for {
		frames := s.rest
		file := vfs.Slice{}
		s.rest = nil
		if len(frames) == 0 {
			frames, file, _ = next(s.out[:0], true)
			s.keep(frames)
		}
		if len(frames) == 0 {
			return nil
		}
		s.liveness.noteSending()
		err := s.Write(frames, file)
		file.Release()
		if err != nil {
			return err
		}
	}
}

// maxVisitSeal is the most bytes that one visit encrypts. The visitor may be an event loop, so a
// backlog or a large Piece is left to Talk. One result of Next for a follower that is in sync stays
// below it.
const maxVisitSeal = 192 << 10

// Visit sends small frames in the place of Talk, on the goroutine that has just produced them,
// which saves a switch of threads. It does not wait. If it returns false, the caller wakes Talk.
func (s *Stream) Visit(next Next) bool {
	if !s.sendMu.TryLock() {
		return false // Talk may already have called next
	}
	defer s.sendMu.Unlock()
	if s.over || len(s.unsent) > 0 || len(s.rest) > 0 {
		return false
	}
	for taken := 0; ; {
		frames, _, more := next(s.out[:0], false)
		s.keep(frames)
		if len(frames) > 0 {
			s.liveness.noteSending()
			taken += len(frames)
			if s.session != nil && taken > maxVisitSeal {
				s.rest = frames
				return false
			}
			if !s.try(frames) {
				return false
			}
		}
		if more {
			return false
		}
		if len(frames) == 0 {
			return true
		}
	}
}

// try sends frames without waiting. If it returns false, Talk sends the rest, or gets the same
// error.
func (s *Stream) try(frames []byte) bool {
	bytes := frames
	if s.session != nil {
		var err error
		if bytes, err = s.session.seal(frames); err != nil {
			s.rest = frames
			return false
		}
	}
	n, _ := s.socket.try(bytes, 0) // n is 0 after an error
	if n < len(bytes) {
		s.unsent = bytes[n:]
		return false
	}
	return true
}

// keep stores the buffer for the next frames, unless it is large.
func (s *Stream) keep(frames []byte) {
	s.out = frames
	if cap(frames) > 1<<20 {
		s.out = nil
	}
}
