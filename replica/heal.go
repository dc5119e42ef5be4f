package replica

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/wire"
)

// A replica with fillers may have lost records that another copy still has, for example after millrace log
// repair on one broker, or because another broker was restored from a backup. So it asks for the offsets of
// its fillers whenever the answer may have changed: when its log is first used, with each subscription,
// after a change of the ISR, and when another replica says that it has got records back.
//
// A follower asks its leader, and a leader asks its followers, so records from any replica reach all
// others. The bucket and the directories that whole copies have replaced come last. Healing is the last
// step of a round of repair, and waits until the log has no damage.

// healAttempts limits the rounds in which a source that is temporarily unable to answer is asked again.
const healAttempts = 12

// Difference describes records that this replica has given up and cannot take back, although another
// copy has them.
type Difference struct {
	Partition *Partition
	Offset    int64  // the first of these records
	Source    int32  // the broker that has them; negative for the bucket
	Reason    string // why they cannot return
}

// healRound is the state of the healing in one round.
type healRound struct {
	below      int64 // the current source was asked for the fillers from this offset on
	work       *engine.Healing
	isPartial  bool // the source has interrupted work, and may have further records
	mustRepeat bool
	found      []Difference
}

// HealSoon makes a replica ask the other copies for the records that it has given up, if there are any.
// It does not block, and the caller may hold Partition.mu.
func HealSoon(p *Partition) {
	losses, err := engine.AcceptedLosses(p.Log())
	rs := &p.table.repairs
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if len(losses) == 0 && !errors.Is(err, ErrWait) {
		delete(rs.differences, p)
		return
	}
	r := rs.addLocked(p)
	r.healsLeft, r.healRequested = healAttempts, true
	if r.phase == resting {
		r.ticks, r.rest = 0, 0
	}
}

// HealingStatus returns the number of replicas that are still asking for lost records, and one
// difference for each replica that has some.
func HealingStatus(t *Table) (healing int, differences []Difference) {
	rs := &t.repairs
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.list {
		if r.healsLeft > 0 && !r.p.Log().Damaged() {
			healing++
		}
	}
	for p, d := range rs.differences {
		if p.removed() || d.Offset < p.Log().LogStart() {
			delete(rs.differences, p)
		} else {
			differences = append(differences, d)
		}
	}
	slices.SortFunc(differences, func(a, b Difference) int {
		return cmp.Or(cmp.Compare(a.Partition.Topic.Name, b.Partition.Topic.Name), cmp.Compare(a.Partition.Index, b.Partition.Index))
	})
	return healing, differences
}

// beginHealing returns false if this round has nothing to heal.
func (r *repair) beginHealing() bool {
	p, rs := r.p, &r.p.table.repairs
	if r.log.Damaged() {
		return false
	}
	rs.mu.Lock()
	r.healRequested = false
	isDue := r.healsLeft > 0
	rs.mu.Unlock()
	p.mu.Lock()
	isPrefix := p.leads() || (p.mu.following != nil && p.mu.following.state == streaming)
	p.mu.Unlock()
	if !isDue || !isPrefix { // the next subscription requests it again
		rs.endHealing(r, false)
		return false
	}
	r.sources = slices.DeleteFunc(r.replicas(), func(id int32) bool { return p.streamTo(id) == nil })
	if p.table.o.Remote != nil && p.RemoteList().Len() > 0 {
		r.sources = append(r.sources, bucket)
	}
	r.sources = append(r.sources, keptDirs)
	r.healing = &healRound{below: math.MaxInt64}
	return true
}

// heal applies the answer to the last request, if any, and sends the next request. It blocks.
func (r *repair) heal(a *answer) {
	h := r.healing
	if a != nil {
		r.applyHealingPiece(a)
	}
	for h.work == nil && len(r.sources) > 0 {
		work, err := engine.DamageOf(r.log).NewHealing(h.below)
		h.mustRepeat = h.mustRepeat || err != nil
		if work == nil {
			r.sources, h.below = r.sources[1:], math.MaxInt64
			continue
		}
		need := work.Need()
		h.below = need.From
		if list := r.p.RemoteList(); r.sources[0] != bucket || (need.From < list.End() && need.To > list.Start) {
			h.work, h.isPartial = work, false
		}
	}
	if h.work != nil {
		r.ask(h.work.Need(), 0)
		return
	}
	r.publishDifferences()
	r.p.table.repairs.endHealing(r, h.mustRepeat)
	r.beginVerification()
}

