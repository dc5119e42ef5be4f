package balance

import (
	"math"
	"slices"
)

// layout is a plan in the making. It names nodes and partitions by their index.
type layout struct {
	ids     []int32
	rack    []int
	state   []State
	open    []int // the nodes with the state Open
	oneRack bool  // all nodes are in the same rack
	drain   bool  // only the replicas of leaving nodes may move

	parts []part
	held  [][]int32 // partitions of each node, in no order
	next  []int     // index in held at which the next search begins, by node
	// sample is the number of suitable replicas among which a move chooses.
	sample int

	replicas, leaders []int   // counts by node
	bytes             []int64 // bytes by node
	// The means are those of the open nodes at the end of the plan.
	meanReplicas, meanBytes float64

	// edges counts the replicas that can go from one open node to another, by their cost plus one.
	// The index is from*len(ids)+to. It is nil until countEdges.
	edges [][3]int32
}

type part struct {
	size  int64
	was   []int // nodes of the replicas before the plan
	on    []int // nodes of the replicas now; the first one leads
	slot  []int // index of this partition in layout.held, for each node in on
	topic *topic
}

type topic struct {
	replicas int
	on       []int32 // replicas by node; nil for a topic with one partition
}

// searchBudget limits the candidates that all moves of a plan examine together.
const searchBudget = 2_000_000

func newLayout(nodes []Node, partitions []Partition, drain bool) *layout {
	l := &layout{drain: drain, parts: make([]part, len(partitions))}
	index, racks := map[int32]int{}, map[string]int{}
	add := func(n Node) {
		if _, known := racks[n.Rack]; !known {
			racks[n.Rack] = len(racks)
		}
		index[n.ID] = len(l.ids)
		if n.State == Open {
			l.open = append(l.open, len(l.ids))
		}
		l.ids = append(l.ids, n.ID)
		l.rack = append(l.rack, racks[n.Rack])
		l.state = append(l.state, n.State)
	}
	for _, n := range nodes {
		add(n)
	}
	topics, total := map[string]*topic{}, 0
	for i := range partitions {
		for _, id := range partitions[i].Replicas {
			if _, known := index[id]; !known {
				add(Node{ID: id, State: Fixed})
			}
			total++
		}
	}
	n := len(l.ids)
	l.oneRack = len(racks) == 1
	l.held = make([][]int32, n)
	l.next = make([]int, n)
	l.replicas = make([]int, n)
	l.leaders = make([]int, n)
	l.bytes = make([]int64, n)
	l.sample = max(8, searchBudget/max(total, 1))
	lists := make([]int, 3*total)
	for i := range partitions {
		from, p := &partitions[i], &l.parts[i]
		if p.topic = topics[from.Topic]; p.topic == nil {
			p.topic = new(topic)
			topics[from.Topic] = p.topic
		} else if p.topic.on == nil {
			p.topic.on = make([]int32, n)
		}
		count := len(from.Replicas)
		p.size = from.Size
		p.was = lists[:count]
		p.on = lists[count : 2*count]
		p.slot = lists[2*count : 3*count]
		lists = lists[3*count:]
		p.topic.replicas += count
	}
	// The order is scattered, so that the sample of a search has partitions of many topics.
	for i, step := 0, strideFor(len(partitions)); i < len(partitions); i++ {
		at := int(int64(i) * int64(step) % int64(len(partitions)))
		p := &l.parts[at]
		for position, id := range partitions[at].Replicas {
			p.was[position] = index[id]
			l.attach(int32(at), position, index[id])
			if l.state[index[id]] != Fixed {
				l.meanReplicas, l.meanBytes = l.meanReplicas+1, l.meanBytes+float64(p.size)
			}
		}
	}
	l.meanReplicas /= float64(max(len(l.open), 1))
	l.meanBytes /= float64(max(len(l.open), 1))
	return l
}

// strideFor returns a step whose multiples reach each of n indexes once, far from each other.
func strideFor(n int) int {
	for step := int(float64(n)/math.Phi) + 1; ; step++ {
		a, b := step, n
		for b != 0 {
			a, b = b, a%b
		}
		if a == 1 {
			return step
		}
	}
}

func (l *layout) result(before []Partition) []Partition {
	after := slices.Clone(before)
	for i := range after {
		on := l.parts[i].on
		after[i].Replicas, after[i].Disks = make([]int32, len(on)), make([]string, len(on))
		for position, node := range on {
			after[i].Replicas[position], after[i].Disks[position] = l.ids[node], before[i].Disk(l.ids[node])
		}
	}
	return after
}

