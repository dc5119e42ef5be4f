package model

import (
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

// The fates of a submitted write, in bits 1 to 3 of the argument. With any other value it is complete.
const (
	writeRefused = 2 * (iota + 1)
	writeLost
	writeWithoutLastBlock
)

// Further bits of the argument.
const (
	writeOverlaps  = 16 // until the next submit, the disk takes a second write beside a running one
	writeOvertakes = 32 // the end of the write comes before the other jobs
)

// submit starts a commit in each directory, and does not wait for it. Bit 0 of the argument adds the
// other logs. The end of a write is a job, so the next operations run while it is on its way.
func (w *world) submit(current *partition, argument byte) {
	for _, d := range w.dirs {
		var own []*partition
		for _, p := range w.partitions {
			if (p == current || argument&1 != 0) && p.log != nil && p.log.Dir() == d && p.config.Durable {
				own = append(own, p)
			}
		}
		if len(own) > 0 {
			iosched.ForceOverlap(d.Disk(), argument&writeOverlaps != 0)
			w.submitTo(d, own, argument)
		}
	}
}

func (w *world) submitTo(d *engine.Dir, list []*partition, argument byte) {
	var logs []*engine.Log
	var before []partition
	for _, p := range list {
		logs = append(logs, p.log)
		before = append(before, *p)
	}
	committed := make([]bool, len(logs))
	var err error
	d.StartCommit(w.newQueue(argument), logs, committed, &err, func() {
		if d.Err() == nil { // otherwise the next operation meets the error
			w.must(err)
		}
		for i, p := range list {
			if committed[i] && p.revision == before[i].revision && !p.isChanging {
				p.promise(before[i].end)
			}
		}
	})
}

// newQueue returns a queue for one write.
func (w *world) newQueue(argument byte) *vfs.ManualQueue {
	fate := argument & 14
	q := &vfs.ManualQueue{Refuse: func() bool { return fate == writeRefused }}
	isDue := false
	q.Later = func(job func()) {
		at := len(w.jobs)
		if argument&writeOvertakes != 0 {
			at = 0
		}
		if w.runningWrites() > 1 {
			w.reach("two writes are in flight")
		}
		w.jobs = slices.Insert(w.jobs, at, func() {
			isDue = true
			job()
		})
	}
	q.Limit = func(blocks int) int {
		if !isDue {
			w.reach("an operation waits for a submitted write")
		}
		switch {
		case fate == writeLost:
			return 0
		case fate != writeWithoutLastBlock:
			return blocks
		case blocks > 1:
			w.reach("a submitted write stores a part of its blocks")
		}
		return blocks - 1
	}
	w.queues = append(w.queues, q)
	return q
}

func (w *world) runningWrites() (count int) {
	for _, q := range w.queues {
		if q.Running() {
			count++
		}
	}
	return count
}

// tearWrites lets the running writes reach the disk that a crash leaves: in full, in part or not at all.
func (w *world) tearWrites(left *vfs.Mem) {
	for _, q := range w.queues {
		if q.Running() {
			w.reach("a crash during a submitted write")
			w.must(q.Tear(left, w.random))
		}
	}
}
