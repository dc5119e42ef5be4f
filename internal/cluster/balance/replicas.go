package balance

import (
	"cmp"
	"math"
	"slices"
)

// placeForced moves the replicas that cannot stay: those on leaving nodes, and those in a rack that
// has two replicas more than another one. Large partitions come first, so that small ones fill gaps.
func (l *layout) placeForced(names []Partition) error {
	var forced []int32
	for i := range l.parts {
		if _, _, found := l.forcedMove(&l.parts[i]); found {
			forced = append(forced, int32(i))
		}
	}
	slices.SortStableFunc(forced, func(a, b int32) int { return cmp.Compare(l.parts[b].size, l.parts[a].size) })
	for _, index := range forced {
		p := &l.parts[index]
		for from, to, found := l.forcedMove(p); found; from, to, found = l.forcedMove(p) {
			if to < 0 {
				return &TooFewNodesError{names[index].Topic, names[index].Number, len(p.on)}
			}
			l.move(index, from, to)
		}
	}
	return nil
}

// forcedMove returns the next move that a partition needs. to is -1 if no node can take the replica.
func (l *layout) forcedMove(p *part) (from, to int, found bool) {
	if at := slices.IndexFunc(p.on, func(node int) bool { return l.state[node] == Leaving }); at >= 0 {
		return p.on[at], l.bestTarget(p), true
	}
	from, most := -1, 1
	for _, node := range p.on {
		if l.state[node] != Open || !l.mayLeave(p, node) {
			continue
		}
		if count := l.inRack(p, node); count > most || (count == most && from >= 0 && l.replicas[node] > l.replicas[from]) {
			from, most = node, count
		}
	}
	if from < 0 || l.oneRack {
		return 0, 0, false
	}
	to = l.bestTarget(p)
	return from, to, to >= 0 && l.inRack(p, to)+2 <= most
}

// bestTarget returns the open node for one more replica of a partition, or -1.
func (l *layout) bestTarget(p *part) int {
	best, bestInRack := -1, 0
	for _, to := range l.open {
		if slices.Contains(p.on, to) {
			continue
		}
		inRack := 0
		for _, other := range p.on {
			if l.rack[other] == l.rack[to] && l.state[other] != Leaving {
				inRack++
			}
		}
		if best < 0 || cmp.Or(inRack-bestInRack, l.replicas[to]-l.replicas[best], cmp.Compare(l.bytes[to], l.bytes[best])) < 0 {
			best, bestInRack = to, inRack
		}
	}
	return best
}

// evenOut shifts units between open nodes until no chain of shifts leads from a node to one that has
// two units fewer. Then no assignment is more even. shift must update load.
func (l *layout) evenOut(load []int, canShift func(from, to int) bool, shift func(from, to int)) {
	previous := make([]int, len(l.ids))
	// A node is settled when no chain from it helps. Later chains neither pass it nor end there.
	unsettled := slices.Clone(l.open)
	var reached []int
	for len(unsettled) > 1 {
		top, least := unsettled[0], math.MaxInt
		for _, node := range unsettled {
			previous[node], least = -1, min(least, load[node])
			if load[node] > load[top] {
				top = node
			}
		}
		if load[top]-least < 2 {
			return
		}
		// The search is breadth-first. A shortest chain never asks one partition for two shifts that
		// exclude each other.
		end := top
		previous[top], reached = top, append(reached[:0], top)
		for i := 0; i < len(reached) && load[end] > least; i++ {
			for _, to := range unsettled {
				if previous[to] < 0 && canShift(reached[i], to) {
					previous[to], reached = reached[i], append(reached, to)
					if load[to] < load[end] {
						end = to
					}
				}
			}
		}
		if load[top]-load[end] < 2 {
			unsettled = slices.DeleteFunc(unsettled, func(node int) bool { return previous[node] >= 0 })
			continue
		}
		for to := end; to != top; to = previous[to] {
			shift(previous[to], to)
		}
	}
}

