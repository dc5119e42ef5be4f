package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// fault is a type of fault.
type fault string

const (
	killLeader     fault = "kill -9 a leader"
	killController fault = "kill -9 the controller"
	killAny        fault = "kill -9 any node"
	pause          fault = "pause a node"
	cut            fault = "cut the network"
	rolling        fault = "restart all nodes one by one"
	reassign       fault = "reassign a partition"
	slowDisk       fault = "slow down a disk"
	shortPauses    fault = "pause a node repeatedly"
	slowLinks      fault = "slow down the links of a node"
)

// plan returns a random sequence of faults with the given number of kills. For fifteen kills there
// are three faults of each other type and one rolling restart.
func plan(r *rand.Rand, kills int) (all []fault) {
	for kills > 0 {
		var deck []fault
		for i := range min(kills, 15) {
			deck = append(deck, []fault{killLeader, killController, killAny}[i%3])
			if i%5 == 4 {
				deck = append(deck, pause, cut, reassign, slowDisk, shortPauses, slowLinks)
			}
			if i == 7 {
				deck = append(deck, rolling)
			}
		}
		r.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		all = append(all, deck...)
		kills -= min(kills, 15)
	}
	return all
}

// nemesis injects faults into a cluster. One seed determines them.
type nemesis struct {
	c    *cluster
	h    *history
	rand *rand.Rand
	say  func(format string, args ...any)
}

func (n *nemesis) report(format string, args ...any) {
	note := fmt.Sprintf(format, args...)
	n.h.add(event{Kind: injected, Note: note})
	n.say("%s", note)
}

// between returns a random time from low to high with a uniform distribution of its logarithm.
func (n *nemesis) between(low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), n.rand.Float64())).Round(time.Millisecond)
}

// inject runs one fault to its end. It makes all random choices first, so that they do not depend
// on the cluster.
func (n *nemesis) inject(f fault) error {
	lot := n.rand.IntN(len(n.c.nodes))
	partition := n.rand.IntN(partitions)
	rest := n.between(50*time.Millisecond, 2*time.Second)
	length := n.between(100*time.Millisecond, 20*time.Second)
	way := n.rand.IntN(3)
	order := n.rand.Perm(len(n.c.nodes))
	var err error
	switch f {
	case killLeader:
		err = n.kill(rest, fmt.Sprintf("the leader of partition %d", partition), n.leader(partition, lot%nodes))
	case killController:
		victim, unknown := n.c.controller()
		if unknown != nil {
			victim = lot
		}
		leader := n.leader(partition, lot%nodes)
		if victim >= nodes && way == 0 {
			err = n.kill(rest, fmt.Sprintf("the controller and the leader of partition %d", partition), victim, leader)
		} else {
			err = n.kill(rest, "the controller", victim)
		}
	case killAny:
		err = n.kill(rest, "chosen at random", lot)
	case pause:
		n.report("pause node %d for %s", lot+1, length)
		if err = n.c.signal(lot, syscall.SIGSTOP); err == nil {
			time.Sleep(length)
			err = n.c.signal(lot, syscall.SIGCONT)
		}
	case cut:
		n.cut(lot, order, way, min(length, 8*time.Second))
	case slowDisk:
		err = n.slowDisk(lot, way, sickFor+length/4)
	case shortPauses:
		err = n.shortPauses(lot, sickFor+length/4)
	case slowLinks:
		n.slowLinks(lot, time.Duration(50<<way)*time.Millisecond, sickFor+length/4)
	case rolling:
		for _, i := range order {
			n.report("restart node %d", i+1)
			if err = n.c.stop(i); err == nil {
				err = n.c.restart(i)
			}
			if err == nil {
				err = n.c.awaitInSync(topic, time.Minute)
			}
			if err != nil {
				break
			}
		}
	case reassign:
		err = n.reassign(int32(partition), slices.DeleteFunc(order, func(i int) bool { return i >= nodes }))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", f, err)
	}
	return nil
}

