package journal

import "github.com/millrace/millrace/internal/storage/threshold"

// Usage describes the use of a journal. Its methods decide when it grows and when it is checkpointed.
//
// A checkpoint costs a few requests for each log, however little the log has got. So the journal grows
// with the number of busy logs, until checkpoints are rare and write-back is large. It grows only while
// the load fills it, because its files must be zeroed, and a start after a crash reads them.
type Usage struct {
	Size    int64 // bytes of all files
	Used    int64 // bytes that only a checkpoint can free
	Logs    int   // logs with entries in the used part, estimated
	Entries int   // entries in the used part
	// DuringCheckpoint is the number of bytes that were written during the last checkpoint. 0: unknown.
	DuringCheckpoint int64
}

// Sizes in bytes.
const (
	journalPerLog = 5 << 20
	leastJournal  = 64 << 20
	mostJournal   = 512 << 20
	leastFile     = 1 << 20
	mostFile      = 32 << 20
)

// perCheckpoint is the size of a journal in units of DuringCheckpoint at which checkpoints run for about
// a twentieth of the time. It enlarges the journal of few logs on a slow disk.
const perCheckpoint = 32

// mostEntries bounds the memory of a recovery, which lists all entries.
const mostEntries = 256 << 10

// The journal is checkpointed at an age between these two in ms, also if it has room. The kernel writes
// dirty pages after 30 s by default, all at once.
const (
	LeastAge  = 10_000
	mostAge   = 25_000
	agePerLog = 15
)

// MayGrow reports whether the journal is below the size for its logs.
func (u Usage) MayGrow() bool {
	return u.Size < min(max(int64(u.Logs)*journalPerLog, u.DuringCheckpoint*perCheckpoint, leastJournal), mostJournal)
}

// IsHalfFull reports whether the journal should grow, if it may.
func (u Usage) IsHalfFull() bool { return 2*u.Used >= u.Size }

// NextFile returns the size of the next file.
func (u Usage) NextFile() int64 { return min(max(u.Size/2/leastFile*leastFile, leastFile), mostFile) }

// CheckpointIsDue reports whether a checkpoint should begin. That is as late as the free space allows,
// which has to take the commits meanwhile, also if the checkpoint takes twice as long as the one
// before it. grows tells whether another file is being made.
func (u Usage) CheckpointIsDue(grows bool) bool {
	reserve := u.Size / 2
	if grows || (u.DuringCheckpoint > 0 && u.DuringCheckpoint < u.Size/8) {
		reserve = u.Size / 3
	}
	return u.Size-u.Used <= reserve || u.Entries >= threshold.Count(mostEntries)
}

// CheckpointMayRest reports whether a checkpoint has the time to spread its syncs.
func (u Usage) CheckpointMayRest() bool { return u.Size-u.Used > u.Size/8 }

// HasAmpleRoom reports whether a checkpoint has the time to sync its logs one by one. It can still change
// to full speed before it must stop resting.
func (u Usage) HasAmpleRoom() bool {
	return u.Size-u.Used > u.Size/4 && u.Entries < threshold.Count(mostEntries)
}

// MaxAge returns the age in ms of the oldest write at which a checkpoint begins in any case.
func (u Usage) MaxAge() int64 { return min(max(int64(u.Logs)*agePerLog, LeastAge), mostAge) }
