package journal

import (
	"slices"

	"github.com/millrace/millrace/internal/storage/threshold"
)

// startCheckpoint requests a job that syncs the logs of the full files. The caller holds mu.
func (j *Journal[L, E]) startCheckpoint() {
	// No file is used again before the files of a crash are gone, because it may have void entries
	// for them.
	if j.checkpointing || len(j.full) == 0 || len(j.old.files) > 0 {
		return
	}
	j.checkpointing = true
	j.bytesBefore = j.bytes.Load()
	j.o.Background(j.checkpoint)
}

// checkpoint syncs the logs of the full files, and makes the files free. Each log is synced once for
// all of these files.
func (j *Journal[L, E]) checkpoint() {
	j.mu.Lock()
	full := slices.Clone(j.full)
	j.mu.Unlock()
	var logs []L
	known := map[L]bool{}
	for _, f := range full {
		for _, l := range f.logs {
			if !known[l] {
				known[l] = true
				logs = append(logs, l)
			}
		}
	}
	j.mu.Lock()
	j.busyLogs = len(logs)
	j.mu.Unlock()
	j.checkpointStep(full, logs)
}

// checkpointStep syncs some logs, and requests the next step. The last step makes the files free.
func (j *Journal[L, E]) checkpointStep(full []*file[L], logs []L) {
	count := min(len(logs), threshold.Count(Step))
	err := j.o.SyncLogs(logs[:count])
	if err == nil {
		j.synced.Add(uint64(count))
	}
	if err == nil && count < len(logs) {
		j.o.Background(func() { j.checkpointStep(full, logs[count:]) })
		return
	}
	if err == nil {
		err = j.o.SyncMarks()
	}
	j.reuse(full, err)
}

// reuse makes files free whose logs are synced. err is the error of the syncs.
func (j *Journal[L, E]) reuse(full []*file[L], err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.checkpointing = false
	j.bytesDuring = j.bytes.Load() - j.bytesBefore
	j.stuck = err != nil
	j.resume()
	if err != nil || j.o.Closed() {
		return // if a small file could not be written, Tick tries again
	}
	for _, f := range full {
		clear(f.logs)
		f.logs = f.logs[:0]
		f.entries = 0
		f.end = 0
		f.first = 0
	}
	j.full = slices.Delete(j.full, 0, len(full))
	j.free = append(j.free, full...)
	j.noteSettled()
}

// noteSettled finds the oldest write that a recovery may need. The caller holds mu.
func (j *Journal[L, E]) noteSettled() {
	switch {
	case j.old.left > 0:
	case len(j.full) > 0:
		j.settled.Store(j.full[0].first)
	case j.current != nil && j.current.first != 0:
		j.settled.Store(j.current.first)
	default:
		j.settled.Store(j.sequence)
	}
}
