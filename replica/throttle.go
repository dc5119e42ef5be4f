package replica

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// The settings of KIP-73. Those of brokers are rates in bytes a second. Those of topics list
// replicas as partition:broker, or * for all.
const (
	leaderRate       = "leader.replication.throttled.rate"
	followerRate     = "follower.replication.throttled.rate"
	leaderReplicas   = "leader.replication.throttled.replicas"
	followerReplicas = "follower.replication.throttled.replicas"
)

// throttle limits the records that this broker sends to replicas that are out of sync, such as
// those that a reassignment adds. A replica in sync never waits for it.
//
// The leader applies both rates: its own, and that of each follower. A follower could apply its
// rate only by reading more slowly, and would delay the other partitions on the connection. Several
// leaders of one follower divide its rate.
type throttle struct {
	plan atomic.Pointer[throttlePlan] // nil: no limits

	mu struct {
		sync.Mutex
		leader    allowance
		followers map[int32]*allowance
		held      []*subscription // subscriptions that wait for the next refill, in their order
		refilled  int64           // ms
	}
}

// throttlePlan holds the limits for this broker in one image. It is immutable.
type throttlePlan struct {
	// leader is the rate at which this broker sends, in bytes a second, or unlimited.
	leader int64
	// followers has the bytes a second that this broker sends to each follower. A follower that is
	// missing has no limit.
	followers        map[int32]int64
	leading, follows replicaLists // the throttled replicas, by topic
}

// unlimited is more than any network carries. Below it the sums of an allowance do not overflow.
const unlimited = 1 << 50

// replicaList is a parsed list of throttled replicas. It is immutable. Lists may have thousands of
// elements, and each frame to a follower looks one up.
type replicaList struct {
	text   string
	all    bool
	listed map[listedReplica]struct{}
}

type listedReplica struct{ partition, broker int32 }

func parseReplicaList(text string) *replicaList {
	l := &replicaList{text: text, all: strings.TrimSpace(text) == "*", listed: map[listedReplica]struct{}{}}
	for item := range strings.SplitSeq(text, ",") {
		partition, broker, _ := strings.Cut(strings.TrimSpace(item), ":")
		p, err1 := strconv.ParseInt(partition, 10, 32)
		b, err2 := strconv.ParseInt(broker, 10, 32)
		if err1 == nil && err2 == nil {
			l.listed[listedReplica{int32(p), int32(b)}] = struct{}{}
		}
	}
	return l
}

func (l *replicaList) has(partition, broker int32) bool {
	_, listed := l.listed[listedReplica{partition, broker}]
	return l.all || listed
}

// replicaLists holds the lists of one setting by topic.
type replicaLists map[wire.UUID]*replicaList

// add adds the list of a topic and returns it, or nil if text is empty. It reuses the list of the
// previous image if the text is the same.
func (ls replicaLists) add(id wire.UUID, text string, previous replicaLists) *replicaList {
	if text == "" {
		return nil
	}
	l := previous[id]
	if l == nil || l.text != text {
		l = parseReplicaList(text)
	}
	ls[id] = l
	return l
}

// planThrottle returns the limits in an image. It returns nil if no rate is set for this broker or
// its followers. previous is the plan of the previous image, or nil.
func planThrottle(im *meta.Image, self int32, previous *throttlePlan) *throttlePlan {
	all := im.Config(meta.Resource{Type: meta.BrokerResource})
	rate := func(broker int32, name string) int64 {
		text, set := im.Config(meta.Resource{Type: meta.BrokerResource, Name: strconv.Itoa(int(broker))})[name]
		if !set {
			text = all[name]
		}
		if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil && n >= 0 {
			return min(n, unlimited)
		}
		return unlimited
	}
	plan := &throttlePlan{leader: rate(self, leaderRate), followers: map[int32]int64{}, leading: replicaLists{}, follows: replicaLists{}}
	im.EachBroker(func(b *meta.Broker) bool {
		if r := rate(b.ID, followerRate); b.ID != self && r < unlimited {
			plan.followers[b.ID] = r
		}
		return true
	})
	if plan.leader == unlimited && len(plan.followers) == 0 {
		return nil
	}
	if previous == nil {
		previous = new(throttlePlan)
	}
	// By follower: the leaders of the throttled partitions that the follower lacks.
	leaders := map[int32][]int32{}
	im.EachTopic(func(t *meta.Topic) bool {
		plan.leading.add(t.ID, t.Config[leaderReplicas], previous.leading)
		l := plan.follows.add(t.ID, t.Config[followerReplicas], previous.follows)
		if l == nil {
			return true
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Leader == meta.NoLeader {
				continue
			}
			for _, id := range p.Replicas {
				if _, limited := plan.followers[id]; limited && !slices.Contains(p.ISR, id) && !slices.Contains(leaders[id], p.Leader) && l.has(int32(i), id) {
					leaders[id] = append(leaders[id], p.Leader)
				}
			}
		}
		return true
	})
	for id, several := range leaders {
		if r := plan.followers[id]; r > 0 {
			plan.followers[id] = max(r/int64(len(several)), 1)
		}
	}
	return plan
}

