package balance

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// cluster is an input of the planner. The id of a node is its index.
type cluster struct {
	nodes      []Node
	partitions []Partition
}

// newCluster returns nodes in some racks, of which only the first old ones have replicas. The
// replicas are placed at random, without regard to racks.
func newCluster(r *rand.Rand, nodes, old, racks, partitions int, factor func() int, size func() int64) cluster {
	var c cluster
	for id := range nodes {
		c.nodes = append(c.nodes, Node{ID: int32(id), Rack: fmt.Sprint(id % racks)})
	}
	for topic := 0; len(c.partitions) < partitions; topic++ {
		name := fmt.Sprint("t", topic)
		replicas := min(factor(), old)
		typical := size()
		for number := range min(1+r.IntN(20), partitions-len(c.partitions)) {
			p := Partition{Topic: name, Number: int32(number), Size: typical + r.Int64N(typical/4+1)}
			for len(p.Replicas) < replicas {
				if id := r.Int32N(int32(old)); !slices.Contains(p.Replicas, id) {
					p.Replicas = append(p.Replicas, id)
				}
			}
			c.partitions = append(c.partitions, p)
		}
	}
	return c
}

func three() int   { return 3 }
func small() int64 { return 1000 }

// skewed returns sizes from 1 KiB to 16 GiB, each power of two equally often.
func skewed(r *rand.Rand) func() int64 { return func() int64 { return 1024 << r.IntN(25) } }

// totals returns the replicas, leaders and bytes of the open nodes.
func (c cluster) totals(partitions []Partition) (replicas, leaders, bytes []int64) {
	all := make([][3]int64, len(c.nodes))
	for _, p := range partitions {
		all[p.Replicas[0]][1]++
		for _, id := range p.Replicas {
			all[id][0]++
			all[id][2] += p.Size
		}
	}
	for id, n := range c.nodes {
		if n.State == Open {
			replicas = append(replicas, all[id][0])
			leaders = append(leaders, all[id][1])
			bytes = append(bytes, all[id][2])
		}
	}
	return replicas, leaders, bytes
}

func spread(list []int64) int64 { return slices.Max(list) - slices.Min(list) }

func squares(list []int64) (sum int64) {
	for _, n := range list {
		sum += n * n
	}
	return sum
}

func copies(before, after []Partition) (count int64) {
	for i := range after {
		for _, id := range after[i].Replicas {
			if !slices.Contains(before[i].Replicas, id) {
				count++
			}
		}
	}
	return count
}

// crowding is the sum of the squared numbers of replicas in each rack. An even spread has the least.
func (c cluster) crowding(replicas []int32) (sum int64) {
	for _, a := range replicas {
		for _, b := range replicas {
			if c.nodes[a].Rack == c.nodes[b].Rack {
				sum++
			}
		}
	}
	return sum
}

// optimum computes the best plan for nodes that are open or leaving, without code of the planner. It
// is a flow of minimum cost from partitions over racks to nodes, with weights in the order of the goals.
func (c cluster) optimum() (crowding, squaredReplicas, moves int64) {
	const rackWeight, nodeWeight = 1 << 40, 1 << 16
	type edge struct {
		from, to int
		cost     int64
		free     bool
	}
	var edges []edge // each edge is followed by its reverse
	add := func(from, to int, cost int64) {
		edges = append(edges, edge{from, to, cost, true}, edge{to, from, -cost, false})
	}
	source := len(c.nodes)
	sink := len(c.nodes) + 1
	vertices := len(c.nodes) + 2
	units := 0
	for _, p := range c.partitions {
		partition, racks := vertices, map[string]int{}
		vertices++
		for range p.Replicas {
			add(source, partition, 0)
			units++
		}
		for id, n := range c.nodes {
			if n.State != Open {
				continue
			}
			if racks[n.Rack] == 0 {
				racks[n.Rack] = vertices
				vertices++
				for k := range p.Replicas {
					add(partition, racks[n.Rack], int64(2*k+1)*rackWeight)
				}
			}
			add(racks[n.Rack], id, copies([]Partition{p}, []Partition{{Replicas: []int32{n.ID}}}))
		}
	}
	for id := range c.nodes {
		for k := range c.partitions {
			add(id, sink, int64(2*k+1)*nodeWeight)
		}
	}
	var total int64
	for range units {
		distance, via := slices.Repeat([]int64{math.MaxInt64}, vertices), make([]int, vertices)
		distance[source] = 0
		for again := true; again; {
			again = false
			for i, e := range edges {
				if e.free && distance[e.from] != math.MaxInt64 && distance[e.from]+e.cost < distance[e.to] {
					distance[e.to] = distance[e.from] + e.cost
					via[e.to] = i
					again = true
				}
			}
		}
		for at := sink; at != source; at = edges[via[at]].from {
			edges[via[at]].free, edges[via[at]^1].free = false, true
		}
		total += distance[sink]
	}
	return total / rackWeight, total % rackWeight / nodeWeight, total % nodeWeight
}

