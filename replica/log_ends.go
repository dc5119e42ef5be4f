package replica

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
)

// This file has a replica's part in the comparison of logs after restarts (meta.Comparison).

// LogEnds returns the reports that the controller awaits from this broker. The caller sends them after
// Options.LogEndsChanged, and repeats that regularly. A log that is not open yet is left out.
func (t *Table) LogEnds() (ends []meta.LogEnd) {
	if !t.compares.Load() {
		return nil
	}
	t.mu.Lock()
	t.compared = slices.DeleteFunc(t.compared, func(p *Partition) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.compared = p.mu.state.Comparison != nil && !p.removed()
		return !p.compared
	})
	t.compares.Store(len(t.compared) > 0)
	list, im := slices.Clone(t.compared), t.image.Load()
	restarted := make([]bool, len(list))
	for i, p := range list {
		restarted[i] = !p.wasInSync
	}
	t.mu.Unlock()
	for i, p := range list {
		if end, ok := p.logEnd(im); ok {
			end.Restarted = restarted[i]
			ends = append(ends, end)
		}
	}
	return ends
}

// noteComparison lists a partition for LogEnds. The caller holds mu.
func (t *Table) noteComparison(p *Partition, m *meta.Partition) {
	if m.Comparison != nil && !p.compared {
		p.compared = true
		t.compared = append(t.compared, p)
		t.compares.Store(true)
	}
}

// noteInSync ends the doubts about a log whose replica is in the ISR. It runs before the replica takes
// its role, so a new leader has appended nothing yet. The caller holds mu.
func (t *Table) noteInSync(p *Partition, m *meta.Partition) {
	epoch, found := t.epochsBeforeLoss[p]
	if !found {
		epoch = m.EpochBeforeLoss(t.o.NodeID)
	}
	switch {
	case slices.Contains(m.ISR, t.o.NodeID):
		p.wasInSync = true
		p.Log().ClearLostEndAfter(epoch)
		delete(t.epochsBeforeLoss, p)
	case !p.wasInSync:
		if t.epochsBeforeLoss == nil {
			t.epochsBeforeLoss = map[*Partition]int32{}
		}
		t.epochsBeforeLoss[p] = epoch
	}
}

// refusesProducersLocked reports whether a comparison keeps the other replicas from following this
// leader, and may still replace its log.
func (p *Partition) refusesProducersLocked(c *config.TopicConfig) bool {
	x := p.mu.state.Comparison
	return x != nil && x.RefusesProducers && !p.hasMinISRLocked(c)
}

// logEndsChanged asks for a call of LogEnds, if that can have a result.
func (t *Table) logEndsChanged() {
	if t.o.LogEndsChanged != nil && t.compares.Load() {
		t.o.LogEndsChanged()
	}
}

// leaderToFollow returns the broker from which this replica copies, or meta.NoLeader.
func (t *Table) leaderToFollow(m *meta.Partition) int32 {
	if m.Comparison != nil && slices.Contains(m.Comparison.Pending, t.o.NodeID) {
		return meta.NoLeader
	}
	return m.Leader
}

// logEnd returns the report of this replica. ok is false if none is awaited, or the log is not ready.
func (p *Partition) logEnd(im *meta.Image) (end meta.LogEnd, ok bool) {
	p.mu.Lock()
	m := p.mu.state
	if !im.AwaitsLogEnd(m, p.table.o.NodeID) || p.mu.cutting || p.removed() {
		p.mu.Unlock()
		return end, false
	}
	err := p.describeLogLocked(&end, m.Comparison.UncountedFrom)
	waits := errors.Is(err, ErrWait) && !p.mu.opensForReport
	p.mu.opensForReport = p.mu.opensForReport || waits
	p.mu.Unlock()
	if waits {
		p.Log().WhenReady(func() {
			p.mu.Lock()
			p.mu.opensForReport = false
			p.mu.Unlock()
			p.table.logEndsChanged()
		})
	}
	end.CommittedTo, end.LostEnd = p.Log().LostEnd()
	end.CommittedTo = max(end.CommittedTo, p.Log().LoweredFrom())
	if err != nil {
		end = meta.LogEnd{Unreadable: true, CommittedTo: max(end.CommittedTo, p.Log().HighWatermark()), LastKnownEnd: -1}
		if p.Log().Damaged() {
			end.LastKnownEnd = p.Log().LogEnd()
		}
	}
	end.Replica = meta.Replica{TopicID: p.Topic.ID, Partition: p.Index, LeaderEpoch: m.LeaderEpoch}
	// Other errors, such as a full disk, pass. They do not show that the other witness is right.
	return end, err == nil || p.Log().Failed()
}

func (p *Partition) describeLogLocked(end *meta.LogEnd, uncountedFrom int32) error {
	log := p.Log()
	if err := log.Ready(); err != nil {
		return err
	}
	epoch, err := log.LatestEpoch()
	if err != nil {
		return err
	}
	end.Start, end.HighWatermark = log.LogStart(), log.HighWatermark()
	if from, found := log.UnverifiedGap(); found {
		end.Unverified = log.LogEnd() - from
	}
	switch {
	case log.Damaged():
		end.StoredTo = -1
		if ranges := engine.DamageOf(log).Ranges(); len(ranges) > 0 {
			end.DamagedTo = ranges[len(ranges)-1].To
		}
	case p.Topic.Config().Durability == config.Fsync:
		end.StoredTo = log.FlushedTo()
	default:
		end.StoredTo = log.WrittenTo()
	}
	if epoch < 0 && end.Start < log.LogEnd() { // the batches are older than leader epochs
		end.Epochs = []meta.EpochEnd{{Epoch: -1, End: log.LogEnd()}}
	}
	for epoch >= 0 && len(end.Epochs) < meta.MaxReportedEpochs {
		found, offset, err := log.EpochEnd(epoch)
		if err != nil || offset <= end.Start {
			return err
		}
		end.Epochs = append(end.Epochs, meta.EpochEnd{Epoch: found, End: offset})
		epoch = found - 1
		if uncountedFrom > 0 {
			epoch = min(epoch, uncountedFrom-1)
		}
	}
	return nil
}
