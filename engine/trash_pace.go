package engine

import (
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

// trashLate is the time in ms after which a deletion that is due makes no more pauses.
const trashLate = 60_000

// trashPace determines the steps and pauses of one job that deletes.
//
// At a moderate load the job frees vfs.EraseStep and then pauses, so a flush waits for one small
// step at most. That is too slow beside a fast stream, even without pauses: each step waits behind
// all writes in the queue of the disk. So the job owes 5/4 of the bytes that are appended while it
// runs. A step frees all that is owed, and the job pauses only if it owes less than a small step.
type trashPace struct {
	dir      *Dir
	dueAt    int64 // due time in ms of the trash that is being deleted
	appended int64 // Dir.appended at the last update of owed
	owed     int64 // bytes
	unpaused int64 // bytes that were freed since the last pause
}

// Step returns the bytes that the job owes now.
func (p *trashPace) Step() int64 {
	appended := p.dir.appended.Load()
	p.owed += (appended - p.appended) * 5 / 4
	p.appended = appended
	return p.owed
}

// Freed counts a step or a removed file, and pauses if a pause is due. It returns false if a stop
// leaves the rest to the next start.
func (p *trashPace) Freed(bytes int64) bool {
	d := p.dir
	p.owed = max(0, p.owed-bytes)
	if p.unpaused += bytes; p.unpaused >= vfs.EraseStep {
		p.unpaused = 0
		urgent := d.space.low.Load() || d.now.Load()-p.dueAt >= trashLate || p.Step() >= vfs.EraseStep
		if !urgent && !d.closed.Load() && !d.stop.begun.Load() {
			d.o.Pause()
			d.disk.Yield(iosched.Maintenance)
		}
	}
	return d.mayContinue(bytes)
}
