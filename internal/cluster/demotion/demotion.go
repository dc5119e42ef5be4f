// Package demotion decides which node is slower than the others, and when it is well again.
//
// A Watch on each broker compares the replicas of the partitions that the broker leads, and yields a
// Suspicion if one alone is late. The Judge of the controller turns suspicions into the records of
// meta.Demotion, and ends them. Package meta knows what a demotion does to leaders and ISRs.
//
// The package starts no goroutine and reads no clock.
package demotion

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Setting turns automatic demotions on and off.
const Setting = "millrace.demotion.enable"

// These are the values of Suspicion.Cause.
const (
	CauseReplication = "replication" // the node confirms records late: its disk, process or network is slow
	CauseDisk        = "disk"        // the node has found its own disk slow
	CausePause       = "pause"       // the process of the node stops at times
)

// Suspicion is the report that a node is slower than the others. The nodes exchange it as JSON.
type Suspicion struct {
	Node     int32
	Epoch    int64             // epoch of the registration of Node: see EpochOf
	Step     meta.DemotionStep // the step that the evidence justifies
	Cause    string
	Evidence string // one sentence for operators, without a full stop
	// Late is the time in ms by which the node was late. 0 only says that a demoted node has not caught up.
	Late int64
	// RoundTrip is the shortest time in ms in which the follower has recently confirmed a record. It is 0
	// if Late is a sum of delays, and below level 8.
	RoundTrip int64 `json:",omitempty"`
	// Blocked is a node's report that it cannot hand its partitions over, and asks for a failover.
	Blocked bool `json:",omitempty"`
}

// maxText limits the bytes of a cause and of an evidence.
const maxText = 300

func (s *Suspicion) valid() bool {
	return (s.Step == meta.DemotedFromISRs || s.Step == meta.DemotedFromLeading) && s.Late >= 0 && len(s.Cause) <= maxText && len(s.Evidence) <= maxText
}

// EpochOf returns the epoch of the registration of a broker or a controller, or -1.
func EpochOf(im *meta.Image, node int32) int64 {
	if b := im.Broker(node); b != nil {
		return b.Epoch
	}
	if c := im.Controller(node); c != nil {
		return c.Epoch
	}
	return -1
}

// Order is the request of an operator to demote a node, or to end all its demotions.
type Order struct {
	Node   int32
	Demote bool
}

// Decide returns the records for the order. The end of a demotion also returns the leaderships to the
// broker, where it is the preferred replica and in sync.
func (o Order) Decide(im *meta.Image, rules *meta.Rules) ([]meta.Record, error) {
	switch {
	case EpochOf(im, o.Node) < 0:
		return nil, &meta.Refusal{Code: wire.BrokerIDNotRegistered, Message: fmt.Sprintf("The cluster has no broker %d", o.Node)}
	case o.Demote && im.Broker(o.Node) == nil && !hasOtherVoter(im, o.Node):
		return nil, &meta.Refusal{Code: wire.InvalidRequest, Message: fmt.Sprintf("Node %d is the only voter, so no other node can be the controller", o.Node)}
	case o.Demote && im.Broker(o.Node) != nil && im.BrokerCount() == 1:
		return nil, &meta.Refusal{Code: wire.InvalidRequest, Message: fmt.Sprintf("Broker %d is the only broker, so its leaderships cannot move", o.Node)}
	case o.Demote && im.Level() < meta.DemotionLevel:
		return nil, &meta.Refusal{Code: wire.UnsupportedVersion, Message: fmt.Sprintf(
			"A demotion needs a cluster of level %d, and this one has level %d. Upgrade and start all of its nodes first", meta.DemotionLevel, im.Level())}
	}
	d := im.Demotion(o.Node)
	if o.Demote {
		d.ByOperator = true
		return change(im, rules, d)
	}
	if !d.Active() {
		return nil, nil
	}
	rs := []meta.Record{meta.Demotion{Node: o.Node}}
	next, err := im.Apply(rs, im.Index()+1)
	if err != nil {
		return nil, err
	}
	moves, _, err := meta.ElectLeaders(next, meta.PreferredElection, preferring(next, o.Node), rules)
	return append(rs, moves...), err
}

func hasOtherVoter(im *meta.Image, id int32) (found bool) {
	im.EachNode(func(n *meta.Node) bool {
		found = n.Votes && n.ID != id
		return !found
	})
	return found
}

// preferring returns the partitions that prefer a broker as their leader, as many as one election takes.
func preferring(im *meta.Image, broker int32) []meta.TopicPartitions {
	topics := []meta.TopicPartitions{}
	count := 0
	im.EachTopic(func(t *meta.Topic) bool {
		var numbers []int32
		for i := range t.Partitions {
			if t.Partitions[i].Replicas[0] == broker && count < meta.MaxPartitionsPerRequest {
				numbers = append(numbers, int32(i))
				count++
			}
		}
		topics = append(topics, meta.TopicPartitions{Topic: t.Name, Partitions: numbers})
		return true
	})
	return topics
}

// change returns the records for new states of nodes, and for their effect on all partitions.
func change(im *meta.Image, rules *meta.Rules, states ...meta.Demotion) ([]meta.Record, error) {
	var rs []meta.Record
	for _, d := range states {
		if d != im.Demotion(d.Node) {
			rs = append(rs, d)
		}
	}
	next, err := im.Apply(rs, im.Index()+1)
	if err != nil {
		return nil, err
	}
	return slices.Concat(rs, meta.EnforceDemotions(next, rules)), nil
}
