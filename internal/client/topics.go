package client

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/cli"
)

// TopicPartitions names some partitions of one topic.
type TopicPartitions struct {
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions"`
}

// AddSelected adds the partitions of --topic. It returns an error if one of them does not exist.
func AddSelected(ctx context.Context, cl *Cluster, chosen Selection, all Partitions[Bounds], meant Partitions[bool]) error {
	for topic, numbers := range chosen {
		if all[topic] == nil {
			return cl.NoSuchTopic(ctx, topic)
		}
		for _, partition := range numbers {
			if _, ok := all[topic][partition]; !ok {
				return NoSuchPartition(topic, partition, len(all[topic]))
			}
		}
		for partition := range all[topic] {
			if chosen.Has(topic, partition) {
				meant.Set(topic, partition, true)
			}
		}
	}
	return nil
}

// KafkaError returns Kafka's name of an error with the message of the broker.
func KafkaError(err error, message string) string {
	if err == nil {
		return ""
	}
	var known *kerr.Error
	if !errors.As(err, &known) {
		return err.Error()
	}
	if message == "" {
		message = known.Description
	}
	return known.Message + ": " + message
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

// NoSuchTopic returns an error for an unknown topic, with the most similar name as a hint.
func (cl *Cluster) NoSuchTopic(ctx context.Context, name string) error {
	var names []string
	if topics, err := cl.ListTopicsWithInternal(ctx); err == nil {
		topics.FilterInternal()
		// The client also returns the unknown topic of an earlier request.
		maps.DeleteFunc(topics, func(_ string, t kadm.TopicDetail) bool { return t.Err != nil })
		names = topics.Names()
	}
	return cli.NewFailure(cli.ExitFailed, "unknown_topic_or_partition", fmt.Sprintf("topic %q does not exist", name), cli.DidYouMean(name, names, "millrace topic list shows all topics"))
}

// NoSuchPartition returns the error for an unknown partition of a topic that has count partitions.
func NoSuchPartition(topic string, partition int32, count int) error {
	return cli.NewFailure(cli.ExitFailed, "unknown_topic_or_partition", fmt.Sprintf("partition %[2]d of %[1]s does not exist (%[1]s has %[3]d)", topic, partition, count), "the numbers begin at 0")
}
