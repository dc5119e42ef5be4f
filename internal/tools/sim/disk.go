package sim

import (
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// fill makes a broker's disk full.
func (n *node) fill() {
	if !n.up || n.full {
		return
	}
	n.full, n.tolerant = true, true
	n.disk.SetCapacity(1)
	n.w.sum.Full++
	n.w.tell("the disk of broker %d is full", n.id)
}

func (n *node) empty() {
	n.disk.SetCapacity(0)
	if n.full {
		n.full = false
		n.w.tell("the disk of broker %d has room again", n.id)
	}
}

// breakDisk makes one of the next accesses to a broker's disk fail. Data that was not on the disk
// is then lost, even if a later sync reports success.
func (n *node) breakDisk() {
	if !n.up || n.w.healing || n.arming {
		return
	}
	op := []string{"sync", "sync", "sync", "syncdir", "write", "read"}[n.w.r.IntN(6)]
	n.arming, n.tolerant = true, true
	n.failsRead = op == "read"
	n.w.tell("the disk of broker %d fails at its next %s", n.id, op)
	n.disk.SetHook(func(did, name string) error {
		if strings.Contains(name, "millrace-cache-") { // a failure of the cache leaves the logs online
			return nil
		}
		// The checkpoints are for Kafka. A broker goes on if it cannot read them.
		if did != op || (op == "read" && strings.HasSuffix(name, "-checkpoint")) || n.broken || (!n.w.policy.fsync() && !n.w.spare(n)) {
			return nil
		}
		n.broken = true
		// It is set at once, because the check of all logs after this event must not break a second
		// disk.
		n.lossy = !n.w.policy.fsync()
		return syscall.EIO
	})
}

// breakDown finishes the event in which the disk has failed.
func (n *node) breakDown() {
	if !n.broken || n.given {
		return
	}
	n.disk.SetHook(nil)
	// A failed read drops no data, so a broker may read again instead of taking its disk offline.
	if n.failsRead && n.dir.Err() == nil {
		n.broken, n.arming = false, false
		n.lossy = false
		n.w.tell("a read of broker %d has failed", n.id)
		return
	}
	n.given = true
	n.disk.GiveUp()
	n.w.sum.Errors++
	n.w.tell("the disk of broker %d has failed: %v", n.id, n.dir.Err())
	// a replica that the broker gets later may have been on the disk before
	n.flushed = math.MaxInt64
	if p := n.partition(); p != nil {
		n.flushed = p.Log().FlushedTo()
	}
}

// mend ends the failures of a disk. A broker whose disk has failed must be restarted.
func (n *node) mend() {
	n.breakDown() // the disk may have failed in this event
	n.disk.SetHook(nil)
	n.arming = false
	if n.given {
		n.w.crash(n)
	}
}

// copyDisk copies a broker's disk in the state after a power cut.
func (n *node) copyDisk() {
	if n.up && !n.given {
		n.copy, n.copied = n.disk.CrashClone(n.w.r, 0), n.epoch
	}
}

// crash ends a life. After a kill the page cache is intact, and after a power cut only a part of
// it. A power cut of a topic without syncs removes only records that others have.
func (n *node) crash() {
	spare := n.w.policy.fsync() || n.lossy || n.w.spare(n)
	keep := 100
	if spare {
		keep = []int{0, 30, 100}[n.w.r.IntN(3)]
	}
	cut := keep < 100
	// The failure of the disk is recorded first, because a topic without syncs relies on it.
	if n.given && !n.w.policy.fsync() {
		n.finish()
	}
	// The machine keeps running, but the page cache was evicted after the next background job.
	if spare && n.given && !cut && n.w.r.IntN(2) == 0 {
		keep = 0
		n.finish()
	}
	n.w.tell("broker %d crashes, %d%% of what was not synced stays", n.id, keep)
	if keep < 100 && !n.w.policy.fsync() {
		n.lossy = true
		n.w.sum.Disks++
	}
	if p := n.partition(); p != nil && p.Log().WrittenTo() < p.Log().LogEnd() {
		n.w.sum.BuffersLost++
	}
	if n.isOnlyInJournal() {
		n.w.sum.OnlyInJournal++
	}
	n.countOverload()
	n.w.check.remember(n)
	left := n.disk.CrashClone(n.w.r, keep)
	n.tearWrites(left)
	n.off(left)
	if cut {
		n.boots++
	}
}

// isOnlyInJournal reports whether a segment file lacks durable batches, which wait in the buffers.
func (n *node) isOnlyInJournal() bool {
	p := n.partition()
	if p == nil || n.arming || n.broken { // a read would meet the failure of the disk
		return false
	}
	list, err := engine.Look(n.disk, path.Join(n.dir.Path(), fmt.Sprint(p.Log().Topic(), "-", p.Log().Partition())), "")
	if err != nil || len(list) == 0 || len(list[0].Bases) == 0 {
		return false
	}
	next, _, err := segment.Extent(n.disk, list[0].Path, slices.Max(list[0].Bases))
	return err == nil && next < p.Log().FlushedTo()
}

// finish runs the remaining background jobs of a broker.
func (n *node) finish() {
	n.stalled = 0
	for ; len(n.jobs) > 0; n.jobs = n.jobs[1:] {
		n.jobs[0]()
	}
}

// lose removes the disk and ends the process.
func (n *node) lose() {
	n.w.tell("broker %d loses its disk", n.id)
	n.w.check.forget(n)
	n.lossy = true
	n.off(vfs.NewMem())
	n.epoch = -1
	n.boots++
}

// restore replaces the disk by the copy.
func (n *node) restore() {
	n.w.tell("broker %d gets an older copy of its disk, of its life in epoch %d", n.id, n.copied)
	n.w.check.forget(n)
	n.lossy = true
	n.off(n.copy)
	n.epoch, n.copy = n.copied, nil
	n.boots++
}

// off ends the process. The next one starts on the given disk.
func (n *node) off(disk *vfs.Mem) {
	n.up = false
	if n.coordinators != nil {
		n.coordinators.stop()
	}
	if n.tier != nil {
		n.tier.threads.abandon()
	}
	n.jobs, n.disk = nil, disk
	n.writes = vfs.ManualQueue{}
	n.broken = false
	n.arming = false
	n.given = false
}
