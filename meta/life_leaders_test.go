package meta

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/wire"
)

// leadership is the state of a leader for a partition in one leader epoch.
type leadership struct {
	// part is the newest state of the partition that the leader knows, from an image or an answer.
	part Partition
	// floor is the number of replicas in sync that the controller requires, by its last answer.
	floor  int
	start  int             // end of the leader's log when the epoch began
	acked  map[int32]int   // acknowledged by followers in this epoch
	synced map[int32]int   // the synced part of acked
	life   map[int32]int64 // broker epochs of these followers
	// proposed lists the members of all ISRs that the leader has proposed since the last partition
	// epoch.
	proposed []int32
	high     int // end of the committed records, as the leader counts them
}

// request is an AlterPartition request on its way.
type request struct {
	from   int32
	epoch  int64
	change ISRChange
}

// leading returns a node and one of the partitions that it believes to lead.
func (l *life) leading() (n *node, id partitionID, lead *leadership) {
	if n = l.pick(func(n *node) bool { return n.up && len(n.leads) > 0 }); n == nil {
		return nil, id, nil
	}
	ids := inOrder(n.leads)
	id = ids[l.r.IntN(len(ids))]
	return n, id, n.leads[id]
}

func inOrder[V any](m map[partitionID]V) []partitionID {
	return slices.SortedFunc(maps.Keys(m), func(a, b partitionID) int {
		if c := compare(a.topic, b.topic); c != 0 {
			return c
		}
		return int(a.number - b.number)
	})
}

func (l *life) append() {
	if n, id, lead := l.leading(); n != nil {
		for range 1 + l.r.IntN(3) {
			l.records++
			n.logs[id] = append(slices.Clip(n.logs[id]), l.records)
		}
		l.advance(n, id, lead)
	}
}

// fetch lets a follower copy records from its leader if both know the same epoch.
func (l *life) fetch() {
	n, id, lead := l.leading()
	if n == nil {
		return
	}
	f := l.pick(func(f *node) bool {
		t := f.image(l).TopicByID(id.topic)
		if !f.up || f.epoch < 0 || f == n || t == nil || t.Partition(id.number) == nil {
			return false
		}
		b, p := f.image(l).Broker(f.id), t.Partition(id.number)
		return b != nil && b.Epoch == f.epoch && p.Leader == n.id && p.LeaderEpoch == lead.part.LeaderEpoch && contains(p.Replicas, f.id)
	})
	if f == nil {
		return
	}
	log := n.logs[id]
	same := common(f.logs[id], log)
	if same < len(f.logs[id]) {
		l.happened["truncated"]++
		f.synced[id] = min(f.synced[id], same)
	}
	f.logs[id] = slices.Clip(log[:same+l.r.IntN(len(log)-same+1)])
	f.sync(l, id)
	lead.acked[f.id] = len(f.logs[id])
	lead.synced[f.id] = f.synced[id]
	lead.life[f.id] = f.epoch
	l.advance(n, id, lead)
}

// sync flushes a log if the node knows the topic as durable. Other topics are never flushed in this
// model.
func (n *node) sync(l *life, id partitionID) {
	if t := n.image(l).TopicByID(id.topic); t != nil && traceRules(n.image(l), t).Fsync {
		n.synced[id] = len(n.logs[id])
	}
}