// leader returns the leader of a partition, or the given node if there is none.
func (n *nemesis) leader(partition, otherwise int) int {
	all, err := n.c.partitions(topic)
	if err != nil || partition >= len(all) || all[partition].Leader < 1 {
		return otherwise
	}
	return int(all[partition].Leader) - 1
}

func (n *nemesis) kill(rest time.Duration, why string, victims ...int) error {
	var names []string
	for _, i := range victims {
		names = append(names, fmt.Sprint("node ", i+1))
	}
	n.report("kill -9 %s, %s; restart after %s", strings.Join(names, " and "), why, rest)
	n.c.kill(victims...)
	time.Sleep(rest)
	return n.c.restart(victims...)
}

// cut isolates a node, separates two nodes, or blocks one direction between them. Afterwards it
// opens all links. A broker of separate controllers shares its links, so its faults are other ones. An
// isolated one still reaches the other brokers.
func (n *nemesis) cut(i int, order []int, way int, length time.Duration) {
	if n.c.links == nil {
		n.report("network fault skipped: these nodes have no links")
		return
	}
	other := i/nodes*nodes + (i+1+order[0]%2)%nodes // a node of the same kind
	switch shared := n.c.links[[2]int{anyBroker, i}] != nil; {
	case way == 0:
		n.report("isolate node %d for %s", i+1, length)
		for pair, l := range n.c.links {
			if pair[0] == i || pair[1] == i {
				l.setBlocked(true, true)
			}
		}
	case shared && way == 1:
		n.report("block the listener between brokers of node %d for %s", i+1, length)
		n.c.links[[2]int{anyBroker, i}].setBlocked(true, true)
	case shared:
		n.report("block the controller listener of node %d for %s", i+1, length)
		n.c.links[[2]int{anyNode, i}].setBlocked(true, true)
	case way == 1:
		n.report("separate the nodes %d and %d for %s", i+1, other+1, length)
		n.c.links[[2]int{i, other}].setBlocked(true, true)
		n.c.links[[2]int{other, i}].setBlocked(true, true)
	default:
		n.report("block the direction from node %d to node %d for %s", i+1, other+1, length)
		n.c.links[[2]int{i, other}].setBlocked(true, false)
		n.c.links[[2]int{other, i}].setBlocked(false, true)
	}
	time.Sleep(length)
	for _, l := range n.c.links {
		l.setBlocked(false, false)
	}
}

// reassign removes a replica from a partition and adds it again while orders arrive.
func (n *nemesis) reassign(partition int32, order []int) error {
	for _, replicas := range [][]int32{{int32(order[0] + 1), int32(order[1] + 1)}, {int32(order[0] + 1), int32(order[1] + 1), int32(order[2] + 1)}} {
		n.report("move partition %d to %v", partition, replicas)
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		var req kadm.AlterPartitionAssignmentsReq
		req.Assign(topic, partition, replicas)
		got, err := n.c.admin.AlterPartitionAssignments(ctx, req)
		err = cmp.Or(err, got.Error())
		cancel()
		if err == nil {
			err = n.arrived(partition, len(replicas))
		}
		if err != nil {
			return fmt.Errorf("move partition %d to %v: %w", partition, replicas, err)
		}
	}
	return nil
}

// arrived waits until a partition has the given number of replicas and all of them are in sync.
func (n *nemesis) arrived(partition int32, replicas int) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	defer n.c.keepPromoting()()
	last := kadm.PartitionDetail{}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-tick.C {
		all, err := n.c.partitions(topic)
		if err == nil && int(partition) < len(all) {
			if last = all[partition]; len(last.Replicas) == replicas && len(last.ISR) == replicas {
				return nil
			}
		}
	}
	return fmt.Errorf("after a minute its replicas are %v, in sync %v", last.Replicas, last.ISR)
}
