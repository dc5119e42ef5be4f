package balance

import "slices"

// evenLeaders evens out the preferred leaders by another order of replicas, which copies nothing.
func (l *layout) evenLeaders() {
	n := len(l.ids)
	follows := make([]int32, n*n) // partitions whose order may change, at the index leader*n+follower
	count := func(p *part, sign int32) {
		for _, follower := range p.on[1:] {
			follows[p.on[0]*n+follower] += sign
		}
	}
	for i := range l.parts {
		if p := &l.parts[i]; l.mayReorder(p) {
			count(p, 1)
		}
	}
	l.evenOut(l.leaders, func(from, to int) bool { return follows[from*n+to] > 0 }, func(from, to int) {
		var best *part
		found := 0
		l.search(from, func(index int32) bool {
			if p := &l.parts[index]; p.on[0] == from && slices.Contains(p.on, to) && l.mayReorder(p) {
				found++
				if best == nil || p.leadChange(from, to) < best.leadChange(from, to) {
					best = p
				}
			}
			return found < l.sample
		})
		count(best, -1)
		at := slices.Index(best.on, to)
		best.on[0], best.on[at] = to, from
		best.slot[0], best.slot[at] = best.slot[at], best.slot[0]
		l.leaders[from]--
		l.leaders[to]++
		count(best, 1)
	})
}

// leadChange returns the change of the number of partitions whose leader the plan changes.
func (p *part) leadChange(from, to int) int {
	switch p.was[0] {
	case from:
		return 1
	case to:
		return -1
	}
	return 0
}

func (l *layout) mayReorder(p *part) bool {
	return len(p.on) > 1 && (!l.drain || slices.ContainsFunc(p.on, func(node int) bool { return p.copied(node) == 1 }))
}

// exchangeForLeaders helps where no order of replicas does, as on a node with many partitions of one
// replica. A node with too many leaders gives one away, and takes a follower in return. It reports
// whether it has changed anything.
func (l *layout) exchangeForLeaders() (changed bool) {
	for _, from := range l.open {
		for _, to := range l.open {
			for l.leaders[from]-l.leaders[to] >= 2 && l.hasEdge(from, to) {
				leader, ok := l.cheapestInRole(from, to, true)
				if !ok {
					break
				}
				if l.replicas[from] <= l.replicas[to] {
					follower, ok := l.cheapestInRole(to, from, false)
					if !ok {
						break
					}
					l.move(follower, to, from)
				}
				l.move(leader, from, to)
				changed = true
			}
		}
	}
	return changed
}

// cheapestInRole returns a leader or a follower that can move between two nodes at a low cost.
func (l *layout) cheapestInRole(from, to int, leads bool) (index int32, ok bool) {
	found := 0
	l.search(from, func(candidate int32) bool {
		if p := &l.parts[candidate]; (p.on[0] == from) == leads && l.mayMove(p, from, to) {
			found++
			if !ok || p.cost(from, to) < l.parts[index].cost(from, to) {
				index, ok = candidate, true
			}
		}
		return found < l.sample
	})
	return index, ok
}
