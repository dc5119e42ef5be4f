package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// Missing records are damage as long as a replica or an operator may bring them back. When an
// operator gives them up, the log records the loss by writing fillers for their offsets (package
// filler). From then on the log is whole: it is read, copied and compacted like any other one.

// AcceptedLoss is a range of offsets that fillers and loss markers have taken. To is exclusive.
type AcceptedLoss struct {
	From, To int64
	// HasMarkers means that the range has markers for transactions whose original markers are lost.
	HasMarkers bool
}

// AcceptedLosses returns the recorded losses from LogStart on, in ascending order. Ranges that
// touch are merged. The error is ErrWait, or the reason why the log is offline. It does no file
// work, and leaves a closed log closed unless that has such losses.
func AcceptedLosses(l *Log) (list []AcceptedLoss, err error) {
	if err := l.Ready(); err != nil {
		return nil, err
	}
	v := l.view.Load()
	if v == nil {
		if l.mayHaveFillers() {
			return nil, l.request(jobOpen)
		}
		return nil, nil
	}
	start := l.LogStart()
	for _, s := range v.segments {
		b := s.Loss()
		if b == nil || b.NextOffset() <= start {
			continue
		}
		if len(list) == 0 || list[len(list)-1].To != b.BaseOffset() {
			list = append(list, AcceptedLoss{From: max(b.BaseOffset(), start)})
		}
		last := &list[len(list)-1]
		last.To = b.NextOffset()
		last.HasMarkers = last.HasMarkers || b.Control()
	}
	return list, nil
}

// mayHaveFillers reports whether AcceptedLosses needs the segments of a log that has no view.
func (l *Log) mayHaveFillers() bool {
	phase := l.mu.currentPhase()
	return phase == phaseOpen || phase == phaseUnknown || (phase == phaseClosed && l.compaction.current().hasFillers)
}

// noteFillers remembers whether a closed log has fillers. The caller holds work.
func (cf *compactionFile) noteFillers(hasFillers bool) {
	s := cf.current()
	s.hasFillers = hasFillers
	cf.publish(s)
}

func recordsLoss(s *segment.Segment) bool { return s.Loss() != nil }

// FillLosses gives up the records that Losses returns, and those whose absence has taken the log
// offline. Fillers take their offsets, and LostTransactions are aborted. It does not fix
// corruption, so the error may be a *segment.CorruptError. After a crash or an error it can be
// called again. It blocks.
func FillLosses(l *Log) error { return l.fillLosses(false) }

