package replica

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Compaction removes a tombstone or a transaction marker delete.retention.ms after the records to
// which it applies. A follower that has these records and never gets the tombstone or the marker is
// outdated: as a leader it would serve deleted or aborted records.
//
// Each log has two durable marks for that (engine.CompactionMarks), and a follower reports its own
// when it subscribes. It can continue at the end of its log in these cases:
//
//   - The log is empty, or ends at or above the leader's RemovedTo.
//   - Its records were copied from a log that was compacted up to the leader's RemovedTo, so none of
//     them needs a removed tombstone. The leader also has the marker of its open transaction, if any.
//     This lets a new replica continue after a restart, and with another leader.
//
// Otherwise the follower is copied again. The leader then has more committed records than the
// follower. The follower still waits until neither broker sees it in the ISR or the ELR.
//
// A follower stores the leader's marks before it gets records from the compacted part. So it knows of
// all tombstones that it lacks when it becomes the leader.
//
// The leader keeps the tombstones and markers that a live follower has not got yet (keepFrom). So a
// slow copy does not start over. A compaction that was already running may still remove one. The
// sender notices that, and the follower has to subscribe again.
//
// Brokers of earlier releases ignore the report, and send none. They get no frame of the kind
// Compacted, and the rule does not apply between them and this release.

// reportCompaction adds the state of a follower's log to its subscription.
func reportCompaction(log *engine.Log, at *peer.Position) error {
	m, err := log.CompactionMarks()
	at.Compaction = peer.Compaction{Reported: true, RemovedTo: m.RemovedTo, CompactedTo: m.CompactedTo}
	if err != nil || m.CompactedTo <= at.LogEnd {
		return err // the leader needs the transactions only of an incomplete copy
	}
	producers, err := log.Producers()
	for i := range producers {
		if first := producers[i].TxnFirst; first >= 0 {
			at.Compaction.OpenTxns++
			at.Compaction.OpenFrom = first
		}
	}
	return err
}

// compactionCheck is the leader's verdict on the report in a subscription.
type compactionCheck struct {
	version  engine.Version // version of the leader's log before the check
	reported bool
	outdated bool
	change   bool // the follower has to store marks first
	marks    engine.CompactionMarks

	compactedTo int64 // offset up to which the leader's log is compacted
}

// checkCompaction compares the marks of a follower with those of this log. It may wait for the disk,
// but only for an incomplete copy with an open transaction.
func checkCompaction(log *engine.Log, at *peer.Position) (c compactionCheck, err error) {
	if !at.Compaction.Reported {
		return c, nil
	}
	theirs, end := at.Compaction, at.LogEnd
	c.reported, c.version = true, log.Version()
	ours, err := log.CompactionMarks()
	if err != nil {
		return c, err
	}
	ours = limitMarks(ours, log.LogEnd())
	c.compactedTo = ours.CompactedTo
	empty := at.LastFetchedEpoch < 0
	if !empty && end < ours.RemovedTo && end > log.LogStart() {
		if c.outdated = theirs.CompactedTo < ours.RemovedTo || theirs.OpenTxns > 1; !c.outdated && theirs.OpenTxns == 1 {
			// A marker stays as long as a batch of its transaction does.
			has, err := hasBatchAt(log, theirs.OpenFrom)
			if err != nil {
				return c, err
			}
			c.outdated = !has
		}
	}
	// The records that follow come from this log, so its marks apply above the follower's end.
	c.marks = engine.CompactionMarks{RemovedTo: min(theirs.RemovedTo, end), CompactedTo: min(theirs.CompactedTo, max(end, ours.CompactedTo))}
	if end < ours.RemovedTo {
		c.marks.RemovedTo = ours.RemovedTo
	}
	if empty && end < ours.CompactedTo && (theirs.CompactedTo <= end || theirs.CompactedTo < ours.RemovedTo) {
		c.marks.CompactedTo = ours.CompactedTo
	}
	c.change = c.marks.RemovedTo != theirs.RemovedTo || c.marks.CompactedTo != theirs.CompactedTo
	return c, nil
}

func limitMarks(m engine.CompactionMarks, end int64) engine.CompactionMarks {
	return engine.CompactionMarks{RemovedTo: min(m.RemovedTo, end), CompactedTo: min(m.CompactedTo, end)}
}

// hasBatchAt reports whether a batch of the log begins at an offset. It may wait for the disk.
func hasBatchAt(log *engine.Log, offset int64) (bool, error) {
	s, err := log.Read(offset, log.LogEnd(), 0, true, true)
	if errors.Is(err, wire.OffsetOutOfRange) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer s.Release()
	length, base, _, err := wholeBatches(s, 0)
	return length > 0 && base == offset, err
}

