package group

import (
	"encoding/binary"
	"slices"
)

// simpleAssignor is the name of the only assignor of share groups.
const simpleAssignor = "simple"

// pool has the partitions of the topics with the same subscribers. Each pool is divided by itself.
type pool struct {
	partitions slots
	members    []int // indexes in epochGroup.order
}

// plan divides the partitions that have a state into pools.
func (g *shareGroup) plan() plan {
	var lists []*topicList
	users, old := map[*topicList][]int{}, make([]slots, len(g.order))
	for i, m := range g.order {
		if users[m.data] == nil {
			lists = append(lists, m.data)
		}
		users[m.data], old[i] = append(users[m.data], i), m.target
	}
	var pools []*pool
	im, byLists := g.shard.image(), map[string]*pool{}
	for run := range g.ready.runs() {
		t := im.TopicByID(topicID(run[0].set))
		if t == nil || g.wanted[t.Name] == 0 {
			continue
		}
		var key []byte
		for i, l := range lists {
			if l.has(t.Name) {
				key = binary.BigEndian.AppendUint32(key, uint32(i))
			}
		}
		p := byLists[string(key)]
		if p == nil {
			p = new(pool)
			for i := range slices.Chunk(key, 4) {
				p.members = append(p.members, users[lists[binary.BigEndian.Uint32(i)]]...)
			}
			byLists[string(key)], pools = p, append(pools, p)
		}
		p.partitions = append(p.partitions, run...)
	}
	result := plan{work: len(old) + g.targeted}
	for _, p := range pools {
		result.slots += p.sharing() * len(p.partitions)
	}
	result.work += result.slots
	result.compute = func() []slots {
		targets, first := make([]slots, len(old)), 0
		for _, p := range pools {
			p.divide(old, targets, first)
			first += len(p.partitions)
		}
		for i := range targets {
			targets[i] = sortSlots(targets[i])
		}
		return targets
	}
	return result
}

// sharing returns the number of members of each partition. It is the least one that gives every
// member a partition.
func (p *pool) sharing() int { return (len(p.members) + len(p.partitions) - 1) / len(p.partitions) }

// divide appends the partitions of the pool to the targets of its members. Their numbers differ by
// at most one, and members keep their old partitions as far as that allows. The surplus goes to the
// members from first on, so that it does not go to the same ones in each pool.
func (p *pool) divide(old, targets []slots, first int) {
	sharing, members := p.sharing(), len(p.members)
	least, surplus := sharing*len(p.partitions)/members, sharing*len(p.partitions)%members
	load, holders := make([]int, members), make([][]int, len(p.partitions))
	give := func(m, at int) bool {
		if len(holders[at]) == sharing || slices.Contains(holders[at], m) {
			return false
		}
		if load[m]++; load[m] > least {
			surplus--
		}
		holders[at], targets[p.members[m]] = append(holders[at], m), append(targets[p.members[m]], p.partitions[at])
		return true
	}
	for _, most := range []int{least, least + 1} {
		for m := range members {
			for rest := old[p.members[m]]; len(rest) > 0 && load[m] < most && (load[m] < least || surplus > 0); rest = rest[1:] {
				if at, ok := slices.BinarySearchFunc(p.partitions, rest[0], compareSlots); ok {
					give(m, at)
				}
			}
		}
	}
	for _, most := range []int{least, least + 1} {
		open := 0 // earlier partitions have all their members
		for i := range members {
			m := (first + i) % members
			for open < len(holders) && len(holders[open]) == sharing {
				open++
			}
			for at := open; at < len(holders) && load[m] < most; at++ {
				give(m, at)
			}
		}
	}
}
