package console

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
)

const (
	// detailsAge is the time for which a session keeps the details of a snapshot. They cost a request
	// for all log directories, and one for the settings of all topics.
	detailsAge      = 5 * time.Second
	detailsPatience = 2 * time.Second
	// quorumPatience is the longest wait for a controller, so that an election does not stop the
	// picture.
	quorumPatience = time.Second
)

var errSilent = errors.New("no response")

// snapshot returns the state of the cluster for the checks of health, and the topics in it. Unlike
// ops.Read, it knows the brokers from this node and from the report, so it waits for none that is
// paused.
func (c *call) snapshot(node *broker.NodeStats, report *observe.Report) (*ops.Snapshot, []topicState, error) {
	s := &ops.Snapshot{At: time.Now(), Reported: report.Nodes, Groups: report.Groups, Buckets: report.Buckets}
	for _, b := range node.Brokers {
		n := ops.Node{ID: b.ID, Fenced: b.Fenced}
		if !n.Fenced && slices.Contains(report.Silent, b.ID) && !report.Upgrading {
			n.Unreachable = errSilent
		}
		n.Up = !n.Fenced && n.Unreachable == nil
		s.Nodes = append(s.Nodes, n)
	}
	slices.SortFunc(s.Nodes, func(a, b ops.Node) int { return ops.CompareNode(a, b.ID) })
	source, current := c.ownBroker(), c.cluster
	if report.Restricted {
		s.Gaps.Quorum = client.ErrClusterHidden
	} else if found := c.findCurrent(s, node); found != nil {
		source, current = found.MetadataSource(), found
	}
	topics, err := c.metadataFrom(c.ctx, source)
	if err != nil {
		return nil, nil, err
	}
	for _, t := range topics {
		s.Partitions = append(s.Partitions, t.partitions...)
	}
	c.addDetails(s, current)
	return s, topics, nil
}

// findCurrent adds the quorum to a snapshot. It returns a connection to a broker with current
// metadata, or nil.
func (c *call) findCurrent(s *ops.Snapshot, node *broker.NodeStats) *client.Cluster {
	ctx, cancel := context.WithTimeout(c.ctx, quorumPatience)
	defer cancel()
	candidates := s.Running()
	if own := slices.Index(candidates, node.ID); own > 0 { // another broker may be paused at any time
		candidates[0], candidates[own] = candidates[own], candidates[0]
	}
	current, currency := c.cluster.CurrentAmong(ctx, candidates)
	if currency.Gap != nil {
		if currency.Quorum == nil && node.Controller < 0 {
			s.QuorumErr = currency.Gap
		} else { // the controller may only be slow
			s.Gaps.Metadata = errors.New("whether the metadata of this broker is current")
		}
		return nil
	}
	s.SetQuorum(currency)
	if s.Quorum != nil {
		s.Controllers = s.Quorum.Controllers(s.IDs())
	}
	// This node may not know yet that a broker is fenced.
	_, brokers, _ := current.AllBrokers(ctx) // after an error the list is empty
	for _, b := range brokers {
		if n := s.Node(b.ID); n != nil && b.Fenced {
			*n = ops.Node{ID: n.ID, Fenced: true}
		}
	}
	return current
}

// addDetails reads the details of a snapshot, unless the session has recent ones.
func (c *call) addDetails(s *ops.Snapshot, cl *client.Cluster) {
	session := c.session
	session.mu.Lock()
	last := session.detailed
	session.mu.Unlock()
	if last != nil && time.Since(last.At) < detailsAge && slices.Equal(last.Running(), s.Running()) {
		s.CopyDetails(last)
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, detailsPatience)
	defer cancel()
	_ = s.ReadDetails(ctx, cl) // the snapshot has the error as a gap
	// The list of a log directory also has the topics that the user may not describe.
	visible := client.TopicsOf(s.Partitions)
	for _, n := range s.Nodes {
		maps.DeleteFunc(n.Damaged, func(name client.PartitionName, _ bool) bool {
			_, sees := slices.BinarySearch(visible, name.Topic)
			return !sees
		})
	}
	if c.ctx.Err() == nil {
		session.mu.Lock()
		defer session.mu.Unlock()
		session.detailed = s
	}
}
