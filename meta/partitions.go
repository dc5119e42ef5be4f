package meta

import "github.com/millrace/millrace/wire"

// MorePartitions asks for more partitions of a topic. Count is the new total. If Assigned is true,
// Assignments holds the replicas of the new partitions, in order. Otherwise the controller places
// them.
type MorePartitions struct {
	Name        string
	Count       int32
	Assigned    bool
	Assignments [][]int32
}

// CreatePartitions decides on new partitions, each topic on its own, unless the request asks for
// too many in total. A name that occurs twice in the request is refused and has one result. Codes
// and messages are Kafka's.
//
// Unlike Kafka, it refuses to add partitions to internal topics. Groups and their offsets would be
// looked up in other partitions after the next start.
func CreatePartitions(im *Image, topics []MorePartitions, rand Rand) ([]Record, []TopicResult) {
	var records []Record
	results := make([]TopicResult, 0, len(topics))
	times := map[string]int{}
	var pool listPool
	for i := range topics {
		times[topics[i].Name]++
	}
	more := 0 // new partitions of all topics
	for i := range topics {
		if t := im.TopicByName(topics[i].Name); t != nil && times[t.Name] == 1 {
			more += max(0, int(topics[i].Count)-len(t.Partitions))
		}
	}
	for i := range topics {
		t := &topics[i]
		var result TopicResult
		topic := im.TopicByName(t.Name)
		switch n := times[t.Name]; {
		case n == 0: // the result covers both occurrences
			continue
		case n > 1:
			times[t.Name] = 0
			result = refuse(wire.InvalidRequest, "Duplicate topic name.")
		case more > MaxPartitionsPerRequest:
			result = refuse(wire.PolicyViolation, "Excessively large number of additional partitions per request.")
		case topic != nil && topic.Copy.ReadOnly():
			result = refuse(wire.PolicyViolation, readOnlyCopy, t.Name, topic.Copy.Link, "the number of partitions")
		default:
			var rs []Record
			rs, result = createPartitions(im, t, &pool, rand)
			records = append(records, rs...)
		}
		result.Name, result.Named = t.Name, true
		results = append(results, result)
	}
	return records, results
}

func createPartitions(im *Image, t *MorePartitions, pool *listPool, rand Rand) ([]Record, TopicResult) {
	topic := im.TopicByName(t.Name)
	if topic == nil {
		return nil, TopicResult{Code: wire.UnknownTopicOrPartition}
	}
	have := len(topic.Partitions)
	more := int(t.Count) - have
	switch {
	case Internal(t.Name):
		return nil, refuse(wire.InvalidTopicException,
			"The number of partitions of the internal topic %s cannot be changed, because its records would then be looked up in the wrong partitions.", t.Name)
	case more == 0:
		return nil, refuse(wire.InvalidPartitions, "Topic already has %d partition(s).", have)
	case more < 0:
		return nil, refuse(wire.InvalidPartitions, "The topic %s currently has %d partition(s); %d would not be an increase.", t.Name, have, t.Count)
	case t.Assigned && len(t.Assignments) != more:
		return nil, refuse(wire.InvalidReplicaAssignment, "Attempted to add %d additional partition(s), but only %d assignment(s) were specified.",
			more, len(t.Assignments))
	}
	factor := len(topic.Partitions[0].Replicas)
	var placed []Partition
	var result TopicResult
	if t.Assigned {
		placed, result = placeMore(im, t.Assignments, have, factor, pool)
	} else {
		placed, result = placeSpread(im, more, factor, pool, rand)
	}
	if result.Code != wire.None {
		return nil, result
	}
	records := make([]Record, len(placed))
	for i, p := range placed {
		if topic.Copy != nil {
			p.LeaderEpoch = topic.Copy.OwnFrom
		}
		records[i] = PartitionRecord{TopicID: topic.ID, Number: int32(have + i), Partition: p}
	}
	return records, TopicResult{ID: topic.ID, Partitions: t.Count, ReplicationFactor: int16(factor)}
}

// placeMore places the partitions from number first on as the request says.
func placeMore(im *Image, assignments [][]int32, first, factor int, pool *listPool) ([]Partition, TopicResult) {
	placed := make([]Partition, len(assignments))
	for i, replicas := range assignments {
		var result TopicResult
		if placed[i], result = placeOn(im, replicas, first+i, factor, pool); result.Code != wire.None {
			return nil, result
		}
	}
	return placed, TopicResult{}
}
