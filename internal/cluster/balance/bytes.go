package balance

import (
	"cmp"
	"slices"
)

// leastTolerance is the difference in bytes between two nodes that never causes a move.
const leastTolerance = 64 << 20

// exchangeForBytes trades large replicas for small ones between nodes whose bytes differ too much. A
// leader is traded for a leader, so all counts stay. It reports whether it has changed anything.
func (l *layout) exchangeForBytes() (changed bool) {
	tolerance := max(int64(l.meanBytes/10), leastTolerance)
	order := slices.Clone(l.open)
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(l.bytes[b], l.bytes[a]) })
	for _, heavy := range order {
		for _, light := range slices.Backward(order) {
			if l.bytes[heavy]-l.bytes[light] > tolerance && l.hasEdge(heavy, light) && l.hasEdge(light, heavy) {
				changed = l.exchange(heavy, light, tolerance) || changed
			}
		}
	}
	return changed
}

// exchange trades replicas between two nodes until their difference is well within the tolerance, so
// that the growth of the next minutes does not ask for another plan. It also ends when one node has
// passed the mean, because a further trade with this node would have to be taken back.
func (l *layout) exchange(heavy, light int, tolerance int64) (changed bool) {
	// offers has the replicas of the light node, smallest first: by role, and by their cost plus one.
	var offers [2][3][]int32
	for _, index := range l.movableBySize(light, heavy) {
		p := &l.parts[index]
		queue := &offers[p.role(light)][p.cost(light, heavy)+1]
		*queue = append(*queue, index)
	}
	for _, index := range slices.Backward(l.movableBySize(heavy, light)) {
		p := &l.parts[index]
		difference := l.bytes[heavy] - l.bytes[light]
		if difference <= tolerance/2 || (changed && (float64(l.bytes[heavy]) <= l.meanBytes || float64(l.bytes[light]) >= l.meanBytes)) {
			break
		}
		if float64(p.size) < l.meanBytes/l.meanReplicas {
			break // many trades of small replicas would change little
		}
		queues := &offers[p.role(heavy)]
		for i, queue := range queues {
			if len(queue) > 0 && worthTrading(p.size, l.parts[queue[0]].size, difference) {
				l.move(index, heavy, light)
				l.move(queue[0], light, heavy)
				queues[i], changed = queue[1:], true
				break
			}
		}
	}
	return changed
}

// worthTrading reports whether the heavier of two nodes gets lighter by at least a quarter of the
// bytes that the trade copies.
func worthTrading(large, small, difference int64) bool {
	gain := min(large-small, difference-(large-small))
	return gain > 0 && gain >= (large+small)/4
}

// role returns 0 for the preferred leader and 1 for a follower.
func (p *part) role(node int) int { return min(slices.Index(p.on, node), 1) }

// movableBySize returns the partitions whose replica can move between two nodes, smallest first.
func (l *layout) movableBySize(from, to int) (list []int32) {
	for _, index := range l.held[from] {
		if l.mayMove(&l.parts[index], from, to) {
			list = append(list, index)
		}
	}
	slices.SortFunc(list, func(a, b int32) int { return cmp.Or(cmp.Compare(l.parts[a].size, l.parts[b].size), cmp.Compare(a, b)) })
	return list
}