// attach puts the replica with that position in its partition on a node.
func (l *layout) attach(index int32, position, node int) {
	p := &l.parts[index]
	p.on[position], p.slot[position] = node, len(l.held[node])
	l.held[node] = append(l.held[node], index)
	l.count(p, position, 1)
}

func (l *layout) detach(index int32, position int) {
	p := &l.parts[index]
	node, slot := p.on[position], p.slot[position]
	last := l.held[node][len(l.held[node])-1]
	l.held[node][slot] = last
	l.parts[last].slot[slices.Index(l.parts[last].on, node)] = slot
	l.held[node] = l.held[node][:len(l.held[node])-1]
	l.count(p, position, -1)
}

func (l *layout) count(p *part, position, sign int) {
	node := p.on[position]
	l.replicas[node] += sign
	l.bytes[node] += int64(sign) * p.size
	if position == 0 {
		l.leaders[node] += sign
	}
	if p.topic.on != nil {
		p.topic.on[node] += int32(sign)
	}
}

// move gives a replica to another node. A preferred leader stays the preferred leader.
func (l *layout) move(index int32, from, to int) {
	p := &l.parts[index]
	position := slices.Index(p.on, from)
	l.addEdges(p, -1)
	l.detach(index, position)
	l.attach(index, position, to)
	l.addEdges(p, 1)
}

// inRack returns the number of replicas of a partition in the rack of a node.
func (l *layout) inRack(p *part, node int) (count int) {
	for _, other := range p.on {
		if l.rack[other] == l.rack[node] {
			count++
		}
	}
	return count
}

// mayLeave reports whether the replica on an open node may move.
func (l *layout) mayLeave(p *part, node int) bool { return !l.drain || !slices.Contains(p.was, node) }

// mayMove reports whether a replica can go between two open nodes without a worse spread over racks.
func (l *layout) mayMove(p *part, from, to int) bool {
	return l.mayLeave(p, from) && !slices.Contains(p.on, to) && (l.rack[from] == l.rack[to] || l.inRack(p, to) < l.inRack(p, from))
}

// cost returns the change of the number of replicas that the plan copies: -1, 0 or 1.
func (p *part) cost(from, to int) int { return p.copied(to) - p.copied(from) }

// copied returns 1 if a replica on the node has to be copied there, and otherwise 0.
func (p *part) copied(node int) int {
	if slices.Contains(p.was, node) {
		return 0
	}
	return 1
}

func (l *layout) countEdges() {
	l.edges = make([][3]int32, len(l.ids)*len(l.ids))
	for i := range l.parts {
		l.addEdges(&l.parts[i], 1)
	}
}

// addEdges adds the moves that mayMove allows for one partition to edges, or removes them.
func (l *layout) addEdges(p *part, sign int32) {
	if l.edges == nil {
		return
	}
	type source struct{ node, inRack, copied int }
	sources := make([]source, 0, 8)
	for _, node := range p.on {
		if l.state[node] == Open && l.mayLeave(p, node) {
			sources = append(sources, source{node, l.inRack(p, node), p.copied(node)})
		}
	}
	for _, to := range l.open {
		if len(sources) == 0 || slices.Contains(p.on, to) {
			continue
		}
		inRack, copied := l.inRack(p, to), p.copied(to)
		for _, s := range sources {
			if inRack < s.inRack || l.rack[to] == l.rack[s.node] {
				l.edges[s.node*len(l.ids)+to][1+copied-s.copied] += sign
			}
		}
	}
}

// cheapest returns the lowest cost of a move between two nodes. ok is false if no replica can move.
func (l *layout) cheapest(from, to int) (cost int, ok bool) {
	for i, count := range l.edges[from*len(l.ids)+to] {
		if count > 0 {
			return i - 1, true
		}
	}
	return 0, false
}

func (l *layout) hasEdge(from, to int) bool { return l.edges[from*len(l.ids)+to] != [3]int32{} }

// search calls visit for the partitions of a node until it returns false. Each search continues
// where the previous one ended, so that unsuitable partitions are not examined again and again.
func (l *layout) search(node int, visit func(index int32) bool) {
	held := l.held[node]
	for range held {
		if l.next[node]++; l.next[node] >= len(held) {
			l.next[node] = 0
		}
		if !visit(held[l.next[node]]) {
			return
		}
	}
}