// fillLosses also raises GivenUp if forOldReleases is set, or if no filler can record a loss.
func (l *Log) fillLosses(forOldReleases bool) error {
	l.work.Lock()
	defer l.work.Unlock()
	if err := l.adoptReturnedFiles(); err != nil { // a filler would overwrite them
		return err
	}
	_, removed := l.files.removedDir()
	// Other replicas may have the end of a log, so only the offline repair gives that up.
	if err := l.open(removed); isCorrupt(err) && l.files.dir.Err() == nil && l.files.config.Load().Alone {
		if err := l.openWithoutEnd(err); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	o := l.mu.current()
	if o == nil {
		return l.files.forgetLosses(-1)
	}
	if err := l.fill(o, forOldReleases); err != nil {
		return err
	}
	return errors.Join(l.files.forgetLosses(-1), l.deleteBelowStart())
}

// fill durably writes the fillers and loss markers for all lost ranges. The caller holds work.
func (l *Log) fill(o *opened, forOldReleases bool) error {
	plans, isComplete, err := o.planFills()
	if err != nil {
		return err
	}
	if forOldReleases || !isComplete {
		if err := l.compaction.raiseGivenUp(&l.files); err != nil {
			return err
		}
	}
	if err := l.keepLostStart(); err != nil {
		return err
	}
	if len(plans) > 0 {
		if err := l.reopen(func() error { return l.writeFills(o, plans) }); err != nil {
			return err
		}
	}
	if _, err := l.Flush(); err != nil {
		return err
	}
	return l.files.dir.syncTable()
}

// openWithoutEnd opens a log that is offline because its last synced records are missing. It returns
// damage if the last segment has invalid bytes instead. The caller holds work.
func (l *Log) openWithoutEnd(damage error) error {
	end := max(l.LogEnd(), l.slot.recordCopy().Written)
	if err := l.closeFiles(closeAway); err != nil {
		return err
	}
	m, _, err := l.files.readManifest()
	if err != nil {
		return err
	}
	ls, err := l.files.list()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	end = max(end, m.End())
	if err := l.files.dir.journal.Void(l); err != nil {
		return err
	}
	if n := len(ls.bases); n > 0 {
		last, whole, err := l.files.extentOf(ls.bases[n-1])
		if err != nil {
			return err
		}
		if !whole && !l.files.isAboutMissingRecords(damage) {
			return damage
		}
		end = max(end, last)
	}
	l.files.share.Load().Forget()
	if err := l.newRecovery().continueAt(end); isCorrupt(err) {
		return err
	} else if err != nil {
		return l.files.dir.failUnlessFull(err)
	}
	l.mu.Lock()
	l.mu.phase, l.mu.err = phaseUnknown, nil
	l.mu.Unlock()
	l.clearDamage(nil)
	l.files.failed.Store(nil)
	return l.open(false)
}

// isAboutMissingRecords reports whether a recovery has failed because a segment is gone or ends
// early, and not because of invalid bytes.
func (pf *partitionFiles) isAboutMissingRecords(damage error) bool {
	if errors.Is(damage, errGone) {
		return true
	}
	corrupt, ok := errors.AsType[*segment.CorruptError](damage)
	if !ok {
		return false
	}
	info, err := pf.dir.fs.Stat(corrupt.Path)
	return err == nil && info.Size() == corrupt.Position
}

// fillPlan has the batches for one range of missing offsets. The markers take its last offsets.
type fillPlan struct {
	lost    batchcheck.Range
	epochs  logstate.Epochs
	fillers []record.Batch
	aborted []undecidedTxn
}

// planFills returns a plan for each lost range, from the end of the last whole batch on. isComplete
// is false if some loss has no offsets to fill, because other records have taken them. The caller
// holds work.
func (o *opened) planFills() (plans []fillPlan, isComplete bool, err error) {
	isComplete = true
	for _, r := range o.lostRanges() {
		end, whole, err := o.files.extentOf(o.list.segments[o.list.findOrFirst(r.To-1)].Base())
		if err != nil {
			return nil, false, err
		} else if !whole {
			return nil, false, fmt.Errorf("a segment ends inside a batch: %w", o.files.damageError(r))
		}
		p := fillPlan{lost: batchcheck.Range{From: min(end, r.To), To: r.To}}
		if p.aborted, err = o.undecidedBy(r); err != nil {
			return nil, false, err
		}
		markersFrom := r.To - int64(len(p.aborted))
		if markersFrom < p.lost.From {
			return nil, false, fmt.Errorf("the segment cannot take %d abort markers: %w", len(p.aborted), p.aborted[0].err(o.files))
		}
		if p.epochs, err = o.epochsFrom(p.lost.From); err != nil {
			return nil, false, err
		}
		if p.fillers, err = filler.Batches(batchcheck.Range{From: p.lost.From, To: markersFrom}, &p.epochs); err != nil {
			return nil, false, err
		}
		isComplete = isComplete && end <= r.From
		plans = append(plans, p)
	}
	for _, alarm := range o.files.recordedLosses() {
		isComplete = isComplete && slices.ContainsFunc(plans, func(p fillPlan) bool { return p.lost == alarm })
	}
	return plans, isComplete, nil
}

// epochsFrom returns the leader epochs for fillers that begin at an offset. The log forgets its
// epochs below LogStart, but a segment may still have batches there. Fillers then continue the
// epoch of the last such batch, because a lower one would count as corruption. The caller holds
// work.
func (o *opened) epochsFrom(offset int64) (epochs logstate.Epochs, err error) {
	o.mu.Lock()
	known := o.epochs.Clone()
	o.mu.Unlock()
	if known.At(offset) >= 0 {
		return known, nil
	}
	before := int32(-1)
	for i := o.list.find(offset - 1); i >= 0 && before < 0 && err == nil; i-- {
		s := o.list.segments[i]
		err = s.Walk(s.Base(), o.list.nextBase(i), batchcheck.NoEpochs{}, func(step batchcheck.Step) bool {
			if step.Header.Known {
				before = step.Batch.LeaderEpoch()
			}
			return true
		})
	}
	epochs.Assign(before, offset)
	for _, start := range known.Starts() {
		epochs.Assign(known.At(start), start)
	}
	return epochs, err
}

// writeFills writes the segments of the plans, and then lists all segments as they are. It writes in
// ascending order, so a crash leaves the rest of a range as damage, with its transactions still
// undecided. o is the state from before the files were closed. The caller holds work.
func (l *Log) writeFills(o *opened, plans []fillPlan) error {
	pf := &l.files
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	err := pf.dir.withReserve(func() error {
		for _, p := range plans {
			if err := o.writeFill(p); err != nil {
				return err
			}
		}
		return nil
	})
	l.clearDamage(plans) // after an error, the open finds what is still missing
	if err != nil {
		return pf.dir.failUnlessFull(err)
	}
	m, _, err := pf.readManifest()
	if err != nil {
		return err
	}
	bases, err := pf.list()
	if err != nil {
		return err
	}
	sealed := newOpened(pf, &l.slot, &l.mu.Mutex)
	if err := sealed.addSealed(bases, len(bases.bases)-1); err != nil {
		return err
	}
	defer sealed.abandon()
	v := view{append(slices.Clip(sealed.list.segments), o.list.active())}
	m = relist(&manifest.Manifest{Start: m.Start}, &v, nil, l.LogStart(), math.MaxInt64)
	return pf.writeManifest(&m)
}

// writeFill writes the segments of one plan.
func (o *opened) writeFill(p fillPlan) error {
	pf := o.files
	if err := o.sums.dropHashes(pf, math.MaxInt64); err != nil {
		return err
	}
	// These files describe the lost batches, and would contradict the new ones. The plan comes from
	// a replay of the whole segment, so another attempt after a crash must not begin inside it.
	outdated := []string{EpochsSumName}
	base := o.list.segments[o.list.findOrFirst(p.lost.To-1)].Base()
	for _, at := range slices.Concat(o.producerFiles.snapshots, o.producerFiles.sidecars) {
		if base < at && at < p.lost.To {
			outdated = append(outdated, offsetName(at, snapshotSuffix), offsetName(at, producersSuffix))
		}
	}
	for _, b := range p.fillers {
		outdated = append(outdated, offsetName(b.BaseOffset(), txnIndexSuffix))
	}
	for _, name := range outdated {
		if err := pf.unlink(name); err != nil {
			return err
		}
	}
	for _, b := range p.fillers {
		if err := filler.WriteSegment(pf.dir.fs, pf.path(""), b); err != nil {
			return err
		}
	}
	for i, u := range p.aborted {
		if err := o.writeAbortMarker(u, p.lost.To-int64(len(p.aborted)-i), &p.epochs); err != nil {
			return err
		}
	}
	return nil
}

// clearDamage forgets the damage that the next open finds again if it is left, and the damage in
// the ranges of the plans. Other corrupt batches stay on the list, because no open reads them.
func (l *Log) clearDamage(plans []fillPlan) {
	l.files.changeDamage(func(list []damagelist.Range) []damagelist.Range {
		return slices.DeleteFunc(slices.Clone(list), func(r damagelist.Range) bool {
			return r.Kind != damagelist.Changed || slices.ContainsFunc(plans, func(p fillPlan) bool { return r.Overlaps(p.lost) })
		})
	})
	l.files.damaged.Store(false)
}
