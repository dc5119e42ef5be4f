package group

import (
	"cmp"
	"container/heap"
	"slices"
	"strings"
)

// maxBalanceRounds limits the passes over all topics when members have different subscriptions.
const maxBalanceRounds = 16

// uniformly spreads the partitions evenly, and moves few of them. If all members have the same
// topics, their loads differ by at most one, and no assignment with that property moves fewer.
func (a *assignment) uniformly() {
	a.keepTargets()
	if slices.ContainsFunc(a.topics, func(t assignedTopic) bool { return len(t.subscribers) < len(a.members) }) {
		a.balance()
	} else if len(a.topics) > 0 {
		a.fillQuotas()
	}
}

// keepTargets gives each member the partitions of its last target that it can still have.
func (a *assignment) keepTargets() {
	for member := range a.members {
		for run := range a.members[member].target.runs() {
			at, exists := slices.BinarySearchFunc(a.topics, run[0].set, func(t assignedTopic, set string) int { return strings.Compare(t.set, set) })
			if !exists {
				continue
			}
			t := &a.topics[at]
			if _, subscribed := slices.BinarySearch(t.subscribers, int32(member)); !subscribed {
				continue
			}
			for _, x := range run {
				if p := int(x.partition); 0 <= p && p < len(t.owners) && t.owners[p] == nobody {
					a.give(t, p, int32(member))
				}
			}
		}
	}
}

// assignedPartition is a partition in an assignment.
type assignedPartition struct {
	topic *assignedTopic
	index int
}

func (p assignedPartition) owner() int32 { return p.topic.owners[p.index] }

// fillQuotas is for members with the same topics. A member above its quota gives up partitions,
// first those without a replica in its rack. Free partitions go to members with room, first to
// those in the rack of a replica.
func (a *assignment) fillQuotas() {
	// In the order of the partition numbers a member keeps and gets a part of each topic.
	all := a.byPartitionNumber()
	quotas := a.quotas(len(all))
	for _, onlyRemote := range [...]bool{true, false} {
		for _, p := range slices.Backward(all) {
			if m := p.owner(); m != nobody && a.load[m] > quotas[m] && !(onlyRemote && a.isLocal(p, m)) {
				a.give(p.topic, p.index, nobody)
			}
		}
	}
	var everyone turns
	byRack := map[string]turns{}
	for i := range a.members {
		if a.load[i] < quotas[i] {
			everyone = append(everyone, int32(i))
			if a.members[i].rack.Valid {
				byRack[a.members[i].rack.Value] = append(byRack[a.members[i].rack.Value], int32(i))
			}
		}
	}
	hasRoom := func(m int32) bool { return a.load[m] < quotas[m] }
	for _, p := range all {
		for _, replica := range p.topic.Partitions[p.index].Replicas {
			if len(byRack) == 0 || p.owner() != nobody {
				break
			}
			if rack := a.rackOf(replica); len(byRack[rack]) > 0 {
				local := byRack[rack]
				a.give(p.topic, p.index, local.next(hasRoom))
				byRack[rack] = local
			}
		}
	}
	for _, p := range all {
		if p.owner() == nobody {
			a.give(p.topic, p.index, everyone.next(hasRoom))
		}
	}
}

// byPartitionNumber returns partition 0 of each topic, then partition 1, and so on.
func (a *assignment) byPartitionNumber() []assignedPartition {
	var all []assignedPartition
	for i := range a.topics {
		if len(a.topics[i].owners) > 0 {
			all = append(all, assignedPartition{&a.topics[i], 0})
		}
	}
	for i := 0; i < len(all); i++ {
		if p := all[i]; p.index+1 < len(p.topic.owners) {
			all = append(all, assignedPartition{p.topic, p.index + 1})
		}
	}
	return all
}

