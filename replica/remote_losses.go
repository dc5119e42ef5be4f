package replica

import (
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
)

// Below the end of its list, the bucket decides which records a tiered partition has. Records that only
// the disk has lost there are no loss of the partition, and a filler in the bucket is one.

// AcceptedLosses is engine.AcceptedLosses for the whole log, with the same errors. It includes the
// losses in the bucket, and leaves out the local fillers for which the bucket has records. It downloads
// nothing.
func (p *Partition) AcceptedLosses() (list []engine.AcceptedLoss, err error) {
	local, err := engine.AcceptedLosses(p.Log())
	if err != nil {
		return nil, err
	}
	add := func(loss engine.AcceptedLoss) {
		if n := len(list); n > 0 && list[n-1].To == loss.From {
			list[n-1].To = loss.To
			list[n-1].HasMarkers = list[n-1].HasMarkers || loss.HasMarkers
		} else if loss.From < loss.To {
			list = append(list, loss)
		}
	}
	l := p.RemoteList()
	for i := range l.Len() {
		if s := l.At(i); remote.RecordsLoss(s) {
			add(engine.AcceptedLoss{From: max(s.Base, l.Start), To: s.End, HasMarkers: remote.HasLossMarker(s)})
		}
	}
	for _, loss := range local {
		loss.From = max(loss.From, l.End())
		add(loss)
	}
	return list, nil
}

// keepLastCopies runs before local retention deletes segments below an offset. Records may have
// returned to the disk after their filler was uploaded, and the bucket cannot take them any more,
// so they are saved in a *-stray directory. It returns the offset below which retention may delete,
// also with an error. It blocks.
func (p *Partition) keepLastCopies(l *meta.RemoteList, now, below int64) (int64, error) {
	segments, c := engine.SegmentsOf(p.Log()), p.Topic.Config()
	for i := l.Find(p.Log().LogStart()); i < l.Len() && l.At(i).Base < below; i++ {
		s := l.At(i)
		if !remote.RecordsLoss(s) {
			continue
		}
		keptFrom, err := segments.KeptFrom(now, below, c.LocalRetentionMs, c.LocalRetentionBytes)
		if err != nil || keptFrom <= s.Base {
			return s.Base, err
		}
		path, err := segments.KeepRecords(s.Base, s.End)
		if err != nil {
			return s.Base, err
		}
		if path != "" {
			p.table.o.Log.Warn("local retention deletes records for which the bucket has a filler; a copy is kept",
				"topic", p.Topic.Name, "partition", p.Index, "from", s.Base, "to", s.End-1, "path", path)
		}
	}
	return below, nil
}

// isLostInBucket reports whether the bucket records a loss from an offset below the end of a list up to
// the end of its local segment. A reader of that segment then need not wait for the bucket.
func (p *Partition) isLostInBucket(l *meta.RemoteList, offset int64) bool {
	if l.Len() == 0 {
		return false
	}
	s := l.At(l.Find(offset))
	return remote.RecordsLoss(s) && s.End >= p.Log().SegmentEnd(offset)
}

// SkipUploadedBeginning moves the local start of a single replica behind the first records that its disk
// has lost, as far as the bucket has them. People delete old segment files to free a disk, so that must
// neither raise an alarm nor make the repair download them again. It blocks.
func (p *Partition) SkipUploadedBeginning() error {
	l, log := p.RemoteList(), p.Log()
	if l.Len() == 0 || !p.isOnlyReplica() {
		return nil
	}
	for {
		start, losses := log.LogStart(), engine.Losses(log)
		i := slices.IndexFunc(losses, func(loss engine.Loss) bool { return loss.From <= start && start < min(loss.To, l.End()) })
		if i < 0 {
			return nil
		}
		to := min(losses[i].To, l.End(), log.LogEnd())
		if to <= start {
			return nil
		}
		if err := log.DeleteBefore(to); err != nil {
			return err
		}
		p.table.o.Log.Info("the first segment files are missing, and the bucket serves their records",
			"topic", p.Topic.Name, "partition", p.Index, "from", start, "to", to-1)
	}
}

func (p *Partition) isOnlyReplica() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.state != nil && len(p.mu.state.Replicas) == 1
}

// BucketMayRepair reports whether the disk lacks a range of records that lies wholly in the bucket.
func (p *Partition) BucketMayRepair() bool {
	l := p.RemoteList()
	isUploaded := func(loss engine.Loss) bool { return loss.From < loss.To && loss.To <= l.End() }
	return l.Len() > 0 && p.Log().Damaged() && slices.ContainsFunc(engine.Losses(p.Log()), isUploaded)
}

// SkipUploadedDamage moves the local start to the end of the list if that lies inside a missing range.
// The bucket cannot repair such a range as a whole. Its caller is about to fill it, which would abort
// the transactions whose markers are in the uploaded part. It blocks.
func (p *Partition) SkipUploadedDamage() error {
	l, log := p.RemoteList(), p.Log()
	hasListEnd := func(loss engine.Loss) bool { return loss.From < l.End() && l.End() < loss.To }
	if l.Len() == 0 || log.Failed() || !slices.ContainsFunc(engine.Losses(log), hasListEnd) {
		return nil
	}
	return log.DeleteBefore(l.End())
}

// MayStillHeal reports whether another replica may have records for the fillers of a leader. absent lists
// the followers that it cannot ask. Each subscription of a follower requests a round of healing, so all
// of them have been asked when none is absent and no round is due.
func (p *Partition) MayStillHeal() (mayHeal bool, absent []int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range p.mu.state.Replicas {
		if id != p.table.o.NodeID && !p.mu.leading.hasStreamTo(id) {
			absent = append(absent, id)
		}
	}
	rs := &p.table.repairs
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return len(absent) > 0 || rs.byReplica[p] != nil, absent
}

// hasStreamTo reports whether a follower has subscribed, and is still connected. l may be nil.
func (l *leading) hasStreamTo(id int32) bool {
	if l == nil {
		return false
	}
	f := l.follower(id)
	return f != nil && f.subscribed && f.sub != nil
}
