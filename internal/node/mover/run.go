package mover

import (
	"errors"
	"math"
	"time"

	"github.com/millrace/millrace/engine"
)

// pause is the longest sleep of the goroutine while it has work. A changed rate takes effect after
// this time, and a failed report is repeated.
const pause = 100 * time.Millisecond

// run copies the replicas and tells the controller where they are.
func (m *Mover) run() {
	defer close(m.done)
	m.changing.Lock()
	m.resume()
	m.changing.Unlock()
	var pace throttle
	var looked time.Time
	for {
		now, sleep := time.Now(), pause
		late := now.Sub(looked) >= pause
		if late {
			looked = now
			m.cancelUnwanted()
		}
		if m.takeChanged() || late {
			m.reconcile()
			m.discardStranded()
		}
		x, idle := m.next()
		if x != nil {
			var most int64
			if most, sleep = pace.allow(m.o.Rate(), now); sleep == 0 {
				pace.debt += float64(m.step(x, most))
			}
		}
		var due <-chan time.Time
		if !idle {
			due = time.After(sleep)
		}
		select {
		case <-m.stop:
			return
		case <-m.wake:
		case <-due:
		}
	}
}

// cancelUnwanted ends the moves of deleted replicas, and those to cordoned directories.
func (m *Mover) cancelUnwanted() {
	for _, x := range m.pending() {
		if x.partition.Removed() {
			m.changing.Lock()
			m.cancel(x)
			m.changing.Unlock()
		} else if m.o.Cordoned(x.Target().Path()) {
			m.changing.Lock()
			m.cancelIfCordoned(x)
			m.changing.Unlock()
		}
	}
}

// next returns the oldest move that can continue. idle means that only a signal brings more work.
func (m *Mover) next() (x *move, idle bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.mu.queue) > 0 && m.mu.moves[m.mu.queue[0].name] != m.mu.queue[0] {
		m.mu.queue[0], m.mu.queue = nil, m.mu.queue[1:]
	}
	for _, x := range m.mu.queue {
		if m.mu.moves[x.name] == x && !m.departingLocked(x.name) {
			m.mu.current = x.partition
			return x, false
		}
	}
	m.mu.current = nil
	return nil, len(m.mu.queue)+len(m.mu.departures)+len(m.mu.placed) == 0
}

// step copies a part of a replica, and ends the move when the copy is complete or has failed. It
// returns the number of copied bytes.
func (m *Mover) step(x *move, most int64) int64 {
	copied, caughtUp, err := x.Copy(most)
	if err == nil && !caughtUp {
		return copied
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	p := x.partition
	if m.moveOf(p) != x || m.cancelIfCordoned(x) {
		return copied // the move was cancelled
	}
	if err == nil {
		gone, more, switchErr := x.Switch(p.ReplaceLog)
		if copied, err = copied+more, switchErr; err == nil {
			m.addDeparture(gone)
			m.forget(x)
			m.o.Log.Info("a partition has moved to another log directory", "topic", p.Topic.Name,
				"partition", p.Index, "from", gone.Dir().Path(), "to", x.Target().Path())
			return copied
		}
	}
	if errors.Is(err, engine.ErrWait) {
		return copied
	}
	if !errors.Is(err, engine.ErrClosed) { // otherwise the replica was deleted
		m.o.Log.Error("the move of a partition has failed; it stays in its log directory", "topic", p.Topic.Name,
			"partition", p.Index, "to", x.Target().Path(), "err", err)
	}
	if p.Log().Dir().Err() != nil {
		// The copy may be all that is left of a failed disk. The next start decides about it.
		m.forget(x)
		x.Close()
		return copied
	}
	m.cancel(x)
	return copied
}

// throttle spreads the copied bytes over time. It keeps bytes and not a time, so that a changed
// rate also applies to the bytes that are not paid yet.
type throttle struct {
	debt float64 // bytes that were copied ahead of the rate
	at   time.Time
}

// allow returns how many bytes the next step may copy, or how long to sleep before the next call.
func (t *throttle) allow(rate int64, now time.Time) (most int64, sleep time.Duration) {
	// A late call earns at most one more pause, so that no burst follows an idle time.
	earned := float64(rate) * pause.Seconds()
	if !t.at.IsZero() {
		t.debt = max(t.debt-float64(rate)*now.Sub(t.at).Seconds(), -earned)
	}
	t.at = now
	switch {
	case rate <= 0 || t.debt >= earned:
		return 0, pause
	case t.debt > 0:
		return 0, time.Duration(math.Ceil(t.debt / float64(rate) * float64(time.Second)))
	}
	return max(1, int64(earned)), 0
}
