package broker

import (
	"slices"

	"github.com/millrace/millrace/meta"
)

// ReplicaChanges counts changes of replicas since the start of the process. Each change is counted
// by one broker, so the sum over all brokers is the total.
type ReplicaChanges struct {
	// Left and Joined count replicas that have left or joined the ISR of a partition that this
	// broker leads, for any reason.
	Left, Joined int64
	// Shrinks and Expands count ISR changes that this broker has obtained as the leader. Kafka's
	// metrics count the same. They do not include stopped brokers, which the controller removes
	// from all ISRs by itself.
	Shrinks, Expands int64
	// Elected counts the times that this broker has become the leader of an existing partition.
	Elected int64
}

// countChanges compares two states of a topic. self is the ID of this broker.
func (m *metrics) countChanges(was, is *meta.Topic, self int32) {
	for i := range min(len(was.Partitions), len(is.Partitions)) {
		a, b := &was.Partitions[i], &is.Partitions[i]
		if a.PartitionEpoch != b.PartitionEpoch && b.Leader == self {
			if a.Leader != self {
				m.elected.Add(1)
			}
			m.left.Add(missing(a.ISR, b.ISR))
			// A leader that returns to the ISR by itself does not count as joined.
			m.joined.Add(missing(b.ISR, append([]int32{self}, a.ISR...)))
		}
	}
}

// missing returns the number of IDs in some that are not in others.
func missing(some, others []int32) (n int64) {
	for _, id := range some {
		if !slices.Contains(others, id) {
			n++
		}
	}
	return n
}