// planned returns the plan, and checks what holds for every input.
func (c cluster) planned(t *testing.T, plan func([]Node, []Partition) ([]Partition, error)) []Partition {
	t.Helper()
	after, err := plan(c.nodes, c.partitions)
	if err != nil {
		t.Fatal(err)
	}
	for i, p := range after {
		was := c.partitions[i].Replicas
		if len(p.Replicas) != len(was) || len(slices.Compact(slices.Sorted(slices.Values(p.Replicas)))) != len(was) {
			t.Fatalf("%v becomes %v", was, p.Replicas)
		}
		for _, n := range c.nodes {
			had, has := slices.Contains(was, n.ID), slices.Contains(p.Replicas, n.ID)
			if (n.State == Leaving && has) || (n.State == Fixed && had != has) {
				t.Fatalf("%v becomes %v with %+v", was, p.Replicas, n)
			}
		}
	}
	if second, err := plan(c.nodes, after); err != nil || !reflect.DeepEqual(second, after) {
		t.Fatalf("a second plan is not empty: it copies %d replicas; %v", copies(after, second), err)
	}
	return after
}

// eachSeed runs a check with many generators, and names the seed of a failure.
func eachSeed(t *testing.T, quick int, check func(t *testing.T, r *rand.Rand)) {
	seed := effort.Seed(t)
	for i := 0; i < effort.Pick(quick, 20*quick) && !t.Failed(); i++ {
		t.Run(fmt.Sprint(i), func(t *testing.T) { check(t, rand.New(rand.NewPCG(seed, uint64(i)))) })
	}
}

// smallCluster returns a cluster with any racks, in which one node may be leaving.
func smallCluster(r *rand.Rand, factor func() int, size func() int64) cluster {
	nodes := 5 + r.IntN(5)
	c := newCluster(r, nodes, 1+r.IntN(nodes), 1+r.IntN(4), 1+r.IntN(40), factor, size)
	if r.IntN(3) == 0 { // racks of very different sizes
		for i := range c.nodes {
			c.nodes[i].Rack = fmt.Sprint(r.IntN(1 + r.IntN(4)))
		}
	}
	if r.IntN(3) == 0 {
		c.nodes[r.IntN(nodes)].State = Leaving
	}
	return c
}

func TestPlansAreAsGoodAsTheOptimum(t *testing.T) {
	eachSeed(t, 300, func(t *testing.T, r *rand.Rand) {
		factor := 1 + r.IntN(4)
		c := smallCluster(r, func() int { return factor }, small)
		after := c.planned(t, Even)
		var crowding int64
		for _, p := range after {
			crowding += c.crowding(p.Replicas)
		}
		replicas, leaders, _ := c.totals(after)
		leastCrowding, leastSquares, leastMoves := c.optimum()
		if crowding != leastCrowding || squares(replicas) != leastSquares {
			t.Errorf("crowding %d, replicas %v; the optimum has %d and squares of %d", crowding, replicas, leastCrowding, leastSquares)
		}
		if spread(replicas) <= 1 && spread(leaders) > 1 {
			t.Errorf("leaders %v with replicas %v", leaders, replicas)
		}
		if moves := copies(c.partitions, after); moves*10 > leastMoves*12 {
			t.Errorf("%d moves, and %d are enough", moves, leastMoves)
		}
	})
}

func TestCountsAreEvenWithAnySizesAndFactors(t *testing.T) {
	eachSeed(t, 300, func(t *testing.T, r *rand.Rand) {
		c := smallCluster(r, func() int { return 1 + r.IntN(4) }, skewed(r))
		c.planned(t, Even)
		for i := range c.nodes {
			c.nodes[i].Rack = ""
		}
		if replicas, leaders, _ := c.totals(c.planned(t, Even)); spread(replicas) > 1 || spread(leaders) > 1 {
			t.Errorf("replicas %v, leaders %v", replicas, leaders)
		}
		fixed := r.IntN(len(c.nodes))
		if len(c.nodes) > 5 {
			c.nodes[fixed].State = Fixed
			c.planned(t, Even)
		}
	})
}