// limits reports which of the two rates apply to a subscription.
func (plan *throttlePlan) limits(sub *subscription) (leader, follower bool) {
	id := sub.p.Topic.ID
	index := sub.p.Index
	to := sub.sender.o.Follower
	if l, listed := plan.leading[id]; listed && plan.leader < unlimited {
		leader = l.has(index, sub.p.table.o.NodeID)
	}
	if l, listed := plan.follows[id]; listed {
		if _, limited := plan.followers[to]; limited {
			follower = l.has(index, to)
		}
	}
	return leader, follower
}

// allowance is the number of thousandths of a byte that may still be sent. In this unit a rate in
// bytes a second adds its own value each millisecond. A batch that exceeds the allowance makes it
// negative.
type allowance int64

// refill adds the allowance of some milliseconds. At most the allowance of one second is kept.
func (a *allowance) refill(rate, ms int64) {
	*a = min(*a+allowance(rate*ms), allowance(rate*1000))
}

// holds reports whether a follower has to wait for the next refill, and whether charge has to count
// the records that are sent to it now. It takes Partition.mu.
func (t *throttle) holds(sub *subscription) (wait, charged bool) {
	plan := t.plan.Load()
	if plan == nil {
		return false, false
	}
	leader, follower := plan.limits(sub)
	if (!leader && !follower) || sub.p.inMaximalISR(sub.sender.o.Follower) {
		return false, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if (!leader || t.mu.leader > 0) && (!follower || t.follower(sub) > 0) {
		return false, true
	}
	if !sub.held {
		sub.held = true
		t.mu.held = append(t.mu.held, sub)
	}
	return true, false
}

// follower returns the allowance of a subscription's follower. It is 0 before the first refill. The
// caller holds mu.
func (t *throttle) follower(sub *subscription) allowance {
	if a := t.mu.followers[sub.sender.o.Follower]; a != nil {
		return *a
	}
	return 0
}

// charge counts the bytes that were sent to a replica out of sync.
func (t *throttle) charge(sub *subscription, bytes int) {
	plan := t.plan.Load()
	if plan == nil {
		return
	}
	leader, follower := plan.limits(sub)
	t.mu.Lock()
	defer t.mu.Unlock()
	if leader {
		t.mu.leader -= allowance(bytes) * 1000
	}
	if a := t.mu.followers[sub.sender.o.Follower]; follower && a != nil {
		*a -= allowance(bytes) * 1000
	}
}

// refill adds the allowance since the last call, and returns the subscriptions that have waited for
// it.
func (t *throttle) refill(now int64) (held []*subscription) {
	plan := t.plan.Load()
	t.mu.Lock()
	defer t.mu.Unlock()
	ms := min(max(now-t.mu.refilled, 0), 1000)
	t.mu.refilled = now
	if plan == nil {
		t.mu.leader, t.mu.followers = 0, nil
	} else {
		t.mu.leader.refill(plan.leader, ms)
		old := t.mu.followers
		t.mu.followers = make(map[int32]*allowance, len(plan.followers))
		for id, rate := range plan.followers {
			a := old[id]
			if a == nil {
				a = new(allowance)
			}
			a.refill(rate, ms)
			t.mu.followers[id] = a
		}
	}
	held, t.mu.held = t.mu.held, nil
	for _, sub := range held {
		sub.held = false
	}
	return held
}

// Refill continues with the throttled replicas as far as their rates allow. It is called about ten
// times a second with the time in ms.
func (t *Table) Refill(now int64) {
	for _, sub := range t.throttle.refill(now) {
		sub.sender.again(sub)
	}
}

// inMaximalISR reports whether the high watermark waits for a replica, or will wait if a change of
// the ISR succeeds that was asked for. A demoted replica counts, too, because it may be needed at once.
func (p *Partition) inMaximalISR(replica int32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.leading != nil && (p.mu.leading.inMaximalISR(replica) || isDemotedCopy(p.table.image.Load(), p.mu.state, replica))
}
