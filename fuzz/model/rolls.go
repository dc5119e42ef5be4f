package model

import (
	"iter"
	"path"
	"strings"
)

// flushDuringRoll flushes a log with Log.Commit or, with bit 0 of the argument, with Log.Sync. An
// append, a roll and another append follow one of its syncs of a segment or of the journal. The
// other bits tell how many such syncs pass before.
//
// A roll ends with a flush of its own, which would wait for the running one. So the roll is a
// coroutine. It pauses at the write of its producer file, and continues after the first flush.
func (w *world) flushDuringRoll(p *partition, argument byte) error {
	flush := [2]func() (int64, error){p.log.Commit, p.log.Sync}[argument&1]
	if w.plan.failures > 0 || w.wasFull { // the roll might not reach its pause
		return p.flushBy(flush)
	}
	var rollErr error
	var pause func(struct{}) bool
	resume, _ := iter.Pull(func(yield func(struct{}) bool) {
		pause = yield
		rollErr = p.log.Roll()
	})
	passing := argument >> 1 % 4
	hasBegun := false
	hasPaused := false
	w.plan.watch = func(c change) {
		switch {
		case !hasBegun && c.op == "sync" && (c.isOfJournal() || path.Ext(c.name) == ".log"):
			if passing > 0 {
				passing--
				return
			}
			hasBegun = true
			// A roll writes a producer file only if the log has a producer.
			if w.tryAppend(p, w.build(p, idempotent, 0), 0, true) != nil {
				return
			}
			resume()
			w.reach("a roll during a flush")
			_ = w.tryAppend(p, w.build(p, 0, 0), 0, true) // the model drops a batch that has to wait
		case pause != nil && !hasPaused && strings.Contains(c.name, ".producers"):
			hasPaused = true
			pause(struct{}{})
		}
	}
	err := p.flushBy(flush)
	w.plan.watch = nil
	w.probeNewPromises()
	resume()
	if err != nil {
		return err
	}
	return rollErr
}