// A cluster that was even gets new nodes. The bytes become even, too, within the limit of moves.
func TestGrowthEvensOutBytes(t *testing.T) {
	eachSeed(t, 20, func(t *testing.T, r *rand.Rand) {
		old := 3 + r.IntN(4)
		c := newCluster(r, old+1+r.IntN(4), old, 1, 200+r.IntN(400), three, skewed(r))
		c.partitions = cluster{c.nodes[:old], c.partitions}.planned(t, Even)
		after := c.planned(t, Even)
		_, _, bytes := c.totals(after)
		largest := slices.MaxFunc(after, func(a, b Partition) int { return cmp.Compare(a.Size, b.Size) }).Size
		if spread(bytes) > max(slices.Max(bytes)/10, 2*largest) {
			t.Errorf("bytes %v, largest partition %d", bytes, largest)
		}
		least := int64(3 * len(after) / len(c.nodes) * (len(c.nodes) - old))
		if moves := copies(c.partitions, after); moves*10 > least*12 {
			t.Errorf("%d moves, and %d are enough", moves, least)
		}
	})
}

func TestEvenCountsWithUnevenBytes(t *testing.T) {
	c := cluster{nodes: []Node{{ID: 0}, {ID: 1}}}
	for i := range int32(8) {
		c.partitions = append(c.partitions, Partition{Topic: "t", Number: i, Size: int64(i%2) << 30, Replicas: []int32{i % 2}})
	}
	after := c.planned(t, Even)
	if _, _, bytes := c.totals(after); spread(bytes) != 0 || copies(c.partitions, after) != 4 {
		t.Errorf("bytes %v after %d moves", bytes, copies(c.partitions, after))
	}
}

// New nodes get their share of each topic, and not only the many empty partitions of an internal one.
func TestNewNodesGetAShareOfEachTopic(t *testing.T) {
	c := cluster{nodes: []Node{{ID: 0}, {ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}}
	for i := range int32(60) {
		p := Partition{Topic: "offsets", Number: i, Replicas: []int32{i % 3, (i + 1) % 3, (i + 2) % 3}}
		if i < 10 {
			p.Topic = "orders"
		}
		c.partitions = append(c.partitions, p)
	}
	if replicas, _, _ := c.totals(c.planned(t, Even)[:10]); spread(replicas) > 2 {
		t.Errorf("replicas of orders: %v", replicas)
	}
}

func TestDrainMovesOnlyTheLeavingNode(t *testing.T) {
	eachSeed(t, 200, func(t *testing.T, r *rand.Rand) {
		nodes := 4 + r.IntN(6)
		c := newCluster(r, nodes, nodes, 1+r.IntN(3), 1+r.IntN(80), three, skewed(r))
		c.partitions = c.planned(t, Even)
		leaving := r.Int32N(int32(nodes))
		c.nodes[leaving].State = Leaving
		after := c.planned(t, Drain)
		full := c.planned(t, Even)
		for i, p := range after {
			was := c.partitions[i].Replicas
			if (!slices.Contains(was, leaving) && !slices.Equal(was, p.Replicas)) || copies(c.partitions[i:i+1], after[i:i+1]) > 1 {
				t.Errorf("%v becomes %v when node %d leaves", was, p.Replicas, leaving)
			}
			if c.crowding(p.Replicas) != c.crowding(full[i].Replicas) {
				t.Errorf("%v is in fewer racks than %v", p.Replicas, full[i].Replicas)
			}
		}
	})
}

func TestTooFewNodes(t *testing.T) {
	_, err := Drain([]Node{{ID: 1}, {ID: 2, State: Leaving}, {ID: 3, State: Fixed}}, []Partition{{Topic: "t", Number: 7, Replicas: []int32{1, 2}}})
	if few := (*TooFewNodesError)(nil); !errors.As(err, &few) || *few != (TooFewNodesError{"t", 7, 2}) {
		t.Errorf("got %v", err)
	}
}

func TestDisksAreEven(t *testing.T) {
	eachSeed(t, 20, func(t *testing.T, r *rand.Rand) {
		c := newCluster(r, 4, 3, 1, 300, three, func() int64 { return 1 << (26 + r.IntN(5)) })
		for i := range c.nodes {
			c.nodes[i].Disks = []string{"a", "b", "c"}
		}
		for i := range c.partitions {
			c.partitions[i].Disks = []string{"a", "b", "a"}
		}
		after := c.planned(t, Even)
		for _, n := range c.nodes {
			replicas, bytes := make([]int64, 3), make([]int64, 3)
			for _, p := range after {
				if slices.Contains(p.Replicas, n.ID) {
					replicas[slices.Index(n.Disks, p.Disk(n.ID))]++
					bytes[slices.Index(n.Disks, p.Disk(n.ID))] += p.Size
				}
			}
			if spread(replicas) > 1 || spread(bytes) > slices.Max(bytes)/10 {
				t.Errorf("disks of node %d: replicas %v, bytes %v", n.ID, replicas, bytes)
			}
		}
	})
}
