package model

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/wire/record"
)

// checkStateFiles compares the producer files and the transaction indexes of a recovered log with
// the model. It does not call the engine, so it cannot change the course of a script.
func (w *world) checkStateFiles(p *partition, l *engine.Log) {
	if p.start == math.MaxInt64 || w.plan.hasFailed || !w.hasProducers {
		return
	}
	c := stateCheck{stateFiles: readStateFiles(w.disk, path.Join(l.Dir().Path(), p.String())), p: p, mayBeTorn: w.mayHaveStaleCaches}
	if len(c.bases) == 0 {
		return
	}
	if p.inexactBelow > 0 || w.hasGaps || w.hasFailed {
		c.exactFrom = max(p.start, p.inexactBelow)
	}
	err := c.checkProducerFiles()
	if err == nil && !w.hasFailed {
		// A truncation into a gap or a filler begins a segment without a roll.
		mayLackRolls := w.hasGaps || slices.ContainsFunc(p.batches, batch.marksLoss)
		err = c.checkFilesAtBases(mayLackRolls || w.hasCrashed || len(w.jobs)+len(w.rest) > 0)
	}
	completeTo := int64(0)
	if len(c.producers) > 0 && !w.mayHaveStaleCaches { // a start does not replay the batches below a producer file
		completeTo = slices.Max(slices.Collect(maps.Keys(c.producers)))
	}
	if err == nil {
		err = c.checkTxnIndexes(completeTo)
	}
	if err != nil {
		w.failf("%v: %v", p, err)
	}
}

// checkFilesAtBases checks that each segment begins with its producer files. Only the file of the
// first segment has the producers of deleted ones, so it is needed even if a roll may be
// incomplete.
func (c *stateCheck) checkFilesAtBases(mayBeIncomplete bool) error {
	for i, base := range c.bases {
		_, hasOwn := c.producers[base]
		_, hasKafkas := c.snapshots[base]
		isMissing := (i == 0 && !hasOwn) || (!mayBeIncomplete && !(hasOwn && hasKafkas))
		if isMissing && c.p.inexactBelow == 0 && c.hasProducersBelow(base) {
			return fmt.Errorf("a producer file is missing at the base offset %d of the segments %v", base, c.bases)
		}
	}
	return nil
}

// checkFilesAfterLoss checks the files of a log that may have replaced records by fillers. The
// batches that it serves take the place of the model.
func checkFilesAfterLoss(files stateFiles, l *engine.Log, served map[int64]secondreader.Batch) error {
	p := &partition{start: l.LogStart(), end: l.LogEnd()}
	for _, base := range slices.Sorted(maps.Keys(served)) {
		p.batches = append(p.batches, batch{bytes: record.Batch(served[base])})
	}
	c := stateCheck{stateFiles: files, p: p, exactFrom: p.end, hasLostBatches: true, mayBeTorn: true}
	return errors.Join(c.checkProducerFiles(), c.checkTxnIndexes(0))
}

// checkStateFiles checks the files of both replicas, as far as the script has not damaged them.
func (w *twins) checkStateFiles() {
	p := &w.appended
	for _, n := range []*node{w.twin, w.subject} {
		if w.hasDamagedState || (n == w.subject && w.faults.allowErrors()) {
			continue
		}
		// A healing keeps the producer files unless a transaction crosses the loss.
		c := stateCheck{stateFiles: readStateFiles(n.disk, twinPartition), p: p, mayBeTorn: true, removalsBelow: p.inexactBelow,
			exactFrom: max(p.start, p.inexactBelow, w.acceptedTo), hasLostBatches: w.adoptedTo > 0}
		if len(c.bases) == 0 {
			continue
		}
		if err := errors.Join(c.checkProducerFiles(), c.checkTxnIndexes(0)); err != nil {
			w.failf("the %s replica: %v", map[*node]string{w.twin: "intact", w.subject: "damaged"}[n], err)
		}
	}
}
