package ops

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/retry"
)

// Survey takes a snapshot for a plan: nodes, disks, partitions and moves. It waits for a controller,
// and fails instead of leaving a gap. Its nodes include those that only replicas name.
func Survey(ctx context.Context, cl *client.Cluster) (*Snapshot, error) {
	s := new(Snapshot)
	if err := withCurrent(ctx, cl, s.readMoves); err != nil {
		return nil, err
	}
	if err := s.readNodes(ctx, cl); err != nil {
		return nil, err
	}
	s.readDemotions(ctx, cl)
	for i := range s.Partitions {
		for _, id := range s.Partitions[i].Replicas {
			if at, found := slices.BinarySearchFunc(s.Nodes, id, CompareNode); !found {
				s.Nodes = slices.Insert(s.Nodes, at, Node{ID: id, Unregistered: true})
			}
		}
	}
	return s, nil
}

// SurveyNodes is like Survey for only the nodes and their disks. It needs no controller.
func SurveyNodes(ctx context.Context, cl *client.Cluster) (*Snapshot, error) {
	s := &Snapshot{At: time.Now()}
	return s, s.readNodes(ctx, cl)
}

// SurveyVotes is like Survey for the nodes and the members of the quorum.
func SurveyVotes(ctx context.Context, cl *client.Cluster) (*Snapshot, error) {
	return surveyWithMembers(ctx, cl, SurveyNodes)
}

// SurveyAll is Survey with the members of the quorum.
func SurveyAll(ctx context.Context, cl *client.Cluster) (*Snapshot, error) {
	return surveyWithMembers(ctx, cl, Survey)
}

func surveyWithMembers(ctx context.Context, cl *client.Cluster, survey func(context.Context, *client.Cluster) (*Snapshot, error)) (*Snapshot, error) {
	return awaitFirstAcks(ctx, func() (*Snapshot, error) {
		s, err := survey(ctx, cl)
		if err != nil {
			return nil, err
		}
		return s, s.readMembers(ctx, cl)
	})
}

// withCurrent repeats read until it succeeds with a broker whose metadata is current.
func withCurrent(ctx context.Context, cl *client.Cluster, read func(context.Context, *client.Cluster, client.Currency) error) error {
	var c client.Currency
	err := retry.Do(ctx, cl, func(ctx context.Context) error {
		var current *client.Cluster
		earlier := c.QuorumErr
		current, c = cl.Current(ctx)
		if client.Is(earlier, client.Unreachable) && client.Is(c.Gap, client.Unreachable) && client.Is(c.QuorumErr, client.Timeout) {
			c.QuorumErr = earlier // unlike the timeout, the earlier error names the address
		}
		if c.Gap != nil {
			return cmp.Or(c.QuorumErr, errors.New(c.Gap.Error())) // an error with a code would end the attempts
		}
		return read(ctx, current, c)
	})
	if c.QuorumErr != nil && (errors.Is(err, kerr.NotLeaderForPartition) || client.Is(err, client.Timeout)) {
		e := problem.Explain(err)
		return problem.New(e.Kind, e.Code, "no controller responds: "+e.Message,
			"a majority of the voters must run and reach each other; millrace doctor --only cluster also checks the advertised addresses")
	}
	return err
}

// readMoves lists the moves before and after the partitions, because a partition has its old and its
// new replicas while it moves.
func (s *Snapshot) readMoves(ctx context.Context, cl *client.Cluster, _ client.Currency) error {
	s.At = time.Now()
	before, err := ListReassignments(ctx, cl, nil)
	if err != nil {
		return err
	}
	if s.Partitions, err = cl.Partitions(ctx); err != nil {
		return err
	}
	after, err := ListReassignments(ctx, cl, nil)
	s.Moving = map[client.PartitionName]Reassignment{}
	for _, m := range slices.Concat(before, after) {
		s.Moving[m.PartitionName] = m
	}
	return err
}

// readNodes reads the id of the cluster and its registered nodes. It fails if a running broker lacks
// the listener of the command, because a plan would take that broker for dead or for a controller.
func (s *Snapshot) readNodes(ctx context.Context, cl *client.Cluster) error {
	var brokers []client.BrokerState
	if err := retry.Do(ctx, cl, func(ctx context.Context) (err error) {
		s.ClusterID, brokers, err = cl.Newest(ctx).AllBrokers(ctx)
		return err
	}); err != nil {
		return err
	}
	nodes := make([]Node, len(brokers))
	var all sync.WaitGroup
	var unlisted client.Unlisted
	all.Go(func() { unlisted = cl.Unlisted(ctx, brokers) })
	for i, b := range brokers {
		nodes[i] = nodeOf(b)
		if n := &nodes[i]; !n.Fenced {
			all.Go(func() {
				n.LogDirs, n.Unreachable = DescribeDirs(ctx, cl, n.ID, nil)
				n.Up = n.Unreachable == nil
			})
		}
	}
	all.Wait()
	for _, n := range nodes {
		if problem.IsDenial(n.Unreachable) {
			return n.Unreachable
		}
	}
	if len(unlisted.Running) > 0 {
		return client.LacksListener(unlisted.Running...)
	}
	for _, down := range unlisted.Down {
		at, _ := slices.BinarySearchFunc(nodes, down, CompareNode)
		nodes = slices.Insert(nodes, at, Node{ID: down})
	}
	s.Nodes, s.ControllerIDs = nodes, unlisted.Controllers
	return ctx.Err()
}

// readMembers reads the quorum, and finds out which of its members work.
func (s *Snapshot) readMembers(ctx context.Context, cl *client.Cluster) error {
	return withCurrent(ctx, cl, func(ctx context.Context, current *client.Cluster, c client.Currency) (err error) {
		if c.QuorumErr != nil {
			return c.QuorumErr
		}
		s.Quorum = cmp.Or(c.Quorum, new(client.QuorumState))
		s.Outdated = cl.Outdated(ctx, s.Running())
		s.Controllers, err = current.Controllers(ctx, s.Quorum, s.IDs())
		return err
	})
}

// WithNewQuorum returns a copy of a survey with the present quorum.
func (s *Snapshot) WithNewQuorum(ctx context.Context, cl *client.Cluster) (*Snapshot, error) {
	changed := *s
	err := withCurrent(ctx, cl, func(_ context.Context, _ *client.Cluster, c client.Currency) error {
		changed.Quorum = cmp.Or(c.Quorum, new(client.QuorumState))
		return c.QuorumErr
	})
	return &changed, err
}
