package group

import "math"

// stepCost is the number of groups and offsets that one step of a walk over all groups visits. Such
// a step takes some ten microseconds. A step never ends inside a group.
const stepCost = 64

// walk is one step of a walk over all groups, in the order of their ids. The first step has an
// empty from. It returns the from of the next step, or "" after the last group. visit returns the
// number of offsets that it has visited, and may remove the group.
func (s *Shard) walk(from string, visit func(g *group) (offsets int)) (next string) {
	return s.order.Walk(from, stepCost, func(id string) int { return 1 + visit(s.groups[id]) })
}

// eachGroup calls f for all groups, in the order of their ids.
func (s *Shard) eachGroup(f func(g *group)) {
	s.order.Walk("", math.MaxInt, func(id string) int {
		f(s.groups[id])
		return 0
	})
}

// allSteps runs a walk from its beginning to its end.
func allSteps(step func(from string) (next string)) {
	for next := step(""); next != ""; {
		next = step(next)
	}
}

// offsetCount returns the number of valid offsets.
func (g *group) offsetCount() (n int) {
	for _, partitions := range g.offsets {
		n += len(partitions)
	}
	return n
}
