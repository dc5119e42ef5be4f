package model

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
)

// repairOffline stops the subject and runs millrace log repair, which may give up only damaged
// batches. With bit 5 of the argument, or without another replica, the twin becomes a copy of the
// result. Otherwise the subject takes the records back from the twin.
func (w *twins) repairOffline(argument byte) {
	n, p := w.subject, &w.appended
	// The repair keeps the deleted keys of an older copy, and only the checkpoint has the right
	// epoch of a batch.
	if f := &w.faults; p.end == 0 || (f.hasOlderCopy && p.cleanedTo > 0) || (f.hasMovedBatch && f.hasChangedEpochs) {
		return
	}
	w.settle()
	var checked *inspect.Checked
	w.interrupt('q', func() { checked = w.repairFiles(argument) })
	if checked == nil {
		return
	}
	w.reach("an offline repair")
	// The last records of a log that was offline look like an incomplete write.
	if (w.faults.allowErrors() && checked.Folder.Durable < p.end) || len(checked.Unmarked) > 0 {
		w.restartFromTwin()
		return
	}
	for _, first := range checked.Aborted {
		for producer := int64(1); producer < idempotent; producer++ {
			isOfOther := func(b batch) bool {
				return b.bytes.BaseOffset() == first && !b.marksLoss() && b.bytes.ProducerID() != producer
			}
			if !slices.ContainsFunc(p.batches, isOfOther) {
				w.abortedByLoss = append(w.abortedByLoss, engine.AbortedTxn{ProducerID: producer, FirstOffset: first})
			}
		}
	}
	w.leftOpen = checked.Open
	if w.faults.hasLostEnd && n.config.Alone { // only the operator ends the alarm
		w.must(n.retry(func() error { return engine.FillLosses(n.log) }))
	}
	w.dropDeletedSegments()
	w.noteGivenUp()
	if stable := n.log.LastStable(p.end); p.start > 0 && stable <= p.start { // the repair knows no transaction whose records are deleted
		w.leftOpen = append(w.leftOpen, stable)
	}
	w.compare(argument)
	if n.config.Alone || argument&32 != 0 {
		w.adoptSubject()
		w.compare(argument + 1) // the batches alone must now give each transaction its outcome
		return
	}
	w.heal(argument)
}

// repairFiles returns the plan of the repair, or nil if the command would refuse or change nothing.
// If the script has planned a power cut, the repair runs again after it.
func (w *twins) repairFiles(argument byte) *inspect.Checked {
	n := w.subject
	checked := w.verify(n.disk)
	if checked == nil || len(checked.Damages) == 0 {
		return nil
	}
	checked.KeepsFillers = true
	var crashed *vfs.Mem
	changed := func(c change) {
		if c.op == "write" {
			n.touch(c.name, w.now)
		}
		if w.crashAt--; w.crashAt == 0 {
			crashed = n.disk.CrashClone(w.random, 50*int(argument>>1%3))
		}
	}
	w.must(checked.Repair(context.Background(), watchedDisk{n.disk, changed, func(string) {}, false}))
	w.crashAt = 0
	if crashed != nil {
		w.reach("a crash during an offline repair")
		n.disk = crashed
		again := w.verify(n.disk)
		again.KeepsFillers = true
		if len(again.Damages) > 0 {
			w.must(again.Repair(context.Background(), watchedDisk{n.disk, changed, func(string) {}, false}))
		}
		w.crashAt = 0
	}
	if left := w.verify(n.disk).Damages; len(left) > 0 {
		w.failf("the offline repair leaves %+v", left)
	}
	return checked
}

// verify runs millrace log verify. It returns nil for a partition that only a broker can bring in
// order.
func (w *twins) verify(disk *vfs.Mem) *inspect.Checked {
	list, err := engine.Look(disk, twinDirectory, fmt.Sprint("boot ", w.subject.boot))
	w.must(err)
	if len(list) == 0 || list[0].Swapping || engine.HasJournal(disk, twinDirectory) {
		return nil
	}
	checked, err := inspect.Verify(context.Background(), disk, &list[0], func(int64) {})
	w.must(err)
	if len(checked.Unread) > 0 {
		return nil
	}
	return checked
}

// noteGivenUp notes that the log is whole again, and that it has lost the damaged batches which it
// does not serve as they were.
func (w *twins) noteGivenUp() {
	f, p := &w.faults, &w.appended
	if f.removed == nil {
		f.removed, f.hidesTimestamp = map[int64]bool{}, map[int64]bool{}
	}
	f.segments, f.hasChangedBytes = nil, false
	f.hasGivenUp = true
	w.acceptedTo = p.end
	got := w.read(w.subject, false, 1<<20)
	for _, b := range p.batches {
		base := b.bytes.BaseOffset()
		isDamaged := f.removed[base] || f.hidesTimestamp[base]
		f.removed[base] = isDamaged && !bytes.Equal(got.batches[base], b.bytes)
	}
}
