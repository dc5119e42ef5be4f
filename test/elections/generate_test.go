package elections

import (
	"iter"
	"math/rand/v2"
	"slices"
)

const newestLevel = 1<<15 - 1

var orders = [][3]int32{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}}

func faultsOf(m mode) []fault {
	if m == cached {
		return []fault{noFault, wiped, knownShort, silentlyShort, provablyShort, damaged, powerCut}
	}
	return []fault{noFault, wiped, knownShort, silentlyShort, provablyShort, damaged}
}

// events returns what can happen in a short history before all nodes end.
func events() (list [][]step) {
	for id := int32(1); id <= 3; id++ {
		others := -1 &^ maskOf(id)
		list = append(list,
			[]step{{action: write, mask: -1, amount: others}},                                                     // one disk is late
			[]step{{action: write, mask: -1, amount: maskOf(id)}},                                                 // only one disk has the record
			[]step{{action: crash, node: id}, {action: fence, node: id}, {action: write, mask: -1, amount: -1}},   // a commit without one node
			[]step{{action: shrink, node: id}, {action: write, mask: others, amount: others}, {action: tick}},     // the same for a running node
			[]step{{action: stop, node: id}, {action: start, node: id}, {action: run}, {action: store, node: id}}, // a restart
		)
	}
	return list
}

// pasts returns each sequence of up to length events.
func pasts(length int) [][]step {
	list := [][]step{nil}
	if length == 0 {
		return list
	}
	for _, event := range events() {
		for _, rest := range pasts(length - 1) {
			list = append(list, slices.Concat(event, rest))
		}
	}
	return list
}

// outages returns the ways in which all nodes end. The controller notices nothing, or fences them in
// any order, after a crash or a clean stop.
func outages() [][]step {
	each := func(a action, ids [3]int32) []step {
		return []step{{action: a, node: ids[0]}, {action: a, node: ids[1]}, {action: a, node: ids[2]}}
	}
	list := [][]step{each(crash, orders[0]), slices.Concat(each(stop, orders[0]), each(fence, orders[5]))}
	for _, order := range orders {
		list = append(list, slices.Concat(each(crash, order), each(fence, order)))
	}
	return list
}

// harms returns the places of a fault: on each node, the last record or all of them.
func harms(f fault) [][]step {
	if f == noFault {
		return [][]step{nil}
	}
	var list [][]step
	for id := int32(1); id <= 3; id++ {
		list = append(list, []step{{action: harm, node: id, amount: 1}}, []step{{action: harm, node: id, amount: 99}})
	}
	return list
}

// returns has the ways in which two nodes come back before the third. That one follows at once, or after
// all waits, in which a producer writes or does not.
func returns() (list [][]step) {
	for _, order := range orders {
		two := []step{{action: start, node: order[0]}, {action: run}, {action: start, node: order[1]}, {action: fence, node: order[2]}}
		for _, wait := range []step{{action: run, mask: 1}, {action: run, amount: 6}, {action: goOn}} {
			list = append(list, append(slices.Clone(two), wait))
		}
	}
	return list
}

// shortSetups returns the setups of three replicas. A minimum of 1 allows no late replica.
func shortSetups() (list []setup) {
	for _, s := range []setup{{mode: all, minISR: 2}, {mode: allButOne, minISR: 2}, {mode: all, minISR: 1}} {
		s.replicas, s.level = 3, newestLevel
		for _, s.fault = range faultsOf(s.mode) {
			list = append(list, s)
		}
		s.fault, s.powerFails = noFault, true
		list = append(list, s)
	}
	return list
}

// shortHistories enumerates all histories of shortSetups that consist of a commit, up to length
// events, an outage, at most one fault, and a return. Before a power cut, another topic is switched
// to fsync. Of the histories with a disk fault it takes each stride-th one.
func shortHistories(length, stride int) iter.Seq[history] {
	return func(yield func(history) bool) {
		count := 0
		for _, s := range shortSetups() {
			first, last := []step{{action: write, mask: -1, amount: -1}}, []step(nil)
			if s.powerFails {
				first = append(first, step{action: switchOtherTopic})
			}
			if s.fault == provablyShort || s.minISR == 1 {
				last = []step{{action: run}, {action: store, node: 1}, {action: store, node: 2}, {action: store, node: 3}}
			}
			for steps := range product([][]step{first}, pasts(length), [][]step{last}, outages(), harms(s.fault), returns()) {
				count++
				if (s.fault == noFault || count%stride == 0) && !yield(history{s, steps}) {
					return
				}
			}
		}
	}
}

// survivorHistories enumerates the histories with a minimum of 1 in which one member of the ISR
// keeps running, while the controllers and the other two members crash. The new controller fences
// or registers those two before the first heartbeat of the survivor, and may fence that one, too.
// Of the histories with a disk fault it takes each stride-th one.
func survivorHistories(stride int) iter.Seq[history] {
	ends := func(id int32) [][]step {
		return [][]step{{{action: fence, node: id}}, {{action: start, node: id}}, {{action: startSlowly, node: id}}}
	}
	return func(yield func(history) bool) {
		count := 0
		for _, f := range faultsOf(all) {
			for _, order := range orders {
				survivor := order[0]
				a, b := order[1], order[2]
				outage := []step{{action: start, node: 1}, {action: start, node: 2}, {action: start, node: 3}, {action: run, mask: 1},
					{action: writeAlone}, {action: crash, node: a}, {action: crash, node: b}, {action: newController}}
				mayExpire := [][]step{nil, {{action: fence, node: survivor}}}
				last := []step{{action: start, node: survivor}, {action: goOn}}
				for steps := range product(pasts(1), [][]step{outage}, harms(f), ends(a), mayExpire, ends(b), [][]step{last}) {
					count++
					if (f == noFault || count%stride == 0) && !yield(history{setup{fault: f, replicas: 3, minISR: 1, level: newestLevel}, steps}) {
						return
					}
				}
			}
		}
	}
}

