// Package survey reads the nodes, disks, partitions and moves from which a plan is made.
package survey

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/client"
)

// Cluster is the state of a cluster from which a plan is made.
type Cluster struct {
	ClusterID string
	Nodes     []Node // by id; with those that are not registered, but have replicas
	// Controllers has the nodes with only the controller role. It is empty if the brokers do not tell.
	Controllers []int32
	Partitions  []client.PartitionState
	Moving      map[client.PartitionName]Move
}

// Node is a broker in a survey.
type Node struct {
	ID           int32
	Rack         string
	Up           bool // it is not fenced and has responded
	Unregistered bool // only its replicas name it
	LogDirs
}

// Take reads the nodes, the partitions and the moves in progress.
func Take(ctx context.Context, cl *client.Cluster) (s *Cluster, err error) {
	err = retry.Do(ctx, cl, func(ctx context.Context) error {
		s = &Cluster{Moving: map[client.PartitionName]Move{}}
		// A partition lists the old and the new replicas while it moves. So the moves are listed before
		// and after the partitions.
		before, err := ListMoves(ctx, cl, nil)
		if err != nil {
			return err
		}
		if s.Partitions, err = cl.Partitions(ctx); err != nil {
			return err
		}
		after, err := ListMoves(ctx, cl, nil)
		for _, m := range slices.Concat(before, after) {
			s.Moving[m.PartitionName] = m
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := s.ReadNodes(ctx, cl); err != nil {
		return nil, err
	}
	for i := range s.Partitions {
		for _, id := range s.Partitions[i].Replicas {
			if at, found := slices.BinarySearchFunc(s.Nodes, id, CompareNode); !found {
				s.Nodes = slices.Insert(s.Nodes, at, Node{ID: id, Unregistered: true})
			}
		}
	}
	return s, nil
}

// ReadNodes reads the id of the cluster and its registered nodes. It fails if a running broker lacks
// the listener of the command, because a plan would take that broker for dead or for a controller.
func (s *Cluster) ReadNodes(ctx context.Context, cl *client.Cluster) error {
	var brokers []client.BrokerState
	if err := retry.Do(ctx, cl, func(ctx context.Context) (err error) {
		s.ClusterID, brokers, err = cl.AllBrokers(ctx)
		return err
	}); err != nil {
		return err
	}
	nodes := make([]Node, len(brokers))
	errs := make([]error, len(brokers))
	var all sync.WaitGroup
	var unlisted client.Unlisted
	all.Go(func() { unlisted = cl.Unlisted(ctx, brokers) })
	for i, b := range brokers {
		n := &nodes[i]
		n.ID, n.Rack = b.ID, client.OrEmpty(b.Rack)
		if !b.Fenced {
			all.Go(func() {
				n.LogDirs, errs[i] = DescribeDirs(ctx, cl, n.ID, nil)
				n.Up = errs[i] == nil
			})
		}
	}
	all.Wait()
	for _, err := range errs {
		if err != nil && cli.Explain(err).Exit == cli.ExitDenied {
			return err
		}
	}
	if len(unlisted.Running) > 0 {
		return client.LacksListener(unlisted.Running...)
	}
	for _, down := range unlisted.Down {
		at, _ := slices.BinarySearchFunc(nodes, down, CompareNode)
		nodes = slices.Insert(nodes, at, Node{ID: down})
	}
	s.Nodes, s.Controllers = nodes, unlisted.Controllers
	return ctx.Err()
}

// CompareNode orders nodes by id, for a binary search.
func CompareNode(n Node, id int32) int { return int(n.ID) - int(id) }

// Node returns the node with that id, or nil.
func (s *Cluster) Node(id int32) *Node {
	if at, found := slices.BinarySearchFunc(s.Nodes, id, CompareNode); found {
		return &s.Nodes[at]
	}
	return nil
}

// IsUp reports whether a node exists and is up.
func (s *Cluster) IsUp(id int32) bool { n := s.Node(id); return n != nil && n.Up }

// Running returns the ids of the nodes that are up.
func (s *Cluster) Running() (ids []int32) {
	for _, n := range s.Nodes {
		if n.Up {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// Size returns the size of the largest replica of a partition.
func (s *Cluster) Size(name client.PartitionName, replicas []int32) (size int64) {
	for _, id := range replicas {
		if n := s.Node(id); n != nil {
			size = max(size, n.Replicas[name].Size)
		}
	}
	return size
}

// IDs returns the ids of all nodes of the survey.
func (s *Cluster) IDs() (ids []int32) {
	for _, n := range s.Nodes {
		ids = append(ids, n.ID)
	}
	return ids
}

// NoSuchNode returns the error for an id that is not in the cluster. The message also names the
// controllers.
func (s *Cluster) NoSuchNode(id int32, controllers ...int32) error {
	ids := slices.Sorted(slices.Values(append(s.IDs(), controllers...)))
	return cli.NewFailure(cli.ExitFailed, "unknown_broker", fmt.Sprintf("node %d is not in the cluster, which has the nodes %s", id, cli.JoinNumbers(ids)),
		"millrace cluster info shows all nodes")
}

// RacksOf returns the number of racks of some nodes.
func (s *Cluster) RacksOf(ids []int32) int {
	var racks []string
	for _, id := range ids {
		if n := s.Node(id); n != nil && n.Rack != "" && !slices.Contains(racks, n.Rack) {
			racks = append(racks, n.Rack)
		}
	}
	return len(racks)
}
