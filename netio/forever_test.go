package netio

import (
	"math"
	"testing"
	"time"
)

func TestTheLargestLimitsAreNeverReached(t *testing.T) {
	s, _ := serve(t, funcs{frame: echo}, func(o *Options) { o.IdleTimeout, o.Budget = math.MaxInt64, math.MaxInt64 })
	c := dial(t, s)
	c.send([]byte("x"))
	c.expect([]byte("x"))
	if sweeps, century := s.ticks(s.options.IdleTimeout), int64(100*365*24*time.Hour/s.every); sweeps < century {
		t.Errorf("an idle connection is closed after %d sweeps", sweeps)
	}
	if s.budget.hard() < s.budget.limit {
		t.Errorf("connections are closed above %d bytes", s.budget.hard())
	}
}
