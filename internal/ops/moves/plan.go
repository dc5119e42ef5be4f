// Package moves plans and carries out changes of a cluster: a rebalance, the departure of a node, an
// assignment of partitions to brokers, and changes of the voters.
//
// A plan is a pure function of a survey, and making it changes nothing. A caller shows the plan, and
// then carries it out. The operations print nothing. They send their progress to a progress.Func, and
// return errors that problem.Explain knows.
package moves

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/cluster/balance"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/copywatch"
	"github.com/millrace/millrace/internal/ops/diskmove"
	"github.com/millrace/millrace/internal/ops/problem"
)

// NoNode is the id of the leaving node in a plan in which none leaves.
const NoNode int32 = -1

type (
	// Plan has the changes of a rebalance or a decommission.
	Plan struct {
		Nodes []NodeChange `json:"nodes"`
		// Continued are moves in progress, which end first. Reverted are moves in progress that are
		// cancelled, because their target is down or leaves.
		Continued []Move          `json:"continued"`
		Reverted  []Move          `json:"reverted"`
		Moves     []Move          `json:"moves"`
		DiskMoves []diskmove.Move `json:"disk_moves"`
		Elections int             `json:"elections"` // partitions that get another leader
		Copies    int             `json:"replicas_to_copy"`
		Bytes     int64           `json:"bytes_to_copy"`
		Notes     []string        `json:"notes"`
		Rate      int64           `json:"-"` // rate of the throttle, in bytes a second; 0 without one

		preferred []client.PartitionName // partitions that the first replica leads in the end
		NoRoom    error                  `json:"-"` // set if a rebalance leaves out moves, because no disk can take them
	}
	// NodeChange is a node before and after a plan.
	NodeChange struct {
		ID     int32    `json:"id"`
		Rack   string   `json:"rack"`
		State  string   `json:"state"` // up, down, cordoned or leaving
		Before NodeLoad `json:"before"`
		After  NodeLoad `json:"after"`
	}
	// NodeLoad is the content of a node.
	NodeLoad struct {
		Replicas int   `json:"replicas"`
		Leads    int   `json:"leads"`
		Bytes    int64 `json:"size_bytes"`
	}
	// Move is a partition with its old and its new replicas.
	Move struct {
		client.PartitionName
		From []int32 `json:"from"`
		To   []int32 `json:"to"`
		Size int64   `json:"size_bytes"` // size of one replica
	}
)

// Added returns the nodes that get a replica.
func (m *Move) Added() []int32 { return without(m.To, m.From...) }

// emptyPlan returns a plan whose lists are empty in JSON, and not null.
func emptyPlan() *Plan {
	return &Plan{Nodes: []NodeChange{}, Continued: []Move{}, Reverted: []Move{}, Moves: []Move{}, DiskMoves: []diskmove.Move{},
		Notes: []string{}}
}

// makePlan plans the whole cluster, or with a leaving node only the replicas of that one.
func makePlan(s *ops.Snapshot, leaving int32) (*Plan, error) {
	p := emptyPlan()
	before := make([]balance.Partition, len(s.Partitions))
	for i := range s.Partitions {
		before[i] = p.settled(s, &s.Partitions[i], leaving)
	}
	decide := balance.Drain
	if leaving == NoNode {
		decide = balance.Even
	}
	nodes := planNodes(s, leaving)
	after, err := decide(nodes, before)
	if few := (*balance.TooFewNodesError)(nil); errors.As(err, &few) {
		name := client.PartitionName{Topic: few.Topic, Partition: few.Partition}
		return nil, problem.New(problem.Failed, "too_few_nodes",
			fmt.Sprintf("%s has %s, and no other node can take the one of node %d: each has a replica already, is down or is cordoned",
				name, text.Counted(few.Replicas, "replica"), leaving),
			"add or start a node first, or give the topic fewer replicas with millrace cluster move")
	}
	if err != nil {
		return nil, err
	}
	if err := p.fit(s, nodes, before, after, leaving); err != nil {
		return nil, err
	}
	p.compare(s, before, after, leaving)
	return p, nil
}

// settled returns a partition as it will be when its move in progress has ended.
func (p *Plan) settled(s *ops.Snapshot, state *client.PartitionState, leaving int32) balance.Partition {
	name := state.PartitionName
	part := balance.Partition{Topic: name.Topic, Number: name.Partition, Replicas: state.Replicas, Size: s.Size(name, state.Replicas)}
	if m, moving := s.Moving[name]; moving {
		move := Move{name, without(m.Replicas, m.Adding...), without(m.Replicas, m.Removing...), part.Size}
		if slices.ContainsFunc(move.Added(), func(id int32) bool { return id == leaving || !s.IsUp(id) }) {
			p.Reverted, part.Replicas = append(p.Reverted, move), move.From
		} else {
			p.Continued, part.Replicas = append(p.Continued, move), move.To
		}
	}
	for _, id := range part.Replicas {
		dir := ""
		if n := s.Node(id); n != nil {
			dir = n.Replicas[name].Dir
			if future, moving := n.Futures[name]; moving {
				p.DiskMoves, dir = append(p.DiskMoves, diskmove.Move{PartitionName: name, Broker: id, From: dir, To: future.Dir, Size: part.Size}), future.Dir
			}
		}
		part.Disks = append(part.Disks, dir)
	}
	return part
}