// product yields each concatenation of one choice from each list.
func product(lists ...[][]step) iter.Seq[[]step] {
	return func(yield func([]step) bool) {
		if len(lists) == 0 {
			yield(nil)
			return
		}
		for head := range product(lists[:len(lists)-1]...) {
			for _, last := range lists[len(lists)-1] {
				if !yield(slices.Concat(head, last)) {
					return
				}
			}
		}
	}
}

// longHistories draws histories by seed.
func longHistories(seed uint64, count int) iter.Seq[history] {
	return func(yield func(history) bool) {
		for i := range count {
			r := rand.New(rand.NewPCG(seed, uint64(i)))
			s := drawSetup(r)
			if !yield(history{s, slices.Concat(drawPast(r, s), drawOutage(r, s))}) {
				return
			}
		}
	}
}

func choose[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func drawSetup(r *rand.Rand) setup {
	s := setup{mode: choose(r, all, all, allButOne, allButOne, allButOne, cached), replicas: choose(r, 2, 3, 3, 3, 3, 5)}
	s.fault = choose(r, faultsOf(s.mode)...)
	s.minISR = choose(r, 1, 2, 2, 2, s.replicas/2+1)
	s.moves = r.IntN(5) == 0
	s.level = choose[int16](r, 10, 11, 12, newestLevel, newestLevel, newestLevel, newestLevel)
	s.powerFails = r.IntN(4) == 0 && (s.mode != cached || s.fault == noFault)
	return s
}

func drawPast(r *rand.Rand, s setup) (steps []step) {
	ids := s.ids()
	slow := choose(r, ids...)
	most := func() int { return -1 &^ maskOf(choose(r, 0, 0, 0, choose(r, ids...))) }
	for range 10 + r.IntN(70) {
		id := choose(r, ids...)
		switch x := r.IntN(100); {
		case x < 22:
			steps = append(steps, step{action: write, mask: most(), amount: most() &^ maskOf(choose(r, slow, slow, 0))})
		case x < 25:
			for _, id := range ids {
				steps = append(steps, step{action: crash, node: id})
			}
		case x < 27:
			steps = append(steps, step{action: run, mask: r.IntN(2), amount: r.IntN(6)})
		case x < 29:
			steps = append(steps, step{action: harm, node: id, amount: choose(r, -1, 1, 2, 99)})
		case x < 32 && s.moves:
			steps = append(steps, step{action: reassign, mask: choose(r, 0, maskOf(without(ids, id)...), maskOf(without(ids[1:], id)...)|maskOf(1))})
		case x < 33 && s.mode == allButOne && s.moves:
			steps = append(steps, step{action: switchMode})
		case x == 33 && s.level == newestLevel:
			steps = append(steps, choose(r, step{action: switchToFsync, amount: r.IntN(len(fsyncSettings))}, step{action: switchOtherTopic}))
		case x == 33:
			steps = append(steps, step{action: choose(r, switchToFsync, switchOtherTopic)})
		case x < 36: // the controllers and all nodes but one
			for _, other := range without(ids, id) {
				steps = append(steps, step{action: crash, node: other})
			}
			steps = append(steps, step{action: newController})
		default:
			a := choose(r, catchUp, catchUp, catchUp, catchUp, start, start, start, start, start, report, report, report, tick, tick,
				store, store, crash, stop, fence, fence, shrink, pass, writeAlone, startSlowly, newController)
			steps = append(steps, step{action: a, node: id})
		}
	}
	return steps
}

// drawOutage ends all nodes. All but one return, and that one follows at any time.
func drawOutage(r *rand.Rand, s setup) (steps []step) {
	ids := s.ids()
	for _, i := range r.Perm(len(ids)) {
		steps = append(steps, step{action: crash, node: ids[i]})
		if r.IntN(2) == 0 {
			steps = append(steps, step{action: fence, node: ids[i]})
		}
	}
	steps = append(steps, step{action: harm, node: choose(r, ids...), amount: choose(r, -1, 1, 2, 99)})
	order := r.Perm(len(ids))
	if r.IntN(4) == 0 { // a start that ends at once
		first := ids[order[1]]
		steps = append(steps, step{action: start, node: first}, step{action: crash, node: first})
	}
	for _, i := range order[1:] {
		steps = append(steps, step{action: start, node: ids[i]}, step{action: run, amount: choose(r, 0, 0, 1)})
	}
	last := ids[order[0]]
	if r.IntN(4) == 0 {
		steps = append(steps, step{action: startSlowly, node: last}, step{action: run, mask: r.IntN(2), amount: r.IntN(never)})
	} else {
		steps = append(steps, step{action: fence, node: last}, choose(r, step{action: goOn}, step{action: run, mask: r.IntN(2), amount: r.IntN(7)}))
	}
	return steps
}
