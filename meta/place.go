package meta

import (
	"slices"

	"github.com/millrace/millrace/wire"
)

// place chooses the replicas for the partitions of a new topic, or takes those of the request.
func place(im *Image, t *NewTopic, rules *Rules, pool *listPool, rand Rand) ([]Partition, TopicResult) {
	if len(t.Assignments) > 0 {
		return placeByHand(im, t, pool)
	}
	if t.ReplicationFactor < -1 || t.ReplicationFactor == 0 {
		return nil, refuse(wire.InvalidReplicationFactor, "Replication factor must be larger than 0, or -1 to use the default value.")
	}
	if t.Partitions < -1 || t.Partitions == 0 {
		return nil, refuse(wire.InvalidPartitions, "Number of partitions was set to an invalid non-positive value.")
	}
	partitions, factor := int(t.Partitions), int(t.ReplicationFactor)
	if partitions == -1 {
		partitions = max(1, int(rules.Partitions))
	}
	if factor == -1 {
		factor = max(1, min(int(rules.ReplicationFactor), im.BrokerCount()))
	}
	return placeSpread(im, partitions, factor, pool, rand)
}

// placeSpread spreads partitions with factor replicas each over the brokers. Stopping and cordoned
// brokers get none.
func placeSpread(im *Image, partitions, factor int, pool *listPool, rand Rand) ([]Partition, TopicResult) {
	s := newStripes(im)
	if s.active == 0 && s.cordoned {
		return nil, refuse(wire.InvalidReplicationFactor, "Unable to replicate the partition %d time(s): All brokers are currently fenced, "+
			"or have all their log directories cordoned.", factor)
	}
	if s.active == 0 {
		return nil, refuse(wire.InvalidReplicationFactor, "Unable to replicate the partition %d time(s): All brokers are currently fenced.", factor)
	}
	if factor > s.usable {
		return nil, refuse(wire.InvalidReplicationFactor, "Unable to replicate the partition %d time(s): The target replication factor of %d "+
			"cannot be reached because only %d broker(s) are registered or some brokers have all their log directories cordoned.", factor, factor, s.usable)
	}
	s.begin(rand())
	placed := make([]Partition, partitions)
	for i := range placed {
		placed[i] = newPartition(im, pool.share(s.place(factor)), pool)
	}
	return placed, TopicResult{}
}

func placeByHand(im *Image, t *NewTopic, pool *listPool) ([]Partition, TopicResult) {
	if t.ReplicationFactor != -1 {
		return nil, refuse(wire.InvalidRequest, "A manual partition assignment was specified, but replication factor was not set to -1.")
	}
	if t.Partitions != -1 {
		return nil, refuse(wire.InvalidRequest, "A manual partition assignment was specified, but numPartitions was not set to -1.")
	}
	placed := make([]Partition, len(t.Assignments))
	done := make([]bool, len(placed))
	seen := make(map[int32]bool, len(placed))
	for _, a := range t.Assignments {
		if seen[a.Partition] {
			return nil, refuse(wire.InvalidReplicaAssignment, "Found multiple manual partition assignments for partition %d", a.Partition)
		}
		seen[a.Partition] = true
		p, result := placeOn(im, a.Replicas, int(a.Partition), len(t.Assignments[0].Replicas), pool)
		if result.Code != wire.None {
			return nil, result
		}
		if a.Partition >= 0 && int(a.Partition) < len(placed) {
			placed[a.Partition], done[a.Partition] = p, true
		}
	}
	if slices.Contains(done, false) {
		return nil, refuse(wire.InvalidReplicaAssignment, "partitions should be a consecutive 0-based integer sequence")
	}
	return placed, TopicResult{}
}

// placeOn returns a new partition on replicas that a client has chosen. It needs factor replicas.
func placeOn(im *Image, replicas []int32, number, factor int, pool *listPool) (p Partition, result TopicResult) {
	if result = checkReplicas(im, replicas, nil); result.Code != wire.None {
		return p, result
	}
	if len(replicas) != factor {
		return p, refuse(wire.InvalidReplicaAssignment, "The manual partition assignment includes a partition with %d replica(s), but this is not "+
			"consistent with previous partitions, which have %d replica(s).", len(replicas), factor)
	}
	if p = newPartition(im, pool.share(replicas), pool); p.Leader == NoLeader {
		return p, refuse(wire.InvalidReplicaAssignment, "All brokers specified in the manual partition assignment for partition %d "+
			"are fenced or in controlled shutdown.", number)
	}
	return p, result
}

// checkReplicas checks replicas that a client has chosen. present are those that the partition has.
func checkReplicas(im *Image, replicas, present []int32) TopicResult {
	if len(replicas) == 0 {
		return refuse(wire.InvalidReplicaAssignment, "The manual partition assignment includes an empty replica list.")
	}
	sorted := slices.Sorted(slices.Values(replicas))
	for i, id := range sorted {
		if im.Broker(id) == nil {
			return refuse(wire.InvalidReplicaAssignment, "The manual partition assignment includes broker %d, but no such broker is registered.", id)
		}
		if i > 0 && id == sorted[i-1] {
			return refuse(wire.InvalidReplicaAssignment, "The manual partition assignment includes the broker %d more than once.", id)
		}
	}
	return checkUncordoned(im, minus(replicas, present...))
}

// newPartition returns a partition without records. All replicas on active brokers are in sync, and
// the first of them leads.
func newPartition(im *Image, replicas []int32, pool *listPool) Partition {
	isr := pool.share(pick(replicas, im.active))
	dirs := make([]wire.UUID, len(replicas))
	for i, id := range replicas {
		dirs[i] = pool.chooser.choose(im, id)
	}
	p := Partition{Replicas: replicas, ISR: isr, Dirs: pool.shareDirs(dirs), Leader: NoLeader}
	if len(isr) > 0 {
		p.Leader = im.firstLeader(isr)
	}
	return p
}
