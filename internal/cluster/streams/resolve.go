package streams

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// PartitionCount returns the number of partitions of a topic, or 0 if the topic does not exist.
type PartitionCount func(topic string) int32

// Layout is a topology together with the topics of a cluster. It is immutable.
type Layout struct {
	Topology *Topology
	// Status says why the group cannot run. It is nil if all topics exist and fit.
	Status *Status
	// Missing has the internal topics to create, with their partition counts, sorted by name.
	Missing []InternalTopic

	tasks    []int32          // number of tasks of each subtopology; nil unless the group can run
	internal map[string]int32 // partition counts that the internal topics must have
}

// Resolve derives the partition counts of the internal topics and the number of tasks, by Kafka's
// rules. The texts of the statuses are Kafka's too, because people search for them.
//
//  1. A repartition topic without a fixed count gets the largest count among the sources of the
//     subtopology that writes it.
//  2. The topics of a copartition group, such as both sides of a join, get the same count.
//  3. A subtopology has as many tasks as its largest source has partitions. Each of its changelog
//     topics has one partition for each task.
func (t *Topology) Resolve(existing PartitionCount) *Layout {
	l := &Layout{Topology: t}
	if t.err != nil {
		l.Status = status(IncorrectlyPartitionedTopics, "The stored topology is invalid: %v.", t.err)
		return l
	}
	if l.Status = t.missingSources(existing); l.Status != nil {
		return l
	}
	l.internal = t.repartitionCounts(existing)
	count := func(topic string) int32 { return cmp.Or(existing(topic), l.internal[topic]) }
	subtopologies := t.record.Subtopologies
	for i := range subtopologies {
		if l.Status = l.copartition(&subtopologies[i], count); l.Status != nil {
			return l
		}
	}
	tasks := make([]int32, len(subtopologies))
	for i := range subtopologies {
		for topic := range Sources(&subtopologies[i]) {
			tasks[i] = max(tasks[i], count(topic))
		}
		for _, topic := range subtopologies[i].StateChangelogTopics {
			l.internal[topic.Name] = tasks[i]
		}
	}
	if l.Status = l.compareInternalTopics(existing); l.Status == nil {
		l.tasks = tasks
	}
	return l
}

func (t *Topology) missingSources(existing PartitionCount) *Status {
	var missing []string
	for i := range t.record.Subtopologies {
		for _, topic := range t.record.Subtopologies[i].SourceTopics {
			if existing(topic) == 0 {
				missing = append(missing, topic)
			}
		}
	}
	if missing == nil {
		return nil
	}
	slices.Sort(missing)
	return status(MissingSourceTopics, "Source topics %s are missing.", Summary(missing))
}

// repartitionCounts passes partition counts from the sources of each subtopology on to the
// repartition topics that it writes. A topic that no count reaches is missing in the result.
func (t *Topology) repartitionCounts(existing PartitionCount) map[string]int32 {
	subtopologies := t.record.Subtopologies
	counts := map[string]int32{}
	queue := make([]int, len(subtopologies))
	for i := range subtopologies {
		queue[i] = i
		for _, topic := range subtopologies[i].RepartitionSourceTopics {
			if topic.Partitions > 0 {
				counts[topic.Name] = topic.Partitions
			}
		}
	}
	// A subtopology without any known source is queued again when the first one becomes known.
	waiting := make([]bool, len(subtopologies))
	for ; len(queue) > 0; queue = queue[1:] {
		s := &subtopologies[queue[0]]
		var largest int32
		for _, topic := range s.SourceTopics {
			largest = max(largest, existing(topic))
		}
		for _, topic := range s.RepartitionSourceTopics {
			largest = max(largest, counts[topic.Name])
		}
		if largest == 0 {
			waiting[queue[0]] = true
			continue
		}
		for _, topic := range s.RepartitionSinkTopics {
			if counts[topic] != 0 {
				continue
			}
			counts[topic] = largest
			if reader, ok := t.readers[topic]; ok && waiting[reader] {
				waiting[reader], queue = false, append(queue, reader)
			}
		}
	}
	return counts
}

