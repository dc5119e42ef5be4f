package engine

import "slices"

// NeedsTicks reports whether Tick has work before the time until, in ms, that must not be late. If
// it has none and no client uses the directory, the owner may wait that long with the next Tick.
func (d *Dir) NeedsTicks(until int64) bool {
	d.mu.Lock()
	needed := d.mu.kafkaChanged || slices.ContainsFunc(d.mu.trash, func(t trash) bool { return t.at < until || d.space.low.Load() })
	d.mu.Unlock()
	return d.Err() == nil && (needed || slices.ContainsFunc(d.openLogs(), (*Log).needsTicks))
}

// needsTicks reports whether an open log waits for a flush by time, for the writing of its buffers, or
// for its turn to be closed.
func (l *Log) needsTicks() bool {
	if v := l.view.Load(); v != nil && v.active().Waiting() {
		return true
	}
	c := l.files.config.Load()
	if c.FlushMs > 0 && c.FlushMs < l.files.dir.o.IdleAfter && !c.Durable && l.offsets.flushedTo.Load() < l.offsets.logEnd.Load() {
		return true // with a longer time the log is flushed when it is closed
	}
	return !l.files.used.Load() && l.files.dir.now.Load()-l.lastUsed.Load() >= l.files.dir.o.IdleAfter
}
