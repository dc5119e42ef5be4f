//go:build linux

package audit

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire/record"
)

// timeoutMs is the timeout of each request that has one.
const timeoutMs = 60_000

type topic struct {
	name       string
	id         [16]byte
	partitions int
}

func times[T any](n int, element func(i int) T) []T {
	list := make([]T, n)
	for i := range list {
		list[i] = element(i)
	}
	return list
}

func each[From, To any](list []From, convert func(From) To) []To {
	return times(len(list), func(i int) To { return convert(list[i]) })
}

func numbered(stem string, n int) []string {
	return times(n, func(i int) string { return fmt.Sprintf("%s.%05d", stem, i) })
}

func namesOf(topics []topic) []string { return each(topics, func(t topic) string { return t.name }) }

// withTopics fills the field Topics of a request, or of a part of it, with all partitions of some
// topics. Thirty requests have this shape, each with its own types. If the request has a struct for
// each partition, these are copies of the template. A nil template stands for the zero value.
func withTopics[R any](request *R, topics []topic, template any) *R {
	list := reflect.ValueOf(request).Elem().FieldByName("Topics")
	list.Set(reflect.MakeSlice(list.Type(), len(topics), len(topics)))
	for i, t := range topics {
		if name := list.Index(i).FieldByName("Topic"); name.IsValid() {
			name.SetString(t.name)
		}
		if id := list.Index(i).FieldByName("TopicID"); id.IsValid() {
			id.Set(reflect.ValueOf(t.id))
		}
		partitions := list.Index(i).FieldByName("Partitions")
		if !partitions.IsValid() {
			continue
		}
		partitions.Set(reflect.MakeSlice(partitions.Type(), t.partitions, t.partitions))
		for p := range t.partitions {
			partition := partitions.Index(p)
			if template != nil {
				partition.Set(reflect.ValueOf(template))
			}
			if partition.Kind() == reflect.Struct {
				partition = partition.FieldByName("Partition")
			}
			partition.SetInt(int64(p))
		}
	}
	return request
}

// batch returns a record batch whose values compress about as well as JSON.
func batch(options record.BuildOptions, records, valueBytes int) []byte {
	var builder record.Builder
	builder.Reset(options)
	value := make([]byte, valueBytes)
	for i := range records {
		copy(value, fmt.Sprintf(`{"order":%d,"customer":%d}`, i, uint32(i)*2654435761))
		builder.Add(time.Now().UnixMilli(), nil, value)
	}
	built, _, err := builder.Build(nil)
	if err != nil {
		panic(err)
	}
	return built
}

func produce(topics []topic, records []byte) *kmsg.ProduceRequest {
	return withTopics(&kmsg.ProduceRequest{Acks: -1, TimeoutMillis: timeoutMs}, topics, kmsg.ProduceRequestTopicPartition{Records: records})
}

// fetch returns a request with the sizes of Java's consumer, and without a session or a wait.
func fetch(topics []topic, offset int64) *kmsg.FetchRequest {
	request := kmsg.NewPtrFetchRequest()
	request.MaxBytes = 50 << 20
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset = offset
	partition.PartitionMaxBytes = 1 << 20
	return withTopics(request, topics, partition)
}

func listOffsets(topics []topic, timestamp int64) *kmsg.ListOffsetsRequest {
	partition := kmsg.ListOffsetsRequestTopicPartition{CurrentLeaderEpoch: -1, Timestamp: timestamp}
	return withTopics(&kmsg.ListOffsetsRequest{ReplicaID: -1, TimeoutMillis: timeoutMs}, topics, partition)
}

// Timestamps of ListOffsets with a special meaning.
const (
	latest   = -1
	earliest = -2
)

func metadata(topics []topic) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Topics: each(topics, func(t topic) kmsg.MetadataRequestTopic { return kmsg.MetadataRequestTopic{Topic: &t.name} })}
}

// commit returns the offset commit of a client that is no member of the group.
func commit(group string, topics []topic) *kmsg.OffsetCommitRequest {
	return withTopics(&kmsg.OffsetCommitRequest{Group: group, Generation: -1}, topics, kmsg.OffsetCommitRequestTopicPartition{LeaderEpoch: -1})
}

// createTopics creates topics with settings of the form key=value, in as many requests as the
// controller's limit of records requires.
func (c *conn) createTopics(names []string, partitions int, settings ...string) (topics []topic) {
	c.tb.Helper()
	configs := each(settings, func(setting string) kmsg.CreateTopicsRequestTopicConfig {
		key, value, _ := strings.Cut(setting, "=")
		return kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value}
	})
	for some := range slices.Chunk(names, max(1, 3000/partitions)) {
		request := &kmsg.CreateTopicsRequest{TimeoutMillis: timeoutMs, Topics: each(some, func(name string) kmsg.CreateTopicsRequestTopic {
			return kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: int32(partitions), ReplicationFactor: 1, Configs: configs}
		})}
		for _, t := range ask[*kmsg.CreateTopicsResponse](c, request).Topics {
			topics = append(topics, topic{t.Topic, t.TopicID, partitions})
		}
	}
	return topics
}

func deleteTopics(names []string) kmsg.Request {
	return &kmsg.DeleteTopicsRequest{TimeoutMillis: timeoutMs, Topics: each(names, func(name string) kmsg.DeleteTopicsRequestTopic {
		return kmsg.DeleteTopicsRequestTopic{Topic: &name}
	})}
}
