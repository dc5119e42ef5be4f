package streams

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/wire"
)

// The parts of a topology have the form of its record.
type (
	Subtopology   = topicrecords.StreamsGroupTopologyValueSubtopology
	InternalTopic = topicrecords.StreamsGroupTopologyValueTopic
)

// Topology describes which topics the parts of an application read and write. It is immutable.
type Topology struct {
	record  topicrecords.StreamsGroupTopologyValue // subtopologies in ascending order of their ids
	readers map[string]int                         // index of the subtopology that reads a topic
	err     error
}

// NewTopology takes ownership of a record. It also accepts an invalid topology, because a stored
// record must stay readable.
func NewTopology(record topicrecords.StreamsGroupTopologyValue) *Topology {
	// Kafka Streams numbers its subtopologies, so a shorter id comes first.
	slices.SortStableFunc(record.Subtopologies, func(a, b Subtopology) int { return compareIDs(a.SubtopologyID, b.SubtopologyID) })
	t := &Topology{record: record, readers: map[string]int{}}
	t.err = t.check()
	return t
}

func compareIDs(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b)) }

// FromRequest copies the topology of a heartbeat.
func FromRequest(r *wire.StreamsGroupHeartbeatRequestTopology) *Topology {
	record := topicrecords.StreamsGroupTopologyValue{Epoch: r.Epoch}
	for i := range r.Subtopologies {
		from := &r.Subtopologies[i]
		s := Subtopology{SubtopologyID: from.SubtopologyID, SourceTopics: slices.Clone(from.SourceTopics),
			SourceTopicRegex: slices.Clone(from.SourceTopicRegex), RepartitionSinkTopics: slices.Clone(from.RepartitionSinkTopics),
			StateChangelogTopics: internalTopics(from.StateChangelogTopics), RepartitionSourceTopics: internalTopics(from.RepartitionSourceTopics)}
		for _, g := range from.CopartitionGroups {
			s.CopartitionGroups = append(s.CopartitionGroups, topicrecords.StreamsGroupTopologyValueCopartitionGroup{SourceTopics: slices.Clone(g.SourceTopics),
				SourceTopicRegex: slices.Clone(g.SourceTopicRegex), RepartitionSourceTopics: slices.Clone(g.RepartitionSourceTopics)})
		}
		record.Subtopologies = append(record.Subtopologies, s)
	}
	return NewTopology(record)
}

func internalTopics(from []wire.StreamsGroupHeartbeatRequestTopicInfo) (topics []InternalTopic) {
	for _, t := range from {
		topic := InternalTopic{Name: t.Name, Partitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor}
		for _, c := range t.TopicConfigs {
			topic.Configs = append(topic.Configs, topicrecords.StreamsGroupTopologyValueKeyValue(c))
		}
		topics = append(topics, topic)
	}
	return topics
}

// check fills t.readers, and returns the first reason why no cluster can run the topology.
func (t *Topology) check() error {
	for i := range t.record.Subtopologies {
		s := &t.record.Subtopologies[i]
		if i > 0 && s.SubtopologyID == t.record.Subtopologies[i-1].SubtopologyID {
			return fmt.Errorf("the topology has two subtopologies with the id %q", s.SubtopologyID)
		}
		if err := checkSubtopology(s); err != nil {
			return err
		}
		// One reader for each topic also limits the tasks to the partitions of the cluster.
		for topic := range Sources(s) {
			if _, taken := t.readers[topic]; taken {
				return fmt.Errorf("the topic %s is a source of the topology more than once", topic)
			}
			t.readers[topic] = i
		}
	}
	counts := t.repartitionCounts(func(string) int32 { return 1 })
	for i := range t.record.Subtopologies {
		for _, topic := range t.record.Subtopologies[i].RepartitionSourceTopics {
			if counts[topic.Name] == 0 {
				return fmt.Errorf("the repartition topic %s has no partition count, because no subtopology writes it, or only one in a loop", topic.Name)
			}
		}
	}
	return nil
}

