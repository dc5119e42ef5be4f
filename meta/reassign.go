package meta

import (
	"slices"

	"github.com/millrace/millrace/wire"
)

// PartitionReassignment asks for other replicas of a partition, or cancels a reassignment in
// progress.
type PartitionReassignment struct {
	Topic     string
	Partition int32
	Cancel    bool
	Replicas  []int32 // the first replica becomes the preferred leader
}

// AlterPartitionReassignments decides on other replicas for partitions, each on its own (KIP-455).
// The new replicas are added to the old ones. The old ones are removed when all new replicas are in
// sync, which may be at once. With sameFactor, a change of the number of replicas is refused
// (KIP-860).
func AlterPartitionReassignments(im *Image, asked []PartitionReassignment, sameFactor bool, rules *Rules) ([]Record, []PartitionResult) {
	var rs []Record
	results := make([]PartitionResult, len(asked))
	done := map[topicPartition]bool{}
	topics := rules.topics(im)
	var chooser directoryChooser
	for i := range asked {
		ask := &asked[i]
		key := topicPartition{ask.Topic, ask.Partition}
		var err *Refusal
		var r PartitionChangeRecord
		var ok bool
		switch {
		case len(asked) > MaxPartitionsPerRequest:
			err = &Refusal{wire.PolicyViolation, "Unable to perform excessively large batch operation."}
		case done[key]:
			err = refused(wire.InvalidRequest, "The partition %s:%d is in the request twice.", ask.Topic, ask.Partition)
		default:
			r, ok, err = reassign(im, ask, sameFactor, topics, &chooser)
		}
		done[key] = true
		if ok {
			rs = append(rs, r)
		}
		results[i] = PartitionResult{Topic: ask.Topic, Partition: ask.Partition}
		if err != nil {
			results[i].Code, results[i].Message = err.Code, err.Message
		}
	}
	return rs, results
}

func reassign(
	im *Image, ask *PartitionReassignment, sameFactor bool, topics func(*Topic) TopicRules, chooser *directoryChooser,
) (PartitionChangeRecord, bool, *Refusal) {
	var none PartitionChangeRecord
	t := im.TopicByName(ask.Topic)
	if t == nil {
		return none, false, refused(wire.UnknownTopicOrPartition, "Unable to find a topic named %s.", ask.Topic)
	}
	if t.Partition(ask.Partition) == nil {
		return none, false, refused(wire.UnknownTopicOrPartition, "Unable to find partition %s:%d.", ask.Topic, ask.Partition)
	}
	c := newChange(im, t, ask.Partition, topics(t))
	c.directory = func(id int32) wire.UUID { return chooser.choose(im, id) }
	var err *Refusal
	if ask.Cancel {
		err = c.cancelReassignment()
	} else {
		err = c.reassign(im, ask.Replicas, sameFactor)
	}
	if err != nil {
		return none, false, err
	}
	r, ok := c.record()
	return r, ok, nil
}

// reassign sets the target replicas. An earlier reassignment may have added replicas that this one
// does not want. They stay until this one completes, as in Kafka, because they may be the ones in
// sync. They count as added and as removed, so a cancellation returns to the replicas before both
// reassignments.
func (c *change) reassign(im *Image, target []int32, sameFactor bool) *Refusal {
	if result := checkReplicas(im, target, c.replicas); result.Code != wire.None {
		return &Refusal{result.Code, result.Message}
	}
	if now := len(minus(c.replicas, c.removing...)); sameFactor && now != len(target) {
		return refused(wire.InvalidReplicationFactor, "The replication factor is changed from %d to %d", now, len(target))
	}
	if c.election == unclean { // a move does not justify the loss of records
		c.election = online
	}
	original := minus(c.replicas, c.adding...)
	removing := slices.Sorted(slices.Values(minus(c.replicas, target...)))
	c.replicas = slices.Concat(target, removing)
	c.adding = slices.Sorted(slices.Values(minus(c.replicas, original...)))
	c.removing = removing
	return nil
}

// cancelReassignment reverts the reassignment. If one of the added replicas leads, it has to hand over
// first. Until then the added replicas also count as removed.
func (c *change) cancelReassignment() *Refusal {
	postponed := *c
	if err := c.revert(); err != nil {
		return err
	}
	postponed.removing = postponed.adding
	if contains(postponed.adding, c.was.Leader) && postponed.planHandover() {
		*c = postponed
	}
	return nil
}

// revert returns to the replicas before the reassignment. It refuses if too few of them have all
// records.
func (c *change) revert() *Refusal {
	if c.was.Reassignment == nil {
		return &Refusal{Code: wire.NoReassignmentInProgress}
	}
	minISR := c.minISR()
	removesNone := len(c.adding) == 0
	c.replicas, c.isr = minus(c.replicas, c.adding...), minus(c.isr, c.adding...)
	c.adding, c.removing = nil, nil
	elr := c.eligible()
	switch {
	case c.rules.Unclean:
		return nil
	case len(c.isr)+len(elr) == 0:
		return refused(wire.InvalidReplicaAssignment, "Unable to revert partition assignment for %s:%d because it would require an unclean leader election.",
			c.topic.Name, c.number)
	case removesNone || c.keepsEnoughCopies(minISR):
		return nil
	case c.copiesOnDisk(elr) < len(c.isr)+len(elr):
		return refused(wire.InvalidReplicaAssignment, "Unable to revert partition assignment for %s:%d because one of its old replicas may have "+
			"flushed late, which leaves too few copies. Try again in a few seconds, or when another old replica is in sync.", c.topic.Name, c.number)
	default:
		return refused(wire.InvalidReplicaAssignment, "Unable to revert partition assignment for %s:%d because only %d of its old replicas have all "+
			"records, of the %d that min.insync.replicas asks for.", c.topic.Name, c.number, c.copiesOnDisk(elr), minISR)
	}
}

// ReassigningPartition is a partition with a reassignment in progress.
type ReassigningPartition struct {
	Topic     string
	Partition int32
	Replicas  []int32
	Reassignment
}

// ListPartitionReassignments returns the given partitions that are being reassigned. With nil it
// checks all partitions.
func ListPartitionReassignments(im *Image, topics []TopicPartitions) (list []ReassigningPartition) {
	add := func(t *Topic, number int32) {
		if p := t.Partition(number); p != nil && p.Reassignment != nil {
			list = append(list, ReassigningPartition{t.Name, number, p.Replicas, *p.Reassignment})
		}
	}
	if topics == nil {
		im.EachTopic(func(t *Topic) bool {
			for i := range t.Partitions {
				add(t, int32(i))
			}
			return true
		})
	}
	for _, of := range topics {
		if t := im.TopicByName(of.Topic); t != nil {
			for _, number := range of.Partitions {
				add(t, number)
			}
		}
	}
	return list
}