func common(a, b []int) int {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// maximal returns the largest possible ISR.
func (lead *leadership) maximal() []int32 {
	all := slices.Clone(lead.part.ISR)
	for _, id := range lead.proposed {
		if !contains(all, id) {
			all = append(all, id)
		}
	}
	return all
}

// enough reports whether the leader may commit anything.
func (lead *leadership) enough(of TopicRules) bool {
	return len(lead.part.ISR) >= max(lead.part.MinISR(of.MinISR), lead.floor)
}

func (l *life) advance(n *node, id partitionID, lead *leadership) {
	of := traceRules(n.image(l), n.image(l).TopicByID(id.topic))
	if !lead.enough(of) {
		return
	}
	n.sync(l, id)
	end, have := len(n.logs[id]), lead.acked
	if of.Fsync {
		have = lead.synced
	}
	for _, m := range lead.maximal() {
		if m != n.id {
			end = min(end, have[m])
		}
	}
	lead.high = max(lead.high, end)
	if p := l.im.TopicByID(id.topic); p != nil && lead.part.LeaderEpoch < p.Partitions[id.number].LastUncleanEpoch {
		return // the unclean election loses all records that this leader acknowledges
	}
	if old := l.committed[id]; end > len(old) && l.im.TopicByID(id.topic) != nil {
		if common(old, n.logs[id]) < len(old) {
			l.fail("%d commits %v as leader of %v, where %v is committed", n.id, n.logs[id][:end], id, old)
		}
		l.committed[id] = slices.Clone(n.logs[id][:end])
		l.happened["committed"]++
		l.check()
	}
}

// propose lets a leader propose to add a follower that has caught up, or to remove one.
func (l *life) propose() {
	n, id, lead := l.leading()
	if n == nil {
		return
	}
	c := ISRChange{TopicID: id.topic, Partition: id.number, LeaderEpoch: lead.part.LeaderEpoch, PartitionEpoch: lead.part.PartitionEpoch}
	isr := slices.Clone(lead.part.ISR)
	for _, f := range lead.part.Replicas {
		acked, ok := lead.acked[f]
		if ok && !contains(isr, f) && acked >= lead.start && acked >= lead.high && l.r.IntN(3) > 0 {
			isr = append(isr, f)
		}
	}
	if len(isr) == len(lead.part.ISR) && l.r.IntN(4) == 0 {
		isr = pick(isr, func(m int32) bool { return m == n.id || l.r.IntN(2) == 0 })
	}
	if lead.part.Recovering && l.r.IntN(3) == 0 {
		isr, c.Recovering = []int32{n.id}, true
	}
	for _, m := range isr {
		epoch := n.epoch
		if m != n.id {
			var ok bool
			// In sync since before this epoch: name the broker epoch from the leader's image, or
			// none.
			if epoch, ok = lead.life[m]; !ok {
				epoch = -1
				if b := n.image(l).Broker(m); b == nil {
					return
				} else if l.r.IntN(2) == 0 {
					epoch = b.Epoch
				}
			}
		}
		c.ISR = append(c.ISR, Member{m, epoch})
	}
	for _, m := range isr {
		if !contains(lead.proposed, m) {
			lead.proposed = append(lead.proposed, m)
		}
	}
	l.requests = append(l.requests, request{n.id, n.epoch, c})
}

// deliver brings a request to the controller, or loses the request or its answer.
func (l *life) deliver() {
	if len(l.requests) == 0 {
		return
	}
	i := l.r.IntN(len(l.requests))
	q := l.requests[i]
	l.requests = slices.Delete(l.requests, i, i+1)
	if l.r.IntN(10) == 0 {
		return
	}
	rs, results, err := AlterPartition(l.im, q.from, q.epoch, []ISRChange{q.change}, l.rules)
	if err != nil {
		return
	}
	l.decide("isr", rs)
	l.happened["isr "+results[0].Code.String()]++
	n := l.nodes[q.from-1]
	lead := n.leads[partitionID{q.change.TopicID, q.change.Partition}]
	r := &results[0]
	if l.r.IntN(10) == 0 || !n.up || n.epoch != q.epoch || lead == nil || r.Code != wire.None || r.LeaderEpoch != lead.part.LeaderEpoch {
		return
	}
	if r.PartitionEpoch > lead.part.PartitionEpoch {
		lead.part.ISR = r.ISR
		lead.part.PartitionEpoch = r.PartitionEpoch
		lead.part.Recovering = r.Recovering
		lead.floor, lead.proposed = r.MinISR, nil
	}
}
