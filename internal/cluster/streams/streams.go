// Package streams knows what a coordinator computes for a Kafka Streams application (KIP-1071). It
// is pure.
//
// The first member of a streams group sends a [Topology]. [Topology.Resolve] compares it with the
// topics of the cluster, and derives the number of tasks and the internal topics that are missing.
// [Assign] spreads the tasks over the members. Package group keeps the members and their epochs.
package streams

import (
	"cmp"
	"fmt"
	"strings"
)

// Task is the unit of assignment: one partition of all source topics of a subtopology.
type Task struct {
	Subtopology string
	Partition   int32
}

// String returns the name of the task in Kafka Streams, such as 0_3.
func (t Task) String() string { return fmt.Sprintf("%s_%d", t.Subtopology, t.Partition) }

// Compare orders tasks by subtopology, and then by partition.
func (t Task) Compare(u Task) int {
	return cmp.Or(strings.Compare(t.Subtopology, u.Subtopology), cmp.Compare(t.Partition, u.Partition))
}

// StatusCode is a condition of a group that a heartbeat reports without failing.
type StatusCode int8

// The status codes of StreamsGroupHeartbeat.
const (
	StaleTopology StatusCode = iota
	MissingSourceTopics
	IncorrectlyPartitionedTopics
	MissingInternalTopics
	ShutdownApplication
	AssignmentDelayed
	MissingClientTags
)

// Status is a status code with its explanation for the log of the application.
type Status struct {
	Code   StatusCode
	Detail string
}

func status(code StatusCode, format string, args ...any) *Status {
	return &Status{code, fmt.Sprintf(format, args...)}
}

// Summary lists the first three names, and counts the others.
func Summary(names []string) string {
	const shown = 3
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d additional topics", strings.Join(names[:shown], ", "), len(names)-shown)
}
