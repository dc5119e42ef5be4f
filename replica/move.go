package replica

import (
	"errors"

	"github.com/millrace/millrace/engine"
)

// ReplaceLog makes the partition use the copy of its log in another directory. Roles, watermarks
// and waiting requests stay. handOver returns the new log. It runs while the partition can neither
// append nor be reconfigured, and must not block.
func (p *Partition) ReplaceLog(handOver func() *engine.Log) {
	var wake woken
	p.table.mu.Lock()
	p.mu.Lock()
	log := handOver()
	p.log.Store(log)
	p.tellWatchersLocked()
	p.committer.Store(p.table.o.Flush.committerOf(log.Dir()))
	flush, done := p.reevaluateLocked(&wake) // the move has made all records durable
	p.mu.Unlock()
	p.table.mu.Unlock()
	p.flushUnlocked(flush)
	done.finish()
	wake.fire()
}

// onCurrentLog calls change, which works on the log without a lock of the partition. It repeats the
// call if a move to another directory has closed the log meanwhile.
func (p *Partition) onCurrentLog(change func() error) error {
	defer p.noteLogStart(p.LogStart())
	for {
		log := p.Log()
		if err := change(); !errors.Is(err, engine.ErrClosed) || p.Log() == log {
			return err
		}
	}
}

// removeCurrentLog removes the log, and its successor if a move has replaced it meanwhile.
func (p *Partition) removeCurrentLog() error {
	for {
		log := p.Log()
		err := log.Remove()
		if p.Log() == log {
			return err
		}
	}
}