// quotas returns the number of partitions that each member gets. Members that are above the lower
// quota get the higher one first (KAFKA-18688).
func (a *assignment) quotas(partitions int) []int {
	each, extra := partitions/len(a.members), partitions%len(a.members)
	quotas := slices.Repeat([]int{each}, len(a.members))
	for _, above := range [...]bool{true, false} {
		for i := range quotas {
			if extra > 0 && a.load[i] > each == above {
				quotas[i]++
				extra--
			}
		}
	}
	return quotas
}

func (a *assignment) rackOf(broker int32) string {
	if b := a.image.Broker(broker); b != nil {
		return b.Rack
	}
	return ""
}

// isLocal reports whether a partition has a replica in the rack of a member.
func (a *assignment) isLocal(p assignedPartition, member int32) bool {
	rack := a.members[member].rack
	return rack.Valid && slices.ContainsFunc(p.topic.Partitions[p.index].Replicas, func(b int32) bool { return a.rackOf(b) == rack.Value })
}

// turns is a queue of members that get partitions in turn.
type turns []int32

// next returns the first member with room and moves it to the end, or returns nobody.
func (q *turns) next(hasRoom func(int32) bool) int32 {
	for len(*q) > 0 {
		m := (*q)[0]
		*q = (*q)[1:]
		if hasRoom(m) {
			*q = append(*q, m)
			return m
		}
	}
	return nobody
}

// balance is for members with different topics. Each free partition goes to the subscriber with the
// least load. Then partitions move from the busiest owners while that makes the loads more even.
func (a *assignment) balance() {
	// Topics with the least choice come first.
	order := make([]*assignedTopic, len(a.topics))
	for i := range order {
		order[i] = &a.topics[i]
	}
	slices.SortStableFunc(order, func(x, y *assignedTopic) int { return cmp.Compare(len(x.subscribers), len(y.subscribers)) })
	for _, t := range order {
		idle := a.byLoad(t.subscribers, 1)
		for p, owner := range t.owners {
			if owner == nobody {
				a.give(t, p, idle.top())
				idle.update(a.load[idle.top()])
			}
		}
	}
	for moved, round := true, 0; moved && round < maxBalanceRounds; round++ {
		moved = false
		for _, t := range order {
			moved = a.balanceTopic(t) || moved
		}
	}
}

// balanceTopic moves partitions of a topic, and reports whether it has moved one.
func (a *assignment) balanceTopic(t *assignedTopic) (moved bool) {
	var owners []int32
	owned := map[int32][]int{}
	for p, owner := range t.owners {
		if owned[owner] = append(owned[owner], p); len(owned[owner]) == 1 {
			owners = append(owners, owner)
		}
	}
	idle, busy := a.byLoad(t.subscribers, 1), a.byLoad(owners, -1)
	for len(busy) > 0 {
		from, to := busy.top(), idle.top()
		if a.load[from] < a.load[to]+2 {
			break
		}
		last := len(owned[from]) - 1
		a.give(t, owned[from][last], to)
		owned[from], moved = owned[from][:last], true
		idle.update(a.load[to])
		if last == 0 {
			heap.Pop(&busy)
		} else {
			busy.update(-a.load[from])
		}
	}
	return moved
}

// loadHeap has the member with the lowest key on top.
type loadHeap []memberLoad

type memberLoad struct {
	key    int
	member int32
}

// byLoad returns a heap with the lowest (sign is 1) or the highest (sign is -1) load on top.
func (a *assignment) byLoad(members []int32, sign int) loadHeap {
	h := make(loadHeap, len(members))
	for i, m := range members {
		h[i] = memberLoad{sign * a.load[m], m}
	}
	heap.Init(&h)
	return h
}

func (h loadHeap) top() int32 { return h[0].member }

// update changes the key of the top.
func (h *loadHeap) update(key int) {
	(*h)[0].key = key
	heap.Fix(h, 0)
}

func (h loadHeap) Len() int { return len(h) }

func (h loadHeap) Less(i, j int) bool {
	return h[i].key < h[j].key || (h[i].key == h[j].key && h[i].member < h[j].member)
}

func (h loadHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

func (h *loadHeap) Push(x any) { *h = append(*h, x.(memberLoad)) }

func (h *loadHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
