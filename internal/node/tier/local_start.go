package tier

import (
	"sync"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
)

// localStarts tells the controller from which offsets the disks have the records of tiered
// partitions. With that it turns tiering off without a loss (meta/remote_local.go).
type localStarts struct {
	s *Service

	mu      sync.Mutex
	sending map[*replica.Partition]bool // a request with the start of this replica is on its way
}

// areRecorded reports whether a list gets local starts.
func (ls *localStarts) areRecorded(l *meta.RemoteList) bool {
	return l.Len() > 0 && ls.s.image.Load().Level() >= meta.LocalStartLevel
}

func localStartChange(l *meta.RemoteList, broker int32, start int64) *meta.RemoteChange {
	record := meta.LocalStartRecord{TopicID: l.TopicID, Partition: l.Partition, Broker: broker, Start: start}
	return &meta.RemoteChange{Local: &meta.LocalStartChange{LocalStartRecord: record, Generation: l.Generation}}
}

// mayBeginAt reports whether the controller knows that this replica may lack the records below an
// offset. Otherwise it tells the controller, and calls Partition.Downloaded afterwards.
func (ls *localStarts) mayBeginAt(p *replica.Partition, l *meta.RemoteList, offset int64) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	switch now := p.RemoteList(); {
	case ls.sending[p] || now.Generation != l.Generation:
		return false
	case !ls.areRecorded(now):
		return true
	default:
		if start, known := now.LocalStart(ls.s.o.NodeID); known && start >= offset {
			return true
		}
	}
	ls.sendLocked(p, l, offset)
	return false
}

func (ls *localStarts) sendLocked(p *replica.Partition, l *meta.RemoteList, start int64) {
	ls.sending[p] = true
	finish := func() {
		ls.mu.Lock()
		delete(ls.sending, p)
		ls.mu.Unlock()
		p.Downloaded()
	}
	ls.s.o.Go(func() {
		ls.s.o.Commit(localStartChange(l, ls.s.o.NodeID, start), func(err error) {
			if err != nil {
				ls.s.o.After(retryAfter, finish)
			} else {
				ls.s.o.Go(finish)
			}
		})
	})
}

// check corrects the start of this replica in its list. It differs after a restore or an upgrade,
// and after the replica was copied again.
func (ls *localStarts) check(p *replica.Partition) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	start, end := p.Log().LogStart(), p.Log().LogEnd()
	l := p.RemoteList()
	if !ls.areRecorded(l) || ls.sending[p] {
		return
	}
	all, known := l.LocalStart(meta.AllReplicas)
	recorded, _ := l.LocalStart(ls.s.o.NodeID)
	start = min(max(start, all), l.End())
	switch {
	case !known && leads(p):
		ls.s.retention.add(p, false)
	case !known:
	case start > recorded, start < recorded && end > recorded: // a shorter log may wait for its reset
		ls.sendLocked(p, l, start)
	}
}

// raise returns the request with which a leader allows the next step of local retention, or nil.
func (ls *localStarts) raise(p *replica.Partition, c *config.TopicConfig) (*meta.RemoteChange, error) {
	l, log := p.RemoteList(), p.Log()
	if !ls.areRecorded(l) {
		return nil, nil
	}
	all, known := l.LocalStart(meta.AllReplicas)
	if !known {
		all = l.Start
	}
	start, err := engine.SegmentsOf(log).KeptFrom(ls.s.o.Now(), min(l.End(), p.HighWatermark()), c.LocalRetentionMs, c.LocalRetentionBytes)
	if err != nil {
		return nil, err
	}
	if local := log.LogStart(); start <= local {
		start = keptFromBelow(l, all, local, log.Size(), c, ls.s.retentionTime())
	}
	if known && start <= all {
		return nil, nil
	}
	return localStartChange(l, meta.AllReplicas, start), nil
}

// keptFromBelow applies local retention to the segments of a list from all up to the start of a
// leader that lacks them. size is that of the leader's log. It returns the first offset that stays.
func keptFromBelow(l *meta.RemoteList, all, local, size int64, c *config.TopicConfig, wall int64) int64 {
	for end := min(local, l.End()); end > all; {
		s := l.At(l.Find(end - 1))
		bySize := c.LocalRetentionBytes >= 0 && size >= c.LocalRetentionBytes
		byTime := c.LocalRetentionMs >= 0 && wall-s.MaxTimestamp > c.LocalRetentionMs
		if bySize || byTime {
			return end
		}
		end, size = s.Base, size+s.Bytes
	}
	return all
}