func checkSubtopology(s *Subtopology) error {
	if len(s.SourceTopics)+len(s.RepartitionSourceTopics) == 0 {
		return fmt.Errorf("the subtopology %q has no source topic", s.SubtopologyID)
	}
	for _, topic := range s.StateChangelogTopics {
		if topic.Partitions != 0 {
			return fmt.Errorf("the changelog topic %s must have an undefined partition count, but it is set to %d", topic.Name, topic.Partitions)
		}
	}
	for _, topic := range s.RepartitionSourceTopics {
		if topic.Partitions < 0 {
			return fmt.Errorf("the repartition topic %s has %d partitions; expected 0 or more", topic.Name, topic.Partitions)
		}
	}
	outside := func(indexes []int16, length int) bool {
		return slices.ContainsFunc(indexes, func(i int16) bool { return i < 0 || int(i) >= length })
	}
	for _, g := range s.CopartitionGroups {
		if outside(g.SourceTopics, len(s.SourceTopics)) || outside(g.RepartitionSourceTopics, len(s.RepartitionSourceTopics)) {
			return fmt.Errorf("a copartition group of the subtopology %q has an index outside its topics", s.SubtopologyID)
		}
	}
	return nil
}

// Err returns the reason why the topology is invalid, or nil.
func (t *Topology) Err() error { return t.err }

// Epoch returns the version of the topology that the application has chosen.
func (t *Topology) Epoch() int32 { return t.record.Epoch }

// Record returns the stored form. The caller must not change it.
func (t *Topology) Record() *topicrecords.StreamsGroupTopologyValue { return &t.record }

// Equal reports whether both topologies have the same epoch and content.
func (t *Topology) Equal(u *Topology) bool {
	return bytes.Equal(t.record.Append(0, nil), u.record.Append(0, nil))
}

// Reader returns the id of the subtopology that has a topic among its sources.
func (t *Topology) Reader(topic string) (subtopology string, ok bool) {
	i, ok := t.readers[topic]
	if !ok {
		return "", false
	}
	return t.record.Subtopologies[i].SubtopologyID, true
}

// index returns the position of a subtopology in the record.
func (t *Topology) index(id string) (int, bool) {
	return slices.BinarySearchFunc(t.record.Subtopologies, id, func(s Subtopology, id string) int { return compareIDs(s.SubtopologyID, id) })
}

// Subtopology returns the subtopology with an id, or nil.
func (t *Topology) Subtopology(id string) *Subtopology {
	if i, ok := t.index(id); ok {
		return &t.record.Subtopologies[i]
	}
	return nil
}

// Sources yields the topics that a subtopology reads, external ones first.
func Sources(s *Subtopology) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, topic := range s.SourceTopics {
			if !yield(topic) {
				return
			}
		}
		for i := range s.RepartitionSourceTopics {
			if !yield(s.RepartitionSourceTopics[i].Name) {
				return
			}
		}
	}
}

// Topics returns the sorted names of all topics in the topology.
func (t *Topology) Topics() []string {
	var names []string
	for i := range t.record.Subtopologies {
		s := &t.record.Subtopologies[i]
		names = append(slices.AppendSeq(names, Sources(s)), s.RepartitionSinkTopics...)
		for _, topic := range s.StateChangelogTopics {
			names = append(names, topic.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Size returns an estimate of the memory of the topology and of one layout of it, in bytes.
func (t *Topology) Size() (n int) {
	const (
		perSubtopology   = 256
		perName          = 80
		perInternalTopic = 256
		perEntry         = 80
	)
	for _, s := range t.record.Subtopologies {
		n += perSubtopology + len(s.SubtopologyID)
		for _, name := range slices.Concat(s.SourceTopics, s.SourceTopicRegex, s.RepartitionSinkTopics) {
			n += perName + len(name)
		}
		for _, topic := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			n += perInternalTopic + len(topic.Name)
			for _, c := range topic.Configs {
				n += perEntry + len(c.Key) + len(c.Value)
			}
		}
		for _, g := range s.CopartitionGroups {
			n += perEntry + 2*(len(g.SourceTopics)+len(g.SourceTopicRegex)+len(g.RepartitionSourceTopics))
		}
	}
	return n
}