// salvage reads the next piece from the directories that whole copies have replaced. It blocks.
func (h *healRound) salvage() *answer {
	if piece, found := h.work.Salvage(pieceBytes); found {
		return &answer{piece: piece}
	}
	return &answer{code: wire.OffsetOutOfRange}
}

// applyHealingPiece gives a piece to the log, and ends the work on a filler when the source has no more.
func (r *repair) applyHealingPiece(a *answer) {
	h, source := r.healing, r.sources[0]
	var err error
	switch a.code {
	case wire.None:
		if err = engine.InheritGivenUp(r.log, a.givenUp); err == nil {
			err = h.work.Add(&a.piece)
		}
		if need := h.work.Need(); err == nil && need.From < need.To && (source != bucket || need.From < r.p.RemoteList().End()) {
			return
		}
	case wire.ReplicaNotAvailable:
		h.isPartial, h.mustRepeat = true, true
		h.below = 0 // the other fillers would wait for this source, too
	}
	healed := false
	if err == nil {
		healed, err = h.work.Complete()
	}
	r.hasNewRecords = r.hasNewRecords || healed
	if healed && len(h.found) > 0 { // these records may include the marker that a later loss was waiting for
		HealSoon(r.p)
	}
	switch {
	case errors.Is(err, batchcheck.ErrUnfit):
		if source == keptDirs {
			source = r.p.table.o.NodeID
		}
		if !h.isPartial {
			h.found = append(h.found, Difference{r.p, h.work.Found(), source, batchcheck.ReasonOf(err)})
		}
	case engine.IsCleanerPaused(err): // compaction may hold the log for longer than all attempts
		HealSoon(r.p)
		h.mustRepeat = true
	case err != nil:
		h.mustRepeat = true
		r.p.table.o.Log.Warn("lost records were not restored", "topic", r.p.Topic.Name, "partition", r.p.Index, "offset", h.work.Need().From, "err", err)
	}
	h.work.Close()
	h.work = nil
}

// publishDifferences keeps the first difference of a round that no other source has removed.
func (r *repair) publishDifferences() {
	p, rs := r.p, &r.p.table.repairs
	losses, err := engine.AcceptedLosses(r.log)
	i := slices.IndexFunc(r.healing.found, func(d Difference) bool {
		return err != nil || slices.ContainsFunc(losses, func(a engine.AcceptedLoss) bool { return a.From <= d.Offset && d.Offset < a.To })
	})
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if i < 0 {
		if !r.healing.mustRepeat {
			delete(rs.differences, p)
		}
		return
	}
	d := r.healing.found[i]
	if rs.differences[p] != d {
		p.table.o.Log.Error("another copy has records that this replica has given up and cannot take back", "topic", p.Topic.Name, "partition", p.Index,
			"offset", d.Offset, "broker", d.Source, "reason", d.Reason)
	}
	if rs.differences == nil {
		rs.differences = map[*Partition]Difference{}
	}
	rs.differences[p] = d
}

// endHealing counts an attempt, unless healing was requested again during it.
func (rs *repairs) endHealing(r *repair, mustRepeat bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	switch {
	case r.healRequested:
	case mustRepeat:
		r.healsLeft--
	default:
		r.healsLeft = 0
	}
}

// announceRecords tells the other replicas that this one has got records back, because they may have
// asked for them in vain.
func (r *repair) announceRecords() {
	p := r.p
	for _, id := range r.replicas() {
		if stream := p.streamTo(id); stream != nil {
			stream.sendFrame(peer.AppendWant(nil, peer.Header{LeaderEpoch: r.state.LeaderEpoch}, p.Topic.ID, p.Index))
		}
	}
}
