package engine

import (
	"io/fs"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/vfs"
)

// After a kill, the records between the marks durable and written are in the page cache. They are
// lost with it: when the operating system restarts, and when the volume is lost and mounted again.
// So the header of the table has the boot ID and a number for the mount. If one of them has
// changed, the start is that after a power failure.
//
// The mount may be unknown, and a file may be on another volume. A recovery then verifies the
// unsynced records. If some are missing, a log without other replicas loses its end. Any other log
// counts as damaged, because the cluster was told that this node has lost nothing.

// mountOf returns one number for the mounts of a log directory and of the partition directories
// that its entries link to. 0 means unknown.
func mountOf(fsys vfs.FS, path string, entries []fs.DirEntry) uint64 {
	sum := vfs.Mount(fsys, path)
	seen := map[uint64]bool{sum: true}
	for _, e := range entries {
		if sum == 0 || !vfs.IsLink(e) {
			continue
		}
		if _, _, ok := logstate.ParseDirName(e.Name()); !ok {
			continue
		}
		if other := vfs.Mount(fsys, join(path, e.Name())); !seen[other] {
			seen[other] = true
			sum += other * 0x9e37_79b9_7f4a_7c15
		}
	}
	return sum
}

// distrustWritten removes the boot tag from the slots after the page cache was lost. Otherwise a
// later start would trust the slots of the logs that this process does not recover.
func (d *Dir) distrustWritten() error {
	for _, key := range slices.Sorted(maps.Keys(d.mu.records)) {
		f := d.mu.records[key]
		if f.Boot == 0 || f.Boot != d.boot {
			continue
		}
		f.Boot = 0
		d.mu.records[key] = f
		if err := d.withReserve(func() error { return d.table.Write(f.Slot, &f.Record) }); err != nil {
			return err
		}
	}
	return nil
}

// recover opens a log after a crash; see recoverAbove.
func (rc *recovery) recover() (*opened, error) {
	return rc.recoverAbove(rc.files.dir.sameMount || rc.wasOpen)
}

// recoverAfterDamage is for a log without other replicas whose recovery has found damage. It
// succeeds if an older copy has replaced the partition directory, or if only unsynced records are
// missing. Otherwise it returns damage. The caller holds work.
func (rc *recovery) recoverAfterDamage(damage error) (*opened, error) {
	ended := max(rc.slot.recordCopy().Written, rc.redo.end())
	if older, err := rc.adoptOlderCopy(); err != nil {
		return nil, err
	} else if older {
		return rc.recoverOlderCopy(ended)
	}
	if r := rc.slot.recordCopy(); !rc.files.config.Load().Alone || rc.wasOpen || r.Written <= rc.offsets.syncedTo.Load() {
		return nil, damage
	}
	o, err := rc.recoverAbove(false)
	if isCorrupt(err) {
		return nil, damage
	}
	return o, err
}

// reportLostEnd logs that a recovered log ends below its written mark.
func (rc *recovery) reportLostEnd(written, end int64) {
	if end < written {
		rc.files.logError("the log has lost its unsynced end without a restart of the machine: its volume may have been mounted again",
			"ended", written, "ends", end)
	}
}
