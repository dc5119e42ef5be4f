package replica

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
)

// This file saves the records of a replica before its log is truncated, reset or removed.
//
// After an ordinary failover the leader has all committed records, and a follower truncates freely.
// After an unclean election or a comparison of logs, a replica that was not elected may have the last
// copy of acknowledged records. Its high watermark does not tell, because that is stored only once a
// second. So it keeps whatever it gives up (engine.Kept), and `cluster health` reports that.

// isPassedOver reports whether the metadata lists the replica as passed over, and as at risk.
func (p *Partition) isPassedOver(m *meta.Partition) (passedOver, atRisk bool) {
	if m.Comparison == nil {
		return false, false
	}
	self := p.table.o.NodeID
	return slices.Contains(m.Comparison.PassedOver, self), slices.Contains(m.Comparison.AtRisk, self)
}

// missedUncleanElection reports whether there was an unclean election after the last record of this
// log, which has the leader epoch latest. The epoch of a copied batch says nothing about the time of
// its append, so the list of the election decides until the topic is taken over.
func (p *Partition) missedUncleanElection(m *meta.Partition, latest int32) bool {
	if c := p.Topic.Copy(); !c.Copied(latest) || c.TakenOver() {
		return m.LastUncleanEpoch > latest
	}
	_, atRisk := p.isPassedOver(m)
	return m.LastUncleanEpoch > 0 && atRisk
}

func (p *Partition) currentState() *meta.Partition {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.state
}

// keepBeforeTruncation keeps the records from an offset on, if they may have been acknowledged.
// lossAccepted means that an operator has let a halted replica continue. It blocks.
func (p *Partition) keepBeforeTruncation(offset int64, lossAccepted bool) error {
	if lossAccepted {
		if err := p.keepIfRoom(offset, false); err != nil {
			return err
		}
		_, err := engine.AcceptKept(p.Log().Dir(), p.Topic.ID, p.Index)
		return err
	}
	m := p.currentState()
	latest, err := p.Log().LatestEpoch()
	if err != nil {
		return err
	}
	passedOver, atRisk := p.isPassedOver(m)
	missedUnclean := p.missedUncleanElection(m, max(latest, 0)) // an election below level 8 leaves no lists
	switch {
	case atRisk:
		return p.keepRecords(offset, true)
	// A linked replica may have left the list, and then have returned with an older disk.
	case passedOver || m.LastUncleanEpoch > max(latest, 0):
		return p.keepIfRoom(offset, missedUnclean)
	}
	return nil
}

// keepBeforeReset keeps a log that can no longer be compared with the elected one, since the leader
// has deleted or uploaded these offsets. Most likely the records were the same, so they do not count
// as at risk, and a lack of space does not prevent the reset. It blocks.
func (p *Partition) keepBeforeReset() error {
	latest, err := p.Log().LatestEpoch()
	if err != nil {
		return err
	}
	if l, end := p.RemoteList(), p.Log().LogEnd(); l.Len() > 0 && end <= l.End() && l.EpochAt(end-1) == latest {
		return nil // the bucket has these records
	}
	return p.keepIfRoom(0, false)
}

func (p *Partition) keepIfRoom(offset int64, atRisk bool) error {
	err := p.keepRecords(offset, atRisk)
	if errors.Is(err, engine.ErrDiskFull) {
		p.table.o.Log.Warn("a replica truncates records without a copy", "topic", p.Topic.Name, "partition", p.Index, "err", err)
		return nil
	}
	return err
}

func (p *Partition) keepRecords(offset int64, atRisk bool) error {
	path, err := p.Log().KeepFrom(offset, atRisk)
	if path != "" {
		p.table.o.Log.Warn("a replica truncates records that may have been acknowledged; a copy is kept until you delete it",
			"topic", p.Topic.Name, "partition", p.Index, "offset", max(offset, p.Log().LogStart()), "logEnd", p.Log().LogEnd(), "kept", path)
	}
	return err
}

// mayBeBestCopy reports whether a replica that the state next removes may have acknowledged records
// which the remaining replicas lack.
func (p *Partition) mayBeBestCopy(next *meta.Partition) bool {
	m, self := p.currentState(), p.table.o.NodeID
	_, atRisk := p.isPassedOver(m)
	wasComplete := slices.Contains(m.ISR, self) || slices.Contains(m.ELR, self)
	leavesNoComplete := len(next.ISR)+len(next.ELR) == 0 || next.LastUncleanEpoch > m.LastUncleanEpoch
	_, isHalted := p.HaltedAt()
	return atRisk || isHalted || (wasComplete && leavesNoComplete)
}

// noteKeptDir has the partition directory reported when it becomes a stray one. It blocks.
func (p *Partition) noteKeptDir() {
	if err := p.Log().NoteKeptDir(); err != nil {
		p.table.o.Log.Warn("cannot note that a kept directory may have acknowledged records", "topic", p.Topic.Name, "partition", p.Index, "err", err)
	}
}

// refuseCutLocked makes HaltedAt report the follower.
func (f *following) refuseCutLocked(offset int64) {
	f.refusesCut, f.refusedOffset = true, offset
	f.p.hasHalted.Store(true)
}

// HaltedAt reports whether a follower refuses to truncate its log at an offset, because the records
// there were committed, or because the disk has no room for their copy.
func (p *Partition) HaltedAt() (offset int64, isHalted bool) {
	if !p.hasHalted.Load() { // a blocked write may hold the lock
		return 0, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if f := p.mu.following; f != nil && f.refusesCut {
		return f.refusedOffset, true
	}
	return 0, false
}

// ResumeHalted lets a halted follower truncate its log. It keeps a copy of the records if the disk
// has room. The permission ends with the leader epoch.
func (p *Partition) ResumeHalted() (resumes bool) {
	p.mu.Lock()
	f := p.mu.following
	resumes = f != nil && f.refusesCut
	if resumes {
		f.refusesCut, f.lossAccepted = false, true
		if f.state == halted {
			f.state = waiting
		}
	}
	p.mu.Unlock()
	if resumes {
		f.ask()
	}
	return resumes
}

// IsBeyondRepair reports whether all other replicas have answered that they lack damaged records of
// this leader, too.
func (p *Partition) IsBeyondRepair() bool { return p.table.repairs.verdict(p).isLost }
