package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// partitionState is the state of a partition in the metadata of the cluster.
type partitionState struct {
	partitionName
	leader, leaderEpoch int32
	replicas, isr       []int32
	elr, lastKnownELR   []int32 // eligible leader replicas; nil if the brokers do not return them
	err                 error
}

type partitionName struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

func (n partitionName) String() string { return fmt.Sprintf("%s/%d", printable(n.Topic), n.Partition) }

func (p *partitionState) offline() bool {
	return p.leader < 0 || errors.Is(p.err, kerr.LeaderNotAvailable)
}
func (p *partitionState) underReplicated() bool      { return len(p.isr) < len(p.replicas) }
func (p *partitionState) underMinISR(least int) bool { return len(p.isr) < least }

// partitions returns the partitions of the topics in order, or those of all topics. Unknown topics
// are left out.
func (cl *cluster) partitions(ctx context.Context, topics ...string) ([]partitionState, error) {
	request := kmsg.NewPtrDescribeTopicPartitionsRequest()
	for _, name := range slices.Sorted(slices.Values(topics)) {
		one := kmsg.NewDescribeTopicPartitionsRequestTopic()
		one.Topic = name
		request.Topics = append(request.Topics, one)
	}
	var all []partitionState
	for {
		response, err := request.RequestWith(ctx, cl.raw)
		if unsupported(err) {
			return cl.partitionsOfMetadata(ctx, topics...)
		}
		if err != nil {
			return nil, err
		}
		for _, t := range response.Topics {
			if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
				return nil, fmt.Errorf("%s: %w", *t.Topic, err)
			}
			for _, p := range t.Partitions {
				all = append(all, partitionState{
					partitionName: partitionName{*t.Topic, p.Partition},
					leader:        p.LeaderID, leaderEpoch: p.LeaderEpoch,
					replicas: p.Replicas, isr: p.ISR, elr: listed(p.EligibleLeaderReplicas), lastKnownELR: listed(p.LastKnownELR),
					err: kerr.ErrorForCode(p.ErrorCode),
				})
			}
		}
		next := response.NextCursor
		if next == nil {
			break
		}
		if at := request.Cursor; at != nil && at.Topic == next.Topic && at.Partition == next.Partition {
			return nil, fmt.Errorf("the broker repeats the list of partitions at %s/%d", next.Topic, next.Partition)
		}
		request.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: next.Topic, Partition: next.Partition}
	}
	slices.SortFunc(all, func(a, b partitionState) int { return a.compare(b.partitionName) })
	return all, nil
}

func (n partitionName) compare(other partitionName) int {
	if c := strings.Compare(n.Topic, other.Topic); c != 0 {
		return c
	}
	return int(n.Partition - other.Partition)
}

// listed converts nil to an empty list. In the results nil means that the brokers do not return the
// list.
func listed(list []int32) []int32 {
	if list == nil {
		return []int32{}
	}
	return list
}

// partitionsOfMetadata is used for brokers before Kafka 3.7, which do not have
// DescribeTopicPartitions.
func (cl *cluster) partitionsOfMetadata(ctx context.Context, topics ...string) ([]partitionState, error) {
	details, err := cl.ListTopicsWithInternal(ctx, topics...)
	if err != nil {
		return nil, err
	}
	var all []partitionState
	for _, t := range details.Sorted() {
		if t.Err != nil && !errors.Is(t.Err, kerr.UnknownTopicOrPartition) {
			return nil, fmt.Errorf("%s: %w", t.Topic, t.Err)
		}
		all = append(all, statesOf(t)...)
	}
	return all, nil
}

func statesOf(t kadm.TopicDetail) (all []partitionState) {
	for _, p := range t.Partitions.Sorted() {
		all = append(all, partitionState{partitionName: partitionName{t.Topic, p.Partition}, leader: p.Leader, leaderEpoch: p.LeaderEpoch, replicas: p.Replicas, isr: p.ISR, err: p.Err})
	}
	return all
}

// minISR returns min.insync.replicas of the topics of the partitions. A value that nobody has set is
// limited to the number of replicas, as the brokers do.
func (cl *cluster) minISR(ctx context.Context, all []partitionState) (map[string]int, error) {
	const key, atOnce = "min.insync.replicas", 1000
	least, replicas := map[string]int{}, map[string]int{}
	for i := range all {
		if n, seen := replicas[all[i].Topic]; !seen || len(all[i].replicas) < n {
			replicas[all[i].Topic] = len(all[i].replicas)
		}
	}
	for batch := range slices.Chunk(topicsOf(all), atOnce) {
		request := kmsg.NewPtrDescribeConfigsRequest()
		for _, topic := range batch {
			one := kmsg.NewDescribeConfigsRequestResource()
			one.ResourceType, one.ResourceName, one.ConfigNames = kmsg.ConfigResourceTypeTopic, topic, []string{key}
			request.Resources = append(request.Resources, one)
		}
		response, err := request.RequestWith(ctx, cl.raw)
		if err != nil {
			return nil, err
		}
		for _, r := range response.Resources {
			for _, c := range r.Configs {
				if c.Name != key || c.Value == nil {
					continue
				}
				if n, err := strconv.Atoi(*c.Value); err == nil {
					if c.Source == kmsg.ConfigSourceDefaultConfig {
						n = min(n, replicas[r.ResourceName])
					}
					least[r.ResourceName] = n
				}
			}
		}
	}
	return least, nil
}

// topicsOf returns the topics of the partitions in alphabetical order.
func topicsOf(all []partitionState) []string {
	var names []string
	for i := range all {
		names = append(names, all[i].Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// named formats the first few partitions of a list.
func named(list []partitionName) string {
	const shown = 5
	var names []string
	for i, p := range list {
		if i == shown && len(list) > shown+1 {
			names = append(names, fmt.Sprintf("and %d more", len(list)-shown))
			break
		}
		names = append(names, p.String())
	}
	return strings.Join(names, ", ")
}