// addCompactionLocked completes the response to a follower whose log is a prefix of this one. It
// returns false if the follower has to change its log first.
func (p *Partition) addCompactionLocked(f *follower, c *compactionCheck, response *peer.Header) bool {
	f.copying, f.logEnd = true, 0
	switch m := p.mu.state; {
	case c.outdated && (p.mu.leading.inMaximalISR(f.id) || slices.Contains(m.ELR, f.id) || m.Recovering || p.Log().Damaged()):
		response.Kind, response.Code = peer.Compacted, wire.ReplicaNotAvailable
	case c.outdated:
		response.Kind = peer.Compacted
		response.Code = wire.OffsetOutOfRange
		response.BaseOffset = p.LogStart()
	case c.change:
		response.Kind = peer.Compacted
		response.LogStart = c.marks.RemovedTo
		response.HighWatermark = c.marks.CompactedTo
	default:
		if c.reported {
			response.Detail = peer.CompactionChecked
		}
		return true
	}
	return false
}

// compacted changes the log of a follower as a frame of the kind Compacted says.
func (f *following) compacted(h *peer.Header) {
	p := f.p
	if h.Code == wire.None {
		f.changeLog(h, func(h *peer.Header) error {
			return p.Log().SetCompactionMarks(engine.CompactionMarks{RemovedTo: h.LogStart, CompactedTo: h.HighWatermark})
		}, asked)
		return
	}
	f.changeLog(h, func(h *peer.Header) error {
		p.mu.Lock()
		self, m := p.table.o.NodeID, p.mu.state
		wait := h.Code != wire.OffsetOutOfRange || p.mu.following != f || slices.Contains(m.ISR, self) || slices.Contains(m.ELR, self)
		f.outdated = wait
		p.mu.Unlock()
		if wait {
			return errNotYet
		}
		p.table.o.Log.Warn("a replica is copied again: it may have missed tombstones or transaction markers that compaction has removed from its leader",
			"topic", p.Topic.Name, "partition", p.Index, "logEnd", p.Log().LogEnd(), "leader", m.Leader, "leaderEpoch", f.leaderEpoch)
		return p.resetTo(h.BaseOffset)
	}, asked)
}

// errNotYet means that the log was not changed, and that the follower subscribes again later.
var errNotYet = errors.New("replica: the log cannot be changed yet")

// isOutdatedAndCounted reports whether the replica has to be copied again, but is in the ISR or the
// ELR. The heartbeats report it like a damaged one, so that the controller removes it there.
func (p *Partition) isOutdatedAndCounted(self int32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	f, m := p.mu.following, p.mu.state
	return f != nil && f.outdated && (slices.Contains(m.ISR, self) || slices.Contains(m.ELR, self))
}

// forgetSourceMarks lowers the marks of an incomplete copy to its end. They describe the records of
// an earlier leader, and other records will follow. It blocks.
func (p *Partition) forgetSourceMarks() error {
	return p.onCurrentLog(func() error { return p.Log().SetCompactionMarks(engine.CompactionMarks{}) })
}

// afterUncleanElectionLocked prepares a log that may be an incomplete copy for records of its own.
func (p *Partition) afterUncleanElectionLocked(m *meta.Partition) {
	if m.LeaderEpoch == 0 || m.LastUncleanEpoch != m.LeaderEpoch || !p.leads() || !p.Topic.Config().CleanupCompact {
		return
	}
	p.table.o.Go(func() {
		if err := p.forgetSourceMarks(); err != nil && !p.removed() {
			p.table.o.Log.Error("cannot store how far a log is compacted", "topic", p.Topic.Name, "partition", p.Index, "err", err)
		}
	})
}

// keepFrom returns the offset from which compaction must keep tombstones and markers, because a
// follower on a live broker has not got them yet.
func (p *Partition) keepFrom() int64 {
	im := p.table.image.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	from := p.highWatermark.Load()
	if p.mu.leading == nil {
		return from
	}
	marks, err := p.Log().CompactionMarks()
	for i := range p.mu.leading.followers {
		f := &p.mu.leading.followers[i]
		switch b := im.Broker(f.id); {
		case !f.copying || b == nil || b.Fenced:
		// Any removal would make a follower below RemovedTo subscribe again.
		case err != nil || f.logEnd < marks.RemovedTo:
			return 0
		default:
			from = min(from, f.logEnd)
		}
	}
	return from
}