// smallSize is the size in bytes below which the topic of a replica matters more than its size.
const smallSize = 1 << 20

// moveBest moves one of the cheapest replicas between two nodes. It prefers a size that brings both
// nodes to the mean with their remaining moves, and a topic of which the source has more replicas.
// ok is false if no replica can move.
func (l *layout) moveBest(from, to int) (index int32, ok bool) {
	cost, ok := l.cheapest(from, to)
	if !ok {
		return 0, false
	}
	gives := (float64(l.bytes[from]) - l.meanBytes) / max(1, float64(l.replicas[from])-l.meanReplicas)
	takes := (l.meanBytes - float64(l.bytes[to])) / max(1, l.meanReplicas-float64(l.replicas[to]))
	ideal, usual := (gives+takes)/2, l.meanBytes/l.meanReplicas+smallSize
	best := math.Inf(1)
	found := 0
	examined := 0
	l.search(from, func(candidate int32) bool {
		if p := &l.parts[candidate]; p.cost(from, to) == cost && l.mayMove(p, from, to) {
			score := math.Abs(float64(p.size)-ideal) / usual
			if t := p.topic; t.on != nil {
				share := max(1, float64(t.replicas)/float64(len(l.open)))
				score -= float64(t.on[from]-t.on[to]-1) / share * (float64(p.size) + smallSize) / usual
			}
			found++
			if score < best {
				best, index = score, candidate
			}
		}
		examined++
		return found == 0 || (found < l.sample && examined < 8*l.sample)
	})
	l.move(index, from, to)
	return index, true
}

// saveMoves lowers the number of copied replicas, and keeps the counts as even as they are. It applies
// cycles of moves with a negative cost until none is left, as for a flow of minimum cost.
func (l *layout) saveMoves() {
	for {
		cycle := l.negativeCycle()
		if cycle == nil || !l.applyCycle(cycle) {
			return
		}
	}
}

// step is one edge of a cycle. Without a move, it lets two nodes whose counts differ by one trade
// these counts: the node from ends with a replica more, and the node to with one fewer.
type step struct {
	from, to int
	moves    bool
}

// cheapestStep returns the cheapest edge between two nodes.
func (l *layout) cheapestStep(from, to int) (s step, cost int, ok bool) {
	cost, ok = l.cheapest(from, to)
	if l.replicas[to] == l.replicas[from]+1 && (!ok || cost > 0) {
		return step{from, to, false}, 0, true
	}
	return step{from, to, true}, cost, ok
}

// negativeCycle finds a cycle with a negative cost by the algorithm of Bellman and Ford, or nil.
func (l *layout) negativeCycle() []step {
	distance, via := make([]int, len(l.ids)), make([]step, len(l.ids))
	last := -1
	for range len(l.open) + 1 {
		last = -1
		for _, from := range l.open {
			for _, to := range l.open {
				if s, cost, ok := l.cheapestStep(from, to); ok && distance[from]+cost < distance[to] {
					distance[to] = distance[from] + cost
					via[to] = s
					last = to
				}
			}
		}
		if last < 0 {
			return nil
		}
	}
	for range l.open {
		last = via[last].from // leads into the cycle
	}
	cycle := []step{via[last]}
	for at := via[last].from; at != last; at = via[at].from {
		cycle = append(cycle, via[at])
	}
	return cycle
}

// applyCycle makes the moves of a cycle. Two of its edges may rest on one partition and exclude each
// other. It then takes the moves back and returns false.
func (l *layout) applyCycle(cycle []step) bool {
	var undo []func()
	total, complete := 0, true
	for _, s := range cycle {
		if !s.moves {
			continue
		}
		index, ok := l.moveBest(s.from, s.to)
		complete = ok
		if !ok {
			break
		}
		total += l.parts[index].cost(s.from, s.to)
		undo = append(undo, func() { l.move(index, s.to, s.from) })
	}
	if complete && total < 0 {
		return true
	}
	for _, back := range slices.Backward(undo) {
		back()
	}
	return false
}
