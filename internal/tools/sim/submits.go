package sim

import "github.com/millrace/millrace/internal/vfs"

// submits reports whether the brokers of a seed submit writes to the journal. It is not drawn at
// random, so that the other seeds keep their events.
func submits(seed uint64) bool { return seed%13 >= 6 && seed%13 < 12 }

// overlaps reports whether these brokers have two writes in flight.
func overlaps(seed uint64) bool { return submits(seed) && seed%2 == 0 }

// newInline returns FlusherOptions.Inline for a new life, or nil. The end of each write is a
// background job. Some commits find no thread or no queue, and some writes are refused or cut short.
func (n *node) newInline(later func(job func())) func(func(vfs.Queue)) bool {
	w := n.w
	n.writes = vfs.ManualQueue{
		Later:  later,
		Refuse: func() bool { return w.r.IntN(12) == 0 },
		Limit: func(blocks int) int {
			w.sum.Submitted++
			if w.r.IntN(12) > 0 {
				return blocks
			}
			w.sum.Unfinished++
			w.tell("a write of broker %d is cut short", n.id)
			return w.r.IntN(blocks)
		},
	}
	if !w.policy.submits {
		return nil
	}
	return func(f func(vfs.Queue)) bool {
		switch w.r.IntN(12) {
		case 0:
			return false
		case 1:
			later(func() { f(nil) })
		default:
			later(func() { f(&n.writes) })
		}
		return true
	}
}

// hitWrite sometimes causes a fault while a write is running. Other faults seldom meet that short time.
func (w *world) hitWrite(n *node) {
	if w.healing || !n.writes.Running() {
		return
	}
	switch w.r.IntN(80) {
	case 0, 1:
		n.breakDown() // the disk may have failed in this event
		w.crash(n)
	case 2:
		n.breakDisk()
	}
}

// tearWrites lets the running writes reach the disk that a crash leaves: in full, in part or not at all.
func (n *node) tearWrites(left *vfs.Mem) {
	if !n.writes.Running() {
		return
	}
	n.w.sum.CrashesInWrite++
	n.w.tell("a write of broker %d is running", n.id)
	if err := n.writes.Tear(left, n.w.r); err != nil {
		n.w.fail("the write of broker %d cannot be torn: %v", n.id, err)
	}
}
