package replica

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/wire"
)

// diverge cuts the log back to the offset below which both logs may be the same, as far as this
// response shows. The next subscription continues from there (KIP-279).
func (f *following) diverge(h *peer.Header) {
	p := f.p
	f.changeLog(h, func(h *peer.Header) error {
		p.mu.Lock()
		to, err := f.agreementLocked(h)
		lossAccepted := f.lossAccepted
		p.mu.Unlock()
		if err != nil || to < 0 {
			return err
		}
		err = p.keepBeforeTruncation(to, lossAccepted)
		p.mu.Lock()
		f.refusesCut = false
		if errors.Is(err, engine.ErrDiskFull) {
			f.refuseCutLocked(to)
			f.failedTwice = true // the follower tries again less often
		}
		p.mu.Unlock()
		if err != nil {
			return err
		}
		// Only after an unclean election: the leader's log ends before this one begins.
		if to < p.Log().LogStart() && p.RemoteList().Len() > 0 {
			return p.resetTo(0) // the leader then names an offset whose producers are in the bucket
		}
		if to < p.Log().LogStart() {
			return p.Log().ResetTo(to)
		}
		return p.Log().TruncateTo(to)
	}, asked)
}

// agreementLocked returns the offset below which both logs may be the same, or -1 if a cut there is
// not allowed. Only leader epochs decide, because this replica's high watermark may be behind the
// records that were acknowledged (KIP-101).
//
// It refuses to remove records below the high watermark. After a clean election that is never
// necessary; otherwise acknowledged records would disappear silently. The exception is an unclean
// election since the last record of this log: the operator or the settings of the topic have
// allowed the loss. Another exception is a leader that was copied from a compacted log. It does not
// know the epochs whose records were all removed, and it has the records that replace them.
func (f *following) agreementLocked(h *peer.Header) (int64, error) {
	p := f.p
	_, end, err := p.Log().EpochEnd(h.Detail)
	if err != nil {
		return -1, err
	}
	latest, err := p.Log().LatestEpoch()
	if err != nil {
		return -1, err
	}
	to := h.BaseOffset
	if end >= 0 {
		to = min(to, end)
	}
	logEnd, highWatermark := p.Log().LogEnd(), p.highWatermark.Load()
	switch {
	case to >= logEnd: // a cut there would change nothing, and the leader would send the same response again
		f.state = halted
		p.table.o.Log.Error("replica halted: its leader reports different records, but only beyond the end of this log",
			"topic", p.Topic.Name, "partition", p.Index,
			"leaderEpoch", f.leaderEpoch, "agreement", to, "highWatermark", highWatermark, "logEnd", logEnd)
		return -1, nil
	case to < highWatermark && h.Code == wire.OffsetOutOfRange && h.BaseOffset >= highWatermark:
		p.storeHighWatermarkLocked(to)
		p.Log().NoteHighWatermark(to)
	case to < highWatermark && !p.missedUncleanElection(p.mu.state, latest) && !f.lossAccepted:
		f.state = halted
		f.refuseCutLocked(to)
		p.table.o.Log.Error("replica halted: its leader lacks records that were acknowledged", "topic", p.Topic.Name, "partition", p.Index,
			"leaderEpoch", f.leaderEpoch, "agreement", to, "highWatermark", highWatermark, "logEnd", logEnd)
		return -1, nil
	case to < highWatermark:
		p.table.o.Log.Warn("an unclean election removes acknowledged records", "topic", p.Topic.Name, "partition", p.Index,
			"leaderEpoch", f.leaderEpoch, "agreement", to, "highWatermark", highWatermark)
		p.storeHighWatermarkLocked(to)
		p.Log().NoteHighWatermark(to)
	}
	return to, nil
}

// excludeUnverifiedLocked leaves the last batch out of a subscription if its base offset may be
// corrupt, because the follower would otherwise never get the records in the supposed gap. The batch
// stays in the log until a leader responds. A member of the ISR keeps it: it has been elected with
// that batch, or has received it from a leader.
func (f *following) excludeUnverifiedLocked(at *peer.Position) {
	p := f.p
	from, found := p.Log().UnverifiedGap()
	f.refetchesLast = found && !slices.Contains(p.mu.state.ISR, p.table.o.NodeID)
	if f.refetchesLast {
		at.LogEnd = from
		at.FlushedTo = min(at.FlushedTo, from)
	}
}

// truncateUnverified removes the batch that excludeUnverifiedLocked has left out. It blocks.
func (f *following) truncateUnverified(*peer.Header) error {
	p := f.p
	from, found := p.Log().UnverifiedGap()
	if !found {
		return nil
	}
	if err := p.keepBeforeTruncation(from, false); err != nil {
		return err
	}
	p.table.o.Log.Info("fetching the last batch again, because the offset gap before it cannot be verified",
		"topic", p.Topic.Name, "partition", p.Index, "offset", from, "logEnd", p.Log().LogEnd())
	if p.highWatermark.Load() > from {
		p.noteReset(from)
	}
	return p.Log().TruncateUnverified(from)
}