// copartition gives the repartition topics in each copartition group of s the same count. External
// topics decide it, else the topics with a fixed count, else the largest topic.
func (l *Layout) copartition(s *Subtopology, count PartitionCount) *Status {
	for _, g := range s.CopartitionGroups {
		var deciding []string
		for _, i := range g.SourceTopics {
			deciding = append(deciding, s.SourceTopics[i])
		}
		var partitions int32
		for _, i := range g.RepartitionSourceTopics {
			topic := &s.RepartitionSourceTopics[i]
			partitions = max(partitions, count(topic.Name))
			if topic.Partitions > 0 && len(g.SourceTopics) == 0 {
				deciding = append(deciding, topic.Name)
			}
		}
		if len(deciding) > 0 {
			partitions = count(deciding[0])
		}
		if slices.ContainsFunc(deciding, func(topic string) bool { return count(topic) != partitions }) {
			slices.Sort(deciding)
			deciding = slices.Compact(deciding)
			for i, topic := range deciding {
				deciding[i] = fmt.Sprintf("%s=%d", topic, count(topic))
			}
			return status(IncorrectlyPartitionedTopics, "Following topics do not have the same number of partitions: [{%s}]", strings.Join(deciding, ", "))
		}
		for _, i := range g.RepartitionSourceTopics {
			topic := &s.RepartitionSourceTopics[i]
			if topic.Partitions == 0 {
				l.internal[topic.Name] = partitions
			} else if n := count(topic.Name); n != partitions {
				return status(IncorrectlyPartitionedTopics,
					"Number of partitions [%d] of repartition topic [%s] doesn't match number of partitions [%d] of the source topic.",
					n, topic.Name, partitions)
			}
		}
	}
	return nil
}

// compareInternalTopics fills l.Missing, unless an existing topic has the wrong count.
func (l *Layout) compareInternalTopics(existing PartitionCount) *Status {
	var missing []InternalTopic
	for _, s := range l.Topology.record.Subtopologies {
		for _, topic := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			topic.Partitions = l.internal[topic.Name]
			if found := existing(topic.Name); found == 0 {
				missing = append(missing, topic)
			} else if found != topic.Partitions {
				return status(IncorrectlyPartitionedTopics, "Existing topic %s has different number of partitions: expected %d, found %d",
					topic.Name, topic.Partitions, found)
			}
		}
	}
	if missing == nil {
		return nil
	}
	slices.SortStableFunc(missing, func(a, b InternalTopic) int { return strings.Compare(a.Name, b.Name) })
	l.Missing = slices.CompactFunc(missing, func(a, b InternalTopic) bool { return a.Name == b.Name })
	names := make([]string, len(l.Missing))
	for i := range l.Missing {
		names[i] = l.Missing[i].Name
	}
	return status(MissingInternalTopics, "Internal topics are missing: %s", Summary(names))
}

// Ready reports whether all topics exist and fit, so that tasks can be assigned.
func (l *Layout) Ready() bool { return l.Status == nil }

// Tasks returns the number of tasks of a subtopology. It is 0 if the subtopology does not exist or
// the layout is not ready.
func (l *Layout) Tasks(subtopology string) int32 {
	if i, ok := l.Topology.index(subtopology); ok && l.Ready() {
		return l.tasks[i]
	}
	return 0
}

// Partitions returns the partition count of an internal topic. Before the layout is ready, that is
// the count in the topology, where 0 means undefined.
func (l *Layout) Partitions(topic *InternalTopic) int32 {
	if l.Ready() {
		return l.internal[topic.Name]
	}
	return topic.Partitions
}

// Copies returns the number of active and standby tasks of a group with enough processes.
func (l *Layout) Copies(standbys int) (n int) {
	for i, tasks := range l.tasks {
		n += int(tasks)
		if len(l.Topology.record.Subtopologies[i].StateChangelogTopics) > 0 {
			n += int(tasks) * standbys
		}
	}
	return n
}