// compare fills in the moves and the totals.
func (p *Plan) compare(s *ops.Snapshot, before, after []balance.Partition, leaving int32) {
	loads := map[int32]*NodeChange{}
	p.Nodes = make([]NodeChange, len(s.Nodes))
	for i, n := range s.Nodes {
		p.Nodes[i], loads[n.ID] = NodeChange{ID: n.ID, Rack: n.Rack, State: stateOfNode(&n, leaving)}, &p.Nodes[i]
	}
	begun := map[copywatch.ReplicaName]diskmove.Move{}
	for _, m := range p.DiskMoves {
		begun[copywatch.ReplicaName{PartitionName: m.PartitionName, Node: m.Broker}] = m
	}
	p.DiskMoves = p.DiskMoves[:0]
	fewerRacks := 0
	for i := range after {
		state := &s.Partitions[i]
		was := &before[i]
		is := &after[i]
		name, changes := state.PartitionName, !slices.Equal(was.Replicas, is.Replicas)
		if changes {
			p.Moves = append(p.Moves, Move{name, was.Replicas, is.Replicas, is.Size})
			if s.RacksOf(is.Replicas) < s.RacksOf(was.Replicas) {
				fewerRacks++
			}
		}
		leader := state.Leader
		if _, moving := s.Moving[name]; len(is.Replicas) > 0 && (changes || moving || leaving == NoNode) && !s.IsDemoted(is.Replicas[0]) {
			p.preferred = append(p.preferred, name)
			if first := is.Replicas[0]; s.IsUp(first) && (slices.Contains(state.ISR, first) || moving || changes) {
				leader = first
			}
		}
		if leader != state.Leader {
			p.Elections++
		}
		for _, id := range without(state.Replicas, s.Moving[name].Adding...) {
			loads[id].Before.add(is.Size, id == state.Leader)
		}
		for _, id := range is.Replicas {
			if n := loads[id]; n != nil {
				n.After.add(is.Size, id == leader)
			}
			from, to := was.Disk(id), is.Disk(id)
			m, moving := begun[copywatch.ReplicaName{PartitionName: name, Node: id}]
			if moving {
				from = m.From
			}
			if from != to || moving {
				p.DiskMoves = append(p.DiskMoves, diskmove.Move{PartitionName: name, Broker: id, From: from, To: to, Size: is.Size})
			}
		}
	}
	for _, m := range slices.Concat(p.Continued, p.Moves) {
		p.Copies, p.Bytes = p.Copies+len(m.Added()), p.Bytes+int64(len(m.Added()))*m.Size
	}
	for _, m := range p.DiskMoves {
		if m.From != "" {
			p.Copies, p.Bytes = p.Copies+1, p.Bytes+m.Size
		}
	}
	if fewerRacks > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("%s will be in fewer racks than now", text.Counted(fewerRacks, "partition")))
	}
}

func (l *NodeLoad) add(size int64, leads bool) {
	l.Replicas, l.Bytes = l.Replicas+1, l.Bytes+size
	if leads {
		l.Leads++
	}
}

func stateOfNode(n *ops.Node, leaving int32) string {
	switch {
	case !n.Up:
		return "down"
	case n.ID == leaving:
		return "leaving"
	case n.Cordoned:
		return "cordoned"
	}
	return "up"
}

// Empty reports whether the plan changes nothing.
func (p *Plan) Empty() bool {
	return len(p.Continued)+len(p.Reverted)+len(p.Moves)+len(p.DiskMoves)+p.Elections == 0
}

// topics returns the topics of which a replica is copied.
func (p *Plan) topics() map[string]bool {
	topics := map[string]bool{}
	for _, m := range slices.Concat(p.Continued, p.Moves) {
		topics[m.Topic] = topics[m.Topic] || len(m.Added()) > 0
	}
	for _, m := range p.DiskMoves {
		topics[m.Topic] = true
	}
	return topics
}

func without(list []int32, others ...int32) []int32 {
	return slices.DeleteFunc(slices.Clone(list), func(id int32) bool { return slices.Contains(others, id) })
}

// planNodes returns the nodes for the planner. leaving is NoNode if no node leaves.
func planNodes(s *ops.Snapshot, leaving int32) []balance.Node {
	var nodes []balance.Node
	for _, n := range s.Nodes {
		state := balance.Open
		switch {
		case n.ID == leaving:
			state = balance.Leaving
		case !n.Up || len(n.Usable) == 0:
			state = balance.Fixed
		}
		var room []int64
		for _, dir := range n.Usable {
			room = append(room, n.RoomIn(dir))
		}
		nodes = append(nodes, balance.Node{ID: n.ID, Rack: n.Rack, State: state, Disks: n.Usable, Room: room})
	}
	return nodes
}