// restart empties the log and continues at the start of the leader's log, because the leader has
// deleted the records that would come next. The high watermark moves there, too (KAFKA-9491).
func (f *following) restart(h *peer.Header) {
	p := f.p
	f.changeLog(h, func(h *peer.Header) error {
		if h.BaseOffset < p.Log().LogEnd() && p.Log().LogStart() < p.Log().LogEnd() && !p.hasNoBatch() {
			return nil // the log has changed since the follower subscribed
		}
		if _, atRisk := p.isPassedOver(p.currentState()); atRisk {
			if err := p.keepBeforeReset(); err != nil {
				return err
			}
		}
		if h.Code == wire.OffsetMovedToTieredStorage {
			return f.followFromRemote(h.BaseOffset)
		}
		if h.Detail == peer.LostStart {
			if err := engine.RecordLostStart(p.Log(), h.BaseOffset); err != nil {
				return err
			}
		}
		return p.resetTo(h.BaseOffset)
	}, asked)
}

// resetTo empties the log, which then begins at offset. It blocks.
func (p *Partition) resetTo(offset int64) error {
	if err := p.Log().ResetTo(offset); err != nil {
		return err
	}
	p.noteReset(offset)
	if p.Topic.Copy() == nil {
		return nil
	}
	// No replica of a copy may ever have had a record, so only the name of the new partition
	// directory keeps the offset.
	_, err := p.Log().Sync()
	return err
}

func (p *Partition) noteReset(offset int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.storeHighWatermarkLocked(offset)
	p.Log().NoteHighWatermark(offset)
}

// replaceDamaged replaces a damaged log by an empty one, which then gets all records from the
// leader. That is safe only when the cluster no longer counts on this replica, because an election
// must not choose an empty log. So the replica has to be outside the ISR and the ELR. It must not
// have subscribed in this leader epoch either, or the leader may ask to have it in the ISR. Until
// then counted is true, and the heartbeats report the damage to the controller.
func (p *Partition) replaceDamaged(self int32) (counted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m, f := p.mu.state, p.mu.following
	switch {
	case p.mu.cutting || p.removed():
		return false
	case m.Leader == self || slices.Contains(m.ISR, self) || slices.Contains(m.ELR, self) || (f != nil && f.known):
		return true
	case f == nil:
		return false // without a leader nobody has the records
	case !p.Log().Damaged():
		return false // the files cannot be reached, but may be whole
	case !p.mayCopy():
		return false
	}
	f.state, p.mu.cutting = cutting, true
	p.table.o.Go(func() {
		if _, atRisk := p.isPassedOver(m); atRisk {
			p.noteKeptDir()
		}
		err := p.Log().Renew()
		if err == nil {
			p.mu.Lock()
			p.storeHighWatermarkLocked(0)
			p.opened.Store(false)
			p.mu.Unlock()
		}
		p.logChanged(f, err)
	})
	return false
}

// changeLog runs change, which cuts or empties the log, outside the event loops. Nothing is
// appended meanwhile, even if this broker becomes the leader. change gets its own copy of the
// header, because the stream reuses the memory.
func (f *following) changeLog(h *peer.Header, change func(h *peer.Header) error, from ...followState) {
	p := f.p
	header := *h
	p.mu.Lock()
	if isCurrent := f.isCurrentLocked(&header, from...); !isCurrent || p.mu.cutting {
		// The follower is skipping a gap. It subscribes again afterwards, and the leader repeats the frame.
		if isCurrent && f.state == streaming {
			f.state = waiting
		}
		p.mu.Unlock()
		return
	}
	if f.refetchesLast { // the response is about the log without its last batch
		change = f.truncateUnverified
	}
	f.state, p.mu.cutting = cutting, true
	f.held, f.heldBytes = nil, 0
	p.mu.Unlock()
	p.table.o.Go(func() {
		p.mu.Lock()
		current := p.mu.following == f && !p.removed()
		p.mu.Unlock()
		var err error
		if current {
			err = p.onCurrentLog(func() error { return change(&header) })
		}
		p.logChanged(f, err)
	})
}

// logChanged continues in the role that the partition has now. f is nil after the reset of a leader.
func (p *Partition) logChanged(f *following, err error) {
	failed := err != nil && !errors.Is(err, errNotYet)
	if failed {
		p.table.o.Log.Error("cannot cut a log", "topic", p.Topic.Name, "partition", p.Index, "err", err)
	}
	var wake woken
	p.mu.Lock()
	p.mu.cutting = false
	if failed {
		p.opened.Store(false) // the end of the log is unknown until it has been read again
	}
	if f != nil && f.state == cutting {
		f.state = waiting
	}
	p.enterEpochLocked()
	p.tellWatchersLocked()
	p.wakeReadersLocked(&wake) // the high watermark may have moved
	flush, done := p.reevaluateLocked(&wake)
	now := p.mu.following
	if now != nil && err != nil {
		now.receiver.retry(now)
	}
	p.mu.Unlock()
	p.flushUnlocked(flush)
	done.finish()
	wake.fire()
	if now != nil && err == nil {
		now.ask()
	}
}
