package meta

import "slices"

// notePassedOver lists the replicas that may have records which the elected log lacks. witnesses is
// the number of witnesses that have reported.
func (x *contest) notePassedOver(best *report, witnesses int) {
	state := &x.comparison
	for _, id := range x.silent() {
		state.passOver(id, witnesses == 0 || (witnesses == 1 && contains(x.was.ELR, id)))
	}
	for _, r := range x.reports {
		if !best.has(r.end()) || r.CommittedTo > best.end().End {
			state.passOver(r.broker, witnesses == 0 || x.hasAcknowledgedAlone(r))
		}
		if witnesses > 1 {
			x.noteOutranked(r, best)
		}
	}
}

// noteOutranked handles a late eligible replica whose log is not better than that of a witness. If
// neither has got records since the first election, the comparison is as good as a timely one.
func (x *contest) noteOutranked(r, best *report) {
	if x.isEligible(r) && !x.hasAcknowledgedAlone(r) && !x.hasAcknowledgedAlone(best) {
		x.comparison.AtRisk = minus(x.comparison.AtRisk, r.broker)
	}
}

// hasAcknowledgedAlone reports whether a log has records that a leader took with acks=1 after the
// wait for a second witness had ended.
func (x *contest) hasAcknowledgedAlone(r *report) bool {
	return x.im.Level() >= bestCopyLevel && r.end() != x.counted(r)
}

// passOver adds a replica to PassedOver. changedComparison removes duplicates.
func (x *Comparison) passOver(id int32, atRisk bool) {
	x.PassedOver = append(slices.Clip(x.PassedOver), id)
	if atRisk {
		x.AtRisk = append(slices.Clip(x.AtRisk), id)
	}
}
