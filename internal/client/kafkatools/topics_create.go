package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
)

const collisionWarning = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. " +
	"To avoid issues it is best to use either, but not both."

func planCreation(a *arguments) (work, error) {
	if err := a.exclude("replica-assignment", "partitions", "replication-factor"); err != nil {
		return nil, err
	}
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = a.value("topic")
	partitions, err := a.number("partitions")
	if err != nil {
		return nil, err
	}
	factor, err := a.number("replication-factor")
	switch {
	case err != nil:
		return nil, err
	case a.has("replication-factor") && (factor < 1 || factor > math.MaxInt16):
		return nil, kafkaError("The replication factor must be between 1 and %d inclusive", math.MaxInt16)
	case a.has("partitions") && partitions < 1:
		return nil, kafkaError("The partitions must be greater than 0")
	}
	topic.NumPartitions, topic.ReplicationFactor = partitions, int16(factor)
	if topic.ReplicaAssignment, err = parseAssignment(a.value("replica-assignment")); err != nil {
		return nil, err
	}
	if topic.Configs, err = parseSettings(a.values["config"]); err != nil {
		return nil, err
	}
	return func(ctx context.Context, cl *client.Cluster, out io.Writer) error {
		return createTopic(ctx, cl, out, topic, a.has("if-not-exists"))
	}, nil
}

// parseAssignment reads the brokers of each partition, such as 1:2,2:3. The controller checks them.
func parseAssignment(text string) (all []kmsg.CreateTopicsRequestTopicReplicaAssignment, err error) {
	if text == "" {
		return nil, nil
	}
	for i, replicas := range strings.Split(strings.TrimRight(text, ","), ",") {
		one := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i)}
		for broker := range strings.SplitSeq(replicas, ":") {
			id, err := strconv.ParseInt(strings.TrimSpace(broker), 10, 32)
			if err != nil {
				return nil, fmt.Errorf("--replica-assignment: %q is not the id of a broker", broker)
			}
			one.Replicas = append(one.Replicas, int32(id))
		}
		all = append(all, one)
	}
	return all, nil
}

// parseSettings reads the values of --config. Of two values for one key the last one applies.
func parseSettings(pairs []string) (all []kmsg.CreateTopicsRequestTopicConfig, err error) {
	values := map[string]string{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		if value = strings.TrimSpace(value); value == "" || strings.Contains(value, "=") {
			return nil, kafkaError(`requirement failed: Invalid topic config: all configs to be added must be in the format "key=val".`)
		}
		values[strings.TrimSpace(key)] = value
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		all = append(all, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: kmsg.StringPtr(values[key])})
	}
	return all, nil
}

func createTopic(ctx context.Context, cl *client.Cluster, out io.Writer, topic kmsg.CreateTopicsRequestTopic, mayExist bool) error {
	if strings.ContainsAny(topic.Topic, "._") {
		fmt.Fprintln(out, collisionWarning)
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.TimeoutMillis = int32(cl.Timeout.Milliseconds())
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, cl.Raw)
	if err != nil {
		return err
	}
	if len(response.Topics) != 1 {
		return errors.New("the response of the broker does not contain the topic")
	}
	result := response.Topics[0]
	switch err := kerr.ErrorForCode(result.ErrorCode); {
	case err == nil:
		fmt.Fprintf(out, "Created topic %s.\n", topic.Topic)
	case !mayExist || !errors.Is(err, kerr.TopicAlreadyExists):
		return brokerError(err, client.OrEmpty(result.ErrorMessage))
	}
	awaitBrokers(ctx, cl, []string{topic.Topic}, true)
	return nil
}
