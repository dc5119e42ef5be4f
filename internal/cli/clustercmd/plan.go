package clustercmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/copywatch"
	"github.com/millrace/millrace/internal/cli/clustercmd/diskmove"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/cluster/balance"
)

// noNode is the id of the leaving node in a plan in which none leaves.
const noNode int32 = -1

type (
	// plan has the changes of a rebalance or a decommission.
	plan struct {
		Nodes []nodeChange `json:"nodes"`
		// Continued are moves in progress, which end first. Reverted are moves in progress that are
		// cancelled, because their target is down or leaves.
		Continued []plannedMove   `json:"continued"`
		Reverted  []plannedMove   `json:"reverted"`
		Moves     []plannedMove   `json:"moves"`
		DiskMoves []diskmove.Move `json:"disk_moves"`
		Elections int             `json:"elections"` // partitions that get another leader
		Copies    int             `json:"replicas_to_copy"`
		Bytes     int64           `json:"bytes_to_copy"`
		Notes     []string        `json:"notes"`

		preferred []client.PartitionName // partitions that the first replica leads in the end
		noRoom    error                  // set if a rebalance leaves out moves, because no disk can take them
	}
	nodeChange struct {
		ID     int32    `json:"id"`
		Rack   string   `json:"rack"`
		State  string   `json:"state"` // up, down, cordoned or leaving
		Before nodeLoad `json:"before"`
		After  nodeLoad `json:"after"`
	}
	nodeLoad struct {
		Replicas int   `json:"replicas"`
		Leads    int   `json:"leads"`
		Bytes    int64 `json:"size_bytes"`
	}
	plannedMove struct {
		client.PartitionName
		From []int32 `json:"from"`
		To   []int32 `json:"to"`
		Size int64   `json:"size_bytes"` // of one replica
	}
)

// added returns the nodes that get a replica.
func (m *plannedMove) added() []int32 { return without(m.To, m.From...) }

// emptyPlan returns a plan whose lists are empty in JSON, and not null.
func emptyPlan() *plan {
	return &plan{Nodes: []nodeChange{}, Continued: []plannedMove{}, Reverted: []plannedMove{}, Moves: []plannedMove{}, DiskMoves: []diskmove.Move{},
		Notes: []string{}}
}

