package sim

import "slices"

const (
	hourMs = 3_600_000
	// mostClockSteps limits how many hours a wall clock is wrong. The limit keeps all times positive
	// and below the day after which producers expire.
	mostClockSteps = 10
)

// wall returns the wall time of a broker in ms.
func (n *node) wall() int64 { return n.w.now + (mostClockSteps+n.clockSteps)*hourMs }

// setClocks sets the wall clock of one broker, or of all, back or forward by an hour. The time
// chooses, so that the event draws no random number.
func (w *world) setClocks() {
	nodes, by := w.nodes, int64(-1)
	if w.now%3 == 0 {
		by = 1
	}
	if w.now%4 == 0 {
		nodes = nodes[w.now/4%int64(len(nodes)):][:1]
	}
	if by > 0 || w.clocksDiffer() {
		w.clocksMisledAt = w.now
	}
	to := min(max(nodes[0].clockSteps+by, -mostClockSteps), mostClockSteps)
	for _, n := range nodes {
		n.clockSteps = to
	}
	w.sum.ClockSteps++
	w.tell("the wall clock of %d brokers, from broker %d on, is set to %+d h", len(nodes), nodes[0].id, to)
}

func (w *world) clocksDiffer() bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool { return n.clockSteps != w.nodes[0].clockSteps })
}

// mayTimeOut reports whether a coordinator may have aborted a transaction for its age. A coordinator
// that loads an open transaction knows only the wall time of its start.
func (w *world) mayTimeOut(began, timeout int64) bool {
	return w.now-began > timeout || w.clocksMisledAt >= began || w.clocksDiffer()
}
