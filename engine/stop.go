package engine

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/wire"
)

// Deletions, recoveries and checks of transaction indexes take a time that grows with the data. A
// stop does not wait for them. After BeginStop they share a small allowance, so that a directory
// with little such work is still closed without any. The next start does the rest.
const (
	stopAllowance = 64 << 20 // bytes that are still freed or read
	// stopFileCost is the part of the allowance that a file, a directory or a log takes beside its
	// bytes.
	stopFileCost = 128 << 10
	stopSyncCost = 1 << 20 // part of the allowance that the syncs of one removed log take
)

// errStopping ends long work that a stop has left to the next start. A client that has waited for
// that work looks for the leader again.
var errStopping = fmt.Errorf("%w: the broker is stopping (%w)", ErrClosed, wire.NotLeaderOrFollower)

// stopState is the state of a directory between BeginStop and Close.
type stopState struct {
	begun atomic.Bool
	spent atomic.Int64 // part of stopAllowance

	mu sync.Mutex // held during the syncs of finishRemovals
	// removed has the slots of logs whose partition directories were renamed for their deletion,
	// but not durably.
	removed []int32
}

// BeginStop makes long jobs end soon. The owner calls it before it waits for the jobs and calls
// Close. Appends, flushes and reads of open logs continue to work. Any goroutine may call it.
func (d *Dir) BeginStop() { d.stop.begun.Store(true) }

// mayContinue counts the bytes of one step of a long job. It reports whether the job may go on.
func (d *Dir) mayContinue(bytes int64) bool {
	return !d.stop.begun.Load() || d.stop.spent.Add(bytes) <= stopAllowance
}

// interrupt counts the bytes of one step of a recovery. It returns errStopping if the
// recovery is left to the next start. The files are then as after a crash at that step.
func (rc *recovery) interrupt(bytes int64) error {
	if rc.files.dir.mayContinue(bytes) {
		return nil
	}
	unknown := rc.mu.currentPhase() == phaseUnknown
	switch {
	case !unknown, rc.redo != nil: // a clean stop empties the journal
	case !rc.slot.isTrusted(rc.files.dir.how): // only this start has Kafka's checkpoints for the log
	case rc.files.dir.tailLost && rc.slot.recordCopy().Boot == rc.files.dir.boot: // the next start would trust the page cache
	default:
		return errStopping
	}
	return nil
}

// postponeRemoval reports whether finishRemovals completes the removal of a log whose partition
// directory was just renamed. So a stop needs two syncs for all partitions of a deleted topic, and
// not two for each. The caller holds slot.mu.
func (ts *tableSlot) postponeRemoval(pf *partitionFiles) bool {
	d := pf.dir
	if ts.index < 0 || d.mayContinue(stopSyncCost) || d.forgetCleaned(pf.dirName) != nil {
		return false
	}
	d.stop.mu.Lock()
	defer d.stop.mu.Unlock()
	d.stop.removed = append(d.stop.removed, ts.index)
	ts.clear(pf)
	return true
}

// finishRemovals frees the slots of postponed removals, in the order of Log.moveAside. It is called
// before a log gets a partition directory, because the old marks must not apply to a new topic with
// the same name. The next start finds the directories.
func (d *Dir) finishRemovals() error {
	d.stop.mu.Lock()
	defer d.stop.mu.Unlock()
	if len(d.stop.removed) == 0 {
		return nil
	}
	err := d.fs.SyncDir(d.o.Path)
	for ; err == nil && len(d.stop.removed) > 0; d.stop.removed = d.stop.removed[1:] {
		err = d.table.Release(d.stop.removed[0])
	}
	if err == nil {
		err = d.table.Sync()
	}
	if err != nil {
		return d.failUnlessFull(err)
	}
	return nil
}