// makePlan plans the whole cluster, or with a leaving node only the replicas of that one.
func makePlan(s *survey.Cluster, leaving int32) (*plan, error) {
	p := emptyPlan()
	before := make([]balance.Partition, len(s.Partitions))
	for i := range s.Partitions {
		before[i] = p.settled(s, &s.Partitions[i], leaving)
	}
	decide := balance.Drain
	if leaving == noNode {
		decide = balance.Even
	}
	nodes := planNodes(s, leaving)
	after, err := decide(nodes, before)
	if few := (*balance.TooFewNodesError)(nil); errors.As(err, &few) {
		name := client.PartitionName{Topic: few.Topic, Partition: few.Partition}
		return nil, cli.NewFailure(cli.ExitFailed, "too_few_nodes",
			fmt.Sprintf("%s has %s, and no other node can take the one of node %d: each has a replica already, is down or is cordoned",
				name, cli.Counted(few.Replicas, "replica"), leaving),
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
func (p *plan) settled(s *survey.Cluster, state *client.PartitionState, leaving int32) balance.Partition {
	name := state.PartitionName
	part := balance.Partition{Topic: name.Topic, Number: name.Partition, Replicas: state.Replicas, Size: s.Size(name, state.Replicas)}
	if m, moving := s.Moving[name]; moving {
		move := plannedMove{name, without(m.Replicas, m.Adding...), without(m.Replicas, m.Removing...), part.Size}
		if slices.ContainsFunc(move.added(), func(id int32) bool { return id == leaving || !s.IsUp(id) }) {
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
func (p *plan) compare(s *survey.Cluster, before, after []balance.Partition, leaving int32) {
	loads := map[int32]*nodeChange{}
	p.Nodes = make([]nodeChange, len(s.Nodes))
	for i, n := range s.Nodes {
		p.Nodes[i], loads[n.ID] = nodeChange{ID: n.ID, Rack: n.Rack, State: stateOfNode(&n, leaving)}, &p.Nodes[i]
	}
	begun := map[copywatch.ReplicaName]diskmove.Move{}
	for _, m := range p.DiskMoves {
		begun[copywatch.ReplicaName{PartitionName: m.PartitionName, Node: m.Broker}] = m
	}
	p.DiskMoves = p.DiskMoves[:0]
	fewerRacks := 0
	for i := range after {
		state, was, is := &s.Partitions[i], &before[i], &after[i]
		name, changes := state.PartitionName, !slices.Equal(was.Replicas, is.Replicas)
		if changes {
			p.Moves = append(p.Moves, plannedMove{name, was.Replicas, is.Replicas, is.Size})
			if s.RacksOf(is.Replicas) < s.RacksOf(was.Replicas) {
				fewerRacks++
			}
		}
		leader := state.Leader
		if _, moving := s.Moving[name]; len(is.Replicas) > 0 && (changes || moving || leaving == noNode) {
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
		p.Copies, p.Bytes = p.Copies+len(m.added()), p.Bytes+int64(len(m.added()))*m.Size
	}
	for _, m := range p.DiskMoves {
		if m.From != "" {
			p.Copies, p.Bytes = p.Copies+1, p.Bytes+m.Size
		}
	}
	if fewerRacks > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("%s will be in fewer racks than now", cli.Counted(fewerRacks, "partition")))
	}
}

func (l *nodeLoad) add(size int64, leads bool) {
	l.Replicas, l.Bytes = l.Replicas+1, l.Bytes+size
	if leads {
		l.Leads++
	}
}

func stateOfNode(n *survey.Node, leaving int32) string {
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

func (p *plan) empty() bool {
	return len(p.Continued)+len(p.Reverted)+len(p.Moves)+len(p.DiskMoves)+p.Elections == 0
}

// topics returns the topics of which a replica is copied.
func (p *plan) topics() map[string]bool {
	topics := map[string]bool{}
	for _, m := range slices.Concat(p.Continued, p.Moves) {
		topics[m.Topic] = topics[m.Topic] || len(m.added()) > 0
	}
	for _, m := range p.DiskMoves {
		topics[m.Topic] = true
	}
	return topics
}

// print shows the nodes before and after, and what is copied. rate is the throttle, or 0.
func (p *plan) print(rate int64) error {
	change := func(before, after string) string {
		if before == after {
			return before
		}
		return before + " -> " + after
	}
	count := func(before, after int) string {
		return change(cli.Thousands(int64(before)), cli.Thousands(int64(after)))
	}
	rows := [][]string{{"NODE", "RACK", "STATE", "REPLICAS", "LEADS", "SIZE"}}
	for _, n := range p.Nodes {
		rack := cmp.Or(n.Rack, "-")
		rows = append(rows, []string{fmt.Sprint(n.ID), rack, n.State, count(n.Before.Replicas, n.After.Replicas), count(n.Before.Leads, n.After.Leads),
			change(cli.SizeOf(n.Before.Bytes), cli.SizeOf(n.After.Bytes))})
	}
	if err := cli.PrintTable(os.Stdout, rows); err != nil {
		return err
	}
	lines := []string{""}
	add := func(n int, format string, args ...any) {
		if n > 0 {
			lines = append(lines, fmt.Sprintf(format, args...))
		}
	}
	add(len(p.Continued), "continue %s in progress", cli.Counted(len(p.Continued), "move"))
	add(len(p.Reverted), "cancel %s in progress whose target is down or leaves", cli.Counted(len(p.Reverted), "move"))
	add(p.Copies, "copy %s with %s, %s", cli.Counted(p.Copies, "replica"), cli.SizeOf(p.Bytes), p.pace(rate))
	within := len(slices.DeleteFunc(slices.Clone(p.DiskMoves), func(m diskmove.Move) bool { return m.From == "" }))
	add(within, "  %s of them between the disks of a node", cli.Thousands(int64(within)))
	add(p.Elections, "change the leader of %s", cli.Counted(p.Elections, "partition"))
	for _, note := range p.Notes {
		add(1, "note: %s", note)
	}
	_, err := fmt.Println(strings.Join(lines, "\n"))
	return err
}

// pace describes the throttle, with the time that the node with the most incoming bytes needs.
func (p *plan) pace(rate int64) string {
	if rate == 0 {
		return "without a throttle"
	}
	incoming, most := map[int32]int64{}, int64(0)
	for _, m := range slices.Concat(p.Continued, p.Moves) {
		for _, id := range m.added() {
			incoming[id] += m.Size
			most = max(most, incoming[id])
		}
	}
	text := fmt.Sprintf("at most %s/s for each node", cli.SizeOf(rate))
	if seconds := min(most/rate, 1<<32); seconds > 0 {
		text += fmt.Sprintf(", which takes about %s or more", time.Duration(seconds)*time.Second)
	}
	return text
}

func without(list []int32, others ...int32) []int32 {
	return slices.DeleteFunc(slices.Clone(list), func(id int32) bool { return slices.Contains(others, id) })
}

// planNodes returns the nodes for the planner. leaving is noNode if no node leaves.
func planNodes(s *survey.Cluster, leaving int32) []balance.Node {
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
