package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

func TestReplicasGoWhereThereIsRoom(t *testing.T) {
	for _, c := range []struct {
		what  string
		rooms [][]int64 // room of the nodes 1 and up; node 0 leaves
		sizes []int64
		want  string
	}{
		{"two disks are not one", [][]int64{{100, 100}}, []int64{105}, "[{t 0 105 1 100}]"},
		{"the other disk", [][]int64{{100, 200}}, []int64{105}, "[1:b]"},
		{"another node", [][]int64{{100, 100}, {0, 106}}, []int64{105}, "[2:b]"},
		{"a full disk takes no empty replica", [][]int64{{0, 1}}, []int64{0}, "[1:b]"},
		{"an unknown size", [][]int64{{0, -1}}, []int64{105}, "[1:b]"},
		{"only a tight packing fits", [][]int64{{101, 61}}, []int64{60, 50, 50}, "[1:b 1:a 1:a]"},
	} {
		nodes := []Node{{ID: 0, State: Leaving}}
		for i, room := range c.rooms {
			nodes = append(nodes, Node{ID: int32(i + 1), Disks: []string{"a", "b"}, Room: room})
		}
		var before []Partition
		for i, size := range c.sizes {
			before = append(before, Partition{Topic: "t", Number: int32(i), Size: size, Replicas: []int32{0}})
		}
		after, err := Drain(nodes, before)
		if err != nil {
			t.Fatal(err)
		}
		misfits, _ := Fit(nodes, before, after)
		var places []string
		for _, p := range after {
			places = append(places, fmt.Sprint(p.Replicas[0], ":", p.Disk(p.Replicas[0])))
		}
		got := fmt.Sprint(places)
		if misfits != nil {
			got = fmt.Sprint(misfits)
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}

func TestNoDiskGetsMoreThanItsRoom(t *testing.T) {
	r := rand.New(rand.NewPCG(effort.Seed(t), 1))
	for round := range effort.Pick(300, 10_000) {
		c := newCluster(r, 6, 4, 1+r.IntN(3), 1+r.IntN(30), func() int { return 1 + r.IntN(3) }, func() int64 { return r.Int64N(100) })
		for i := range c.nodes {
			n := &c.nodes[i]
			n.Disks = []string{"a", "b", "c"}[:1+r.IntN(3)]
			for range n.Disks {
				n.Room = append(n.Room, r.Int64N(400))
			}
		}
		for i := range c.partitions {
			p := &c.partitions[i]
			for _, id := range p.Replicas {
				p.Disks = append(p.Disks, c.nodes[id].Disks[r.IntN(len(c.nodes[id].Disks))])
			}
		}
		decide, drains := Even, round%2 == 0
		if drains {
			decide, c.nodes[0].State = Drain, Leaving
		}
		after, err := decide(c.nodes, c.partitions)
		if err != nil {
			t.Fatal(err)
		}
		misfits, _ := Fit(c.nodes, c.partitions, after)
		incoming, left := map[[2]int]int64{}, 0
		for i, p := range after {
			was := &c.partitions[i]
			if len(slices.Compact(slices.Sorted(slices.Values(p.Replicas)))) != len(was.Replicas) {
				t.Fatalf("round %d: %+v becomes %+v", round, was, p)
			}
			if drains && slices.Contains(p.Replicas, 0) {
				left++
			}
			for _, id := range p.Replicas {
				if !slices.Contains(was.Replicas, id) || was.Disk(id) != p.Disk(id) {
					disk := max(0, slices.Index(c.nodes[id].Disks, p.Disk(id)))
					at := [2]int{int(id), disk}
					if incoming[at] += p.Size; incoming[at] >= c.nodes[id].Room[disk] {
						t.Fatalf("round %d: disk %d of %+v gets %d bytes", round, disk, c.nodes[id], incoming[at])
					}
				}
			}
		}
		if drains && left != len(misfits) {
			t.Fatalf("round %d: %d replicas stay on the leaving node, and the misfits are %v", round, left, misfits)
		}
	}
}
