package tier

import (
	"errors"
	"sync"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// maxRetaining is the number of partitions whose retention runs at the same time.
const maxRetaining = 2

// retention applies the retention of tiered partitions. It needs no bucket, so it also works during
// an outage. Local retention runs after each change of a list, and the total one when the owner asks.
type retention struct {
	s *Service

	mu      sync.Mutex
	queue   []*replica.Partition
	total   map[*replica.Partition]bool // holds the queued partitions
	running int
	moving  map[*replica.Partition]int64 // see beginMove
}

// Retain applies the retention of a partition in the background, and reports whether it does. It
// leaves a partition that was never tiered to the caller.
func (s *Service) Retain(p *replica.Partition) bool {
	if !p.Topic.Config().Tiered && p.RemoteList() == nil {
		return false
	}
	s.retention.add(p, true)
	return true
}

// MoveStart raises the start of a tiered partition that this broker leads. done runs on any
// goroutine, when the partition has the new start or the controller has refused it.
func (s *Service) MoveStart(p *replica.Partition, leaderEpoch int32, start int64, done func(error)) {
	trim := meta.RemoteTrim{RemoteStartRecord: meta.RemoteStartRecord{TopicID: p.Topic.ID, Partition: p.Index, Start: start}, LeaderEpoch: leaderEpoch}
	s.o.Commit(&meta.RemoteChange{Trim: &trim}, done)
}

func (r *retention) add(p *replica.Partition, total bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.total == nil {
		r.total = map[*replica.Partition]bool{}
		r.moving = map[*replica.Partition]int64{}
	}
	was, queued := r.total[p]
	r.total[p] = was || total
	if !queued {
		r.queue = append(r.queue, p)
	}
	if r.running < maxRetaining {
		r.running++
		r.s.o.Go(r.next)
	}
}

// next handles the first partition of the queue.
func (r *retention) next() {
	r.mu.Lock()
	if len(r.queue) == 0 || r.s.stopped() {
		r.running--
		r.mu.Unlock()
		return
	}
	p := r.queue[0]
	total := r.total[p]
	r.queue[0], r.queue = nil, r.queue[1:]
	delete(r.total, p)
	r.mu.Unlock()

	leaderEpoch, leads := p.Leads()
	start, bytesLeft := int64(-1), int64(0)
	_, err := p.Retain(r.s.o.Now())
	c := p.Topic.Config()
	var local *meta.RemoteChange
	if err == nil && leads && c.Tiered {
		local, err = r.s.starts.raise(p, c)
	}
	if err == nil && total && leads && c.Tiered {
		if start, bytesLeft, err = r.expiredTo(p, c); err == nil {
			err = r.rollOld(p, c)
		}
	}
	switch {
	case errors.Is(err, engine.ErrWait):
		p.WhenReady(func() { r.add(p, total) })
	case err != nil && !errors.As(err, new(wire.Code)) && !p.Log().Failed() && !p.Removed() && !r.s.stopped():
		r.s.o.Log.Error("retention has failed", "topic", p.Topic.Name, "partition", p.Index, "err", err)
	}
	// Apply queues the partition again, to delete the local records. After a refusal the next check
	// tries again.
	proceed := func(error) { r.s.o.Go(r.next) }
	switch before := r.beginMove(p, start); {
	case start > before:
		r.s.MoveStart(p, leaderEpoch, start, func(err error) {
			r.endMove(p, start)
			if err == nil && r.s.o.Expired != nil {
				r.s.o.Expired(p, start-before, bytesLeft)
			}
			proceed(err)
		})
	case local != nil:
		r.s.o.Commit(local, proceed)
	default:
		proceed(nil)
	}
}

// beginMove returns the start that a partition has, or is about to get. If the given start is higher,
// the caller moves it there and calls endMove. Two checks of a partition may run at once, and each
// deleted record must count only once.
func (r *retention) beginMove(p *replica.Partition, start int64) (before int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before = max(p.LogStart(), r.moving[p])
	if start > before {
		r.moving[p] = start
	}
	return before
}

func (r *retention) endMove(p *replica.Partition, start int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.moving[p] == start {
		delete(r.moving, p)
	}
}

// expiredTo returns the offset below which the total retention keeps no record. The size of the log
// is that of the list, plus the local bytes above it. With a limit of bytes, size is the part of it
// that remains.
func (r *retention) expiredTo(p *replica.Partition, c *config.TopicConfig) (start, size int64, err error) {
	log, wall := p.Log(), r.s.retentionTime()
	segments, l := engine.SegmentsOf(log), p.RemoteList()
	from, size := max(l.End(), log.LogStart()), l.Bytes()
	start = p.LogStart()
	if !c.CleanupDelete || p.Topic.Copy().ReadOnly() {
		return start, size, nil
	}
	bySize := c.RetentionBytes >= 0 && size+log.Size() >= c.RetentionBytes
	if bySize && from < log.LogEnd() {
		first, after, err := segments.From(from)
		if err != nil {
			return start, size, err
		}
		size += first.Bytes + after
	}
	expires := func(bytes, timestamp int64) bool {
		isOver := (bySize && size-bytes >= c.RetentionBytes) || (c.RetentionMs >= 0 && timestamp >= 0 && wall-timestamp > c.RetentionMs)
		if isOver {
			size -= bytes
		}
		return isOver
	}
	for i := range l.Len() {
		s := l.At(i)
		// A loss ages with the next segment, because a copy of the log may still have its records.
		if remote.RecordsLoss(s) && s.End < log.LogEnd() {
			size -= s.Bytes
			continue
		}
		if !expires(s.Bytes, s.MaxTimestamp) {
			return start, size, nil
		}
		start = s.End
	}
	if !bySize && !segments.MayBeOlder(r.s.o.Now(), c.RetentionMs) {
		return start, size, nil
	}
	for highWatermark := p.HighWatermark(); from < highWatermark; {
		s, _, err := segments.From(from)
		if err != nil || s.End > highWatermark || !expires(s.Bytes, s.LargestTimestamp) {
			return start, size, err
		}
		start, from = s.End, s.End
	}
	return start, size, nil
}

// rollOld closes an active segment that local retention would delete, so that it is uploaded.
func (r *retention) rollOld(p *replica.Partition, c *config.TopicConfig) error {
	log := p.Log()
	segments := engine.SegmentsOf(log)
	from := max(p.RemoteList().End(), log.LogStart())
	if c.CopyDisabled || from >= log.LogEnd() || (c.LocalRetentionBytes != 0 && !segments.MayBeOlder(r.s.o.Now(), c.LocalRetentionMs)) {
		return nil
	}
	s, _, err := segments.From(from)
	if err != nil || s.Sealed || (c.LocalRetentionBytes != 0 && r.s.o.Wall()-s.LargestTimestamp <= c.LocalRetentionMs) {
		return err
	}
	return log.Roll()
}

// expiryTime is the wall time for a deletion by time. While the clock is not trusted it is 0, at which
// nothing has expired.
func (s *Service) expiryTime() int64 {
	wall := s.o.Wall()
	if s.o.MayExpire == nil || s.o.MayExpire() {
		return wall
	}
	return 0
}

// retentionTime is expiryTime for the retention of segments, which continues after a jump of the clock.
func (s *Service) retentionTime() int64 {
	if wall := s.expiryTime(); wall != 0 || s.o.RetentionTime == nil {
		return wall
	}
	return s.o.RetentionTime()
}
