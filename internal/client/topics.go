package client

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// TopicPartitions names some partitions of one topic.
type TopicPartitions struct {
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions"`
}

// PartitionsByTopic converts a set of partitions to a list that is sorted by topic. The
// result is not nil.
func PartitionsByTopic(set kadm.TopicsSet) []TopicPartitions {
	list := []TopicPartitions{}
	for _, t := range set.Sorted() {
		list = append(list, TopicPartitions{Topic: t.Topic, Partitions: t.Partitions})
	}
	return list
}

// FindTopic returns the metadata of one topic. It never creates the topic.
func (cl *Cluster) FindTopic(ctx context.Context, name string) (kadm.TopicDetail, error) {
	topics, err := cl.ListTopicsWithInternal(ctx, name)
	if err != nil {
		return kadm.TopicDetail{}, err
	}
	t := topics[name]
	if errors.Is(t.Err, kerr.UnknownTopicOrPartition) {
		return t, cl.NoSuchTopic(ctx, name)
	}
	if t.Err != nil {
		return t, fmt.Errorf("%s: %w", name, t.Err)
	}
	return t, nil
}

// NoSuchTopic returns an error for an unknown topic, with the names of the existing topics.
func (cl *Cluster) NoSuchTopic(ctx context.Context, name string) error {
	var names []string
	if topics, err := cl.ListTopicsWithInternal(ctx); err == nil {
		topics.FilterInternal()
		// The client also returns the unknown topic of an earlier request.
		maps.DeleteFunc(topics, func(_ string, t kadm.TopicDetail) bool { return t.Err != nil })
		names = topics.Names()
	}
	return &Error{Kind: UnknownTopic, Code: "unknown_topic_or_partition", Message: fmt.Sprintf("topic %q does not exist", name), Name: name, Existing: names}
}

// NoSuchPartition returns the error for an unknown partition of a topic that has count partitions.
func NoSuchPartition(topic string, partition int32, count int) error {
	return NewError(UnknownPartition, "unknown_topic_or_partition", "partition %[2]d of %[1]s does not exist (%[1]s has %[3]d)", topic, partition, count)
}
