package delegation

import (
	"sync"
	"time"

	"github.com/millrace/millrace/meta"
)

// Proposer is the metadata quorum of a node.
type Proposer interface {
	Propose(decide func(im *meta.Image, now int64) ([]meta.Record, error), done func(im *meta.Image, err error))
}

// Sweeper removes expired tokens from the metadata. Each node runs one, and only the proposals of
// the controller take effect.
type Sweeper struct {
	quorum Proposer
	wall   func() int64 // ms since 1970
	every  time.Duration

	mu    sync.Mutex
	timer *time.Timer // nil after Stop
}

// firstSweep is the longest time from the start to the first sweep. So a node that restarts more
// often than it sweeps removes tokens, too.
const firstSweep = time.Minute

// StartSweeper returns a running sweeper.
func StartSweeper(quorum Proposer, wall func() int64, every time.Duration) *Sweeper {
	s := &Sweeper{quorum: quorum, wall: wall, every: every}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer = time.AfterFunc(min(every, firstSweep), s.sweep)
	return s
}

// Stop ends the sweeps. s may be nil.
func (s *Sweeper) Stop() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}

// sweep proposes one removal. The next one follows at once if this one has found tokens, because a
// decision removes a limited number.
func (s *Sweeper) sweep() {
	found := false
	s.quorum.Propose(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		records := meta.RemoveExpiredTokens(im, s.wall())
		found = len(records) > 0
		return records, nil
	}, func(_ *meta.Image, err error) {
		pause := s.every
		if found && err == nil {
			pause = 0
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.timer != nil {
			s.timer.Reset(pause)
		}
	})
}
