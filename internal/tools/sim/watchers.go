package sim

import "github.com/millrace/millrace/replica"

// A watcher stands for a fetch session that has all records of a replica, and does not read it again
// until the replica reports a change.
type watcher struct {
	waiter replica.ReadWaiter
	p      *replica.Partition
	seen   watchedState
	told   bool
}

// watchedState has everything on which a read at the high watermark depends.
type watchedState struct {
	leaderEpoch                       int32
	leads, follows, isolated, removed bool
	highWatermark, logStart           int64
	awaitsFlush                       bool
}

func watchedStateOf(p *replica.Partition) watchedState {
	s := watchedState{follows: p.Follows(), isolated: p.Isolated(), removed: p.Removed(), highWatermark: p.HighWatermark(), logStart: p.LogStart()}
	s.leaderEpoch, s.leads = p.Leads()
	s.awaitsFlush = p.Acknowledged() > s.highWatermark
	return s
}

func (x *watcher) Changed()                { x.told = true }
func (x *watcher) Parked() *replica.Parked { return nil }

// checkWatcher fails if the node's replica has changed without telling its watcher. A watcher
// that has been told is removed.
func (n *node) checkWatcher() {
	p, x := n.partition(), n.watcher
	if x != nil && x.p == p && !x.told {
		if now := watchedStateOf(p); now != x.seen {
			n.w.fail("a fetch session learns of each change: broker %d went from %+v to %+v", n.id, x.seen, now)
		}
		return
	}
	if x != nil {
		x.p.Leave(&x.waiter)
	}
	n.watcher = nil
}

// watchReplica watches a replica that has just served a read. It is open, so another read does not
// change the course of the run.
func (n *node) watchReplica(p *replica.Partition) {
	o := replica.ReadOptions{Offset: p.HighWatermark(), LeaderEpoch: -1, LastFetchedEpoch: -1, Followers: true}
	var r replica.ReadResult
	if n.watcher != nil || p.Read(&o, &r) != nil {
		return
	}
	x := &watcher{p: p, seen: watchedStateOf(p)}
	if p.Watch(&x.waiter, replica.WatchOptions{Watcher: x, Offset: o.Offset}, &r) {
		n.watcher = x
	}
}
