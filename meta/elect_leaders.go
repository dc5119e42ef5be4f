package meta

import (
	"fmt"

	"github.com/millrace/millrace/wire"
)

// TopicPartitions names partitions of a topic.
type TopicPartitions struct {
	Topic      string
	Partitions []int32
}

// PartitionResult is the result for one partition of a request.
type PartitionResult struct {
	Topic     string
	Partition int32
	Code      wire.Code
	Message   string // "" if the code needs no explanation
}

// ElectionType is the kind of election that a request asks for, numbered as in Kafka.
type ElectionType int8

const (
	PreferredElection ElectionType = 0
	UncleanElection   ElectionType = 1
)

// ElectLeaders elects leaders on request (KIP-460). A preferred election returns leadership to the
// preferred replicas. An unclean election finds leaders for partitions without one, even if the
// settings of the topic do not allow it. Such an election may still have to compare logs when the
// records are applied (see Partition.AwaitsUncleanElection).
//
// The results are in the order of the request. If topics is nil, the election covers all
// partitions, and those that need none have no result.
func ElectLeaders(im *Image, kind ElectionType, topics []TopicPartitions, rules *Rules) ([]Record, []PartitionResult, error) {
	if kind != PreferredElection && kind != UncleanElection {
		return nil, nil, refused(wire.InvalidRequest, "Unknown election type %d", kind)
	}
	var rs []Record
	var results []PartitionResult
	ruled := rules.topics(im)
	elect := func(of topicPartition) PartitionResult {
		result := PartitionResult{Topic: of.topic, Partition: of.partition}
		rs, result.Code, result.Message = electLeader(im, kind, of, ruled, rules, rs)
		return result
	}
	if topics == nil {
		im.EachTopic(func(t *Topic) bool {
			for i := range t.Partitions {
				if result := elect(topicPartition{t.Name, int32(i)}); result.Code != wire.ElectionNotNeeded {
					results = append(results, result)
				}
			}
			return len(rs) <= MaxPartitionsPerRequest
		})
	}
	done := map[topicPartition]PartitionResult{}
	for _, t := range topics {
		for _, partition := range t.Partitions {
			of := topicPartition{t.Topic, partition}
			result, twice := done[of]
			if !twice {
				result = elect(of)
				done[of] = result
			}
			results = append(results, result)
		}
	}
	if len(rs) > MaxPartitionsPerRequest {
		return nil, nil, refused(wire.PolicyViolation, "Unable to perform excessively large batch operation.")
	}
	return rs, results, nil
}

type topicPartition struct {
	topic     string
	partition int32
}

func electLeader(im *Image, kind ElectionType, of topicPartition, topics func(*Topic) TopicRules, rules *Rules, rs []Record) ([]Record, wire.Code, string) {
	t := im.TopicByName(of.topic)
	if t == nil {
		return rs, wire.UnknownTopicOrPartition, fmt.Sprintf("No such topic as %s", of.topic)
	}
	p := t.Partition(of.partition)
	switch {
	case p == nil:
		return rs, wire.UnknownTopicOrPartition, fmt.Sprintf("No such partition as %s-%d", of.topic, of.partition)
	case kind == PreferredElection && p.Leader == p.Replicas[0], kind == UncleanElection && p.Leader != NoLeader:
		return rs, wire.ElectionNotNeeded, wire.ElectionNotNeeded.Message()
	}
	c := newChange(im, t, of.partition, topics(t))
	c.election = preferred
	c.useReports(rules)
	if kind == UncleanElection {
		c.election = unclean
		c.comparison.Unclean = UncleanByRequest
	}
	if r, ok := c.record(); ok {
		return append(rs, r), wire.None, ""
	}
	if kind == PreferredElection && c.handover == HandoverToPreferred {
		return rs, wire.None, "" // the handover is in progress already
	}
	if kind == PreferredElection {
		return rs, wire.PreferredLeaderNotAvailable, wire.PreferredLeaderNotAvailable.Message()
	}
	if p.AwaitsUncleanElection() { // an earlier request has begun it
		return rs, wire.None, ""
	}
	return rs, wire.EligibleLeadersNotAvailable, wire.EligibleLeadersNotAvailable.Message()
}

// BalanceLeaders returns leadership to the preferred replicas that are in sync. more is true if the
// limit of one decision was reached. The function should run every
// leader.imbalance.check.interval.seconds if auto.leader.rebalance.enable is set. Like Kafka 4 it
// tolerates no imbalance.
func BalanceLeaders(im *Image, rules *Rules) (rs []Record, more bool) {
	imbalanced := func(p *Partition) bool { return p.Leader != p.Replicas[0] && im.active(p.Replicas[0]) }
	rs = im.sweep(rules, maxMoves, imbalanced, func(c *change) { c.election = preferred })
	return rs, len(rs) == maxMoves
}

// ElectUncleanLeaders elects leaders for partitions without one if unclean.leader.election.enable
// allows it. more is true if the limit of one decision was reached. The function should run
// regularly, because the setting may have changed after the leader was lost.
func ElectUncleanLeaders(im *Image, rules *Rules) (rs []Record, more bool) {
	leaderless := func(p *Partition) bool { return p.Leader == NoLeader }
	rs = im.sweep(rules, maxMoves, leaderless, func(*change) {})
	return rs, len(rs) == maxMoves
}
