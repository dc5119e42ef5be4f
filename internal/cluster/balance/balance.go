// Package balance plans where the replicas of a cluster should be. Its functions are pure: the same
// input gives the same plan. The goals are, in the order of their priority:
//
//  1. No replica is on a node that leaves, and each partition keeps its number of replicas.
//  2. The replicas of each partition are spread over the racks as evenly as possible.
//  3. The nodes have the same number of replicas, within one, as far as the racks allow.
//  4. As few replicas as possible are copied for these goals.
//  5. The nodes are the preferred leaders of the same number of partitions, within one.
//  6. The bytes of two nodes differ by at most a tenth of the mean, or by 64 MiB, as far as racks
//     and the sizes of the largest partitions allow.
//
// Where several replicas serve a goal equally well, the choice evens out bytes and topics. The last
// two goals add moves only if that choice was not enough. The disks of each node are then planned in
// the same way, as if they were the nodes of a cluster without replication. Fit then corrects a
// plan for the free space of the disks.
package balance

import (
	"fmt"
	"slices"
)

// State says how a node takes part in a plan.
type State int8

const (
	Open    State = iota // the node gives and takes replicas
	Fixed                // the node keeps its replicas and takes none
	Leaving              // the node gives all its replicas away
)

// Node is a broker. Nodes without a rack count as one rack.
type Node struct {
	ID    int32
	Rack  string
	State State
	Disks []string // log directories that can take replicas
	// Room has the bytes that each of Disks can take, or -1 if that is unknown. Only Fit needs it.
	Room []int64
}

// Partition has the places of the replicas of one partition.
type Partition struct {
	Topic    string
	Number   int32
	Size     int64   // bytes of one replica
	Replicas []int32 // node ids; the first one is the preferred leader
	// Disks has the log directory of each replica, or "" if it is unknown or the node has no choice.
	// It may be nil.
	Disks []string
}

// Disk returns the log directory of the replica on a node, or "".
func (p *Partition) Disk(node int32) string {
	if i := slices.Index(p.Replicas, node); i >= 0 && i < len(p.Disks) {
		return p.Disks[i]
	}
	return ""
}

// TooFewNodesError means that no open node is left for a replica of a leaving node.
type TooFewNodesError struct {
	Topic     string
	Partition int32
	Replicas  int
}

func (e *TooFewNodesError) Error() string {
	return fmt.Sprintf("too few nodes are left for the %d replicas of %s/%d", e.Replicas, e.Topic, e.Partition)
}

// Even returns the partitions, in the same order, with the places that meet all goals. A replica on
// a node that is not in nodes stays there.
func Even(nodes []Node, partitions []Partition) ([]Partition, error) {
	return plan(nodes, partitions, false)
}

// Drain is like Even, but it moves only the replicas of leaving nodes.
func Drain(nodes []Node, partitions []Partition) ([]Partition, error) {
	return plan(nodes, partitions, true)
}

func plan(nodes []Node, partitions []Partition, drain bool) ([]Partition, error) {
	l := newLayout(nodes, partitions, drain)
	if err := l.placeForced(partitions); err != nil {
		return nil, err
	}
	l.optimise()
	after := l.result(partitions)
	for i := range nodes {
		if nodes[i].State == Open && len(nodes[i].Disks) > 1 {
			planDisks(&nodes[i], after, l.held[i], drain)
		}
	}
	return after, nil
}

func (l *layout) optimise() {
	l.countEdges()
	l.evenOut(l.replicas, l.hasEdge, func(from, to int) { l.moveBest(from, to) })
	l.saveMoves()
	// Each exchange makes leaders or bytes more even, and neither count less even, so the loop ends.
	for again := true; again; {
		l.evenLeaders()
		again = l.exchangeForLeaders() || l.exchangeForBytes()
	}
}

// planDisks sets the disks of the replicas on one node. held has the indexes of its partitions.
func planDisks(node *Node, all []Partition, held []int32, drain bool) {
	arriving := int32(len(node.Disks)) // stands for the place of replicas that have no disk yet
	disks := []Node{{ID: arriving, State: Leaving}}
	for i := range node.Disks {
		disks = append(disks, Node{ID: int32(i)})
	}
	var replicas []Partition
	var places []*string
	for _, index := range slices.Sorted(slices.Values(held)) {
		p := &all[index]
		place := &p.Disks[slices.Index(p.Replicas, node.ID)]
		disk := int32(slices.Index(node.Disks, *place))
		if *place == "" {
			disk = arriving
		}
		if disk >= 0 {
			replicas = append(replicas, Partition{Topic: p.Topic, Size: p.Size, Replicas: []int32{disk}})
			places = append(places, place)
		}
	}
	planned, _ := plan(disks, replicas, drain) // two open disks are enough for a single replica
	for i := range planned {
		*places[i] = node.Disks[planned[i].Replicas[0]]
	}
}
