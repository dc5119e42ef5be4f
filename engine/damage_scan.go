package engine

import (
	"cmp"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/storage/damagelist"
	"github.com/millrace/millrace/wire/record"
)

// verifiedScan reads the batches from which producers and transactions are derived. It verifies
// each checksum, and continues behind damage.
type verifiedScan struct {
	files    *partitionFiles
	from, to int64 // the offsets to read
	// takesOutdated also delivers the batches of a file that differs from the manifest.
	takesOutdated bool

	onBatch  func(record.Batch) error
	onDamage func(damagelist.Range) // is called between the batches around the range

	// onDeletedGap is called for offsets without batches that begin below logStart. Nothing reports
	// or repairs missing records there, so the marker of an open transaction may be gone for good.
	// Such a transaction has only deleted records so far, and can be forgotten.
	onDeletedGap func(from int64)
	logStart     int64
}

// run reads the segment with index i. It blocks.
func (vs *verifiedScan) run(v *view, i int) (failed error) {
	s, end := v.segments[i], int64(-1) // the last segment may grow meanwhile
	if i+1 < len(v.segments) {
		end = v.nextBase(i)
	}
	if max(vs.from, s.Base()) >= min(vs.to, v.nextBase(i)) {
		return nil
	}
	// The leader epochs are left out, because the derived state does not depend on them.
	err := s.Walk(max(vs.from, s.Base()), end, batchcheck.NoEpochs{}, func(step batchcheck.Step) bool {
		if !vs.takesOutdated {
			step = vs.files.withoutOutdated(step, v.nextBase(i))
		}
		if r := step.Skipped; max(r.From, vs.from) < min(r.To, vs.to) {
			// Corruption before a missing range may hide intact batches, which reads still find.
			beginsCorrupt := step.DamagedBytes > 0 && !vs.files.isMissing(batchcheck.Range{From: r.From, To: r.From + 1})
			if vs.files.isLost(r) && !beginsCorrupt {
				vs.onDamage(damagelist.Range{Range: r, Kind: damagelist.Missing})
			} else if step.DamagedBytes > 0 {
				vs.onDamage(damagelist.Range{Range: r, Kind: damagelist.Changed})
			} else if r.From < vs.logStart {
				vs.onDeletedGap(max(r.From, vs.from))
			}
		}
		if !step.Header.Known || step.Header.Base >= vs.to {
			return false
		}
		if step.Header.Base >= vs.from {
			failed = vs.onBatch(step.Batch)
		}
		return failed == nil
	})
	return cmp.Or(failed, err)
}

// withoutOutdated ends the scan of a segment at a batch that lies in a missing range; end is the
// end of the segment. Such a batch has a valid checksum, but its file may be an older copy, with
// records that compaction has removed since.
func (pf *partitionFiles) withoutOutdated(step batchcheck.Step, end int64) batchcheck.Step {
	if !step.Header.Known || !pf.isMissing(batchcheck.Range{From: step.Header.Base, To: step.Header.Next}) {
		return step
	}
	return batchcheck.Step{Skipped: batchcheck.Range{From: step.Skipped.From, To: end}}
}

// isLost reports whether a range without batches had records, and no operator has accepted their
// loss.
func (pf *partitionFiles) isLost(r batchcheck.Range) bool {
	return pf.isMissing(r) || pf.hasAlarmFor(r)
}

// noteSkipped adds the damage that a scan has found to that of the log. The open has added the
// missing ranges.
func (pf *partitionFiles) noteSkipped(r damagelist.Range) {
	if r.Kind == damagelist.Changed {
		pf.noteDamage(r, errSkipped)
	}
}
