package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
)

// PartitionState is the state of a partition in the metadata of the cluster.
type PartitionState struct {
	PartitionName
	Leader, LeaderEpoch int32
	Replicas, ISR       []int32
	ELR, LastKnownELR   []int32 // eligible leader replicas; nil if the brokers do not return them
	Err                 error
	Move                *Move // set by PartitionsWithMoves while the partition moves
}

// PartitionName identifies a partition.
type PartitionName struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

func (n PartitionName) String() string {
	return fmt.Sprintf("%s/%d", text.Printable(n.Topic), n.Partition)
}

// Offline reports whether the partition has no leader.
func (p *PartitionState) Offline() bool {
	return p.Leader < 0 || errors.Is(p.Err, kerr.LeaderNotAvailable)
}

// UnderReplicated reports whether a replica is not in sync. The new replicas of a move do not
// count.
func (p *PartitionState) UnderReplicated() bool {
	return slices.ContainsFunc(p.Replicas, func(id int32) bool { return !slices.Contains(p.ISR, id) && !slices.Contains(p.Adding(), id) })
}

// Adding returns the new replicas of a move.
func (p *PartitionState) Adding() []int32 {
	if p.Move == nil {
		return nil
	}
	return p.Move.Adding
}

// ReplicationFactor returns the number of replicas without the new ones of a move.
func (p *PartitionState) ReplicationFactor() (n int) {
	for _, id := range p.Replicas {
		if !slices.Contains(p.Adding(), id) {
			n++
		}
	}
	return n
}

// UnderMinISR reports whether fewer than least replicas are in sync.
func (p *PartitionState) UnderMinISR(least int) bool { return len(p.ISR) < least }

// Partitions returns the partitions of the topics in order, or those of all topics. Unknown topics
// are left out.
func (cl *Cluster) Partitions(ctx context.Context, topics ...string) ([]PartitionState, error) {
	request := kmsg.NewPtrDescribeTopicPartitionsRequest()
	for _, name := range slices.Sorted(slices.Values(topics)) {
		one := kmsg.NewDescribeTopicPartitionsRequestTopic()
		one.Topic = name
		request.Topics = append(request.Topics, one)
	}
	var all []PartitionState
	for {
		response, err := request.RequestWith(ctx, cl.MetadataSource())
		if IsUnsupported(err) {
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
				all = append(all, PartitionState{
					PartitionName: PartitionName{*t.Topic, p.Partition},
					Leader:        p.LeaderID, LeaderEpoch: p.LeaderEpoch,
					Replicas: p.Replicas, ISR: p.ISR, ELR: EmptyIfNil(p.EligibleLeaderReplicas), LastKnownELR: EmptyIfNil(p.LastKnownELR),
					Err: kerr.ErrorForCode(p.ErrorCode),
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
	slices.SortFunc(all, func(a, b PartitionState) int { return a.Compare(b.PartitionName) })
	return all, nil
}

// Compare orders partitions by topic, and then by number.
func (n PartitionName) Compare(other PartitionName) int {
	return cmp.Or(strings.Compare(n.Topic, other.Topic), cmp.Compare(n.Partition, other.Partition))
}

// EmptyIfNil converts nil to an empty list. In the results nil means that the brokers do not return
// the list.
func EmptyIfNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// partitionsOfMetadata is used for brokers before Kafka 3.7, which do not have
// DescribeTopicPartitions.
func (cl *Cluster) partitionsOfMetadata(ctx context.Context, topics ...string) ([]PartitionState, error) {
	request := kmsg.NewPtrMetadataRequest()
	for _, name := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	response, err := request.RequestWith(ctx, cl.MetadataSource())
	if err != nil {
		return nil, err
	}
	var all []PartitionState
	for _, t := range response.Topics {
		name := OrEmpty(t.Topic)
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		for _, p := range t.Partitions {
			all = append(all, PartitionState{PartitionName: PartitionName{name, p.Partition}, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch,
				Replicas: p.Replicas, ISR: p.ISR, Err: kerr.ErrorForCode(p.ErrorCode)})
		}
	}
	slices.SortFunc(all, func(a, b PartitionState) int { return a.Compare(b.PartitionName) })
	return all, nil
}

// MinISR returns min.insync.replicas of the topics of the partitions. A value that nobody has set
// is limited to the number of replicas, as the brokers do. unread is the gap if a value is missing.
func (cl *Cluster) MinISR(ctx context.Context, all []PartitionState) (least map[string]int, unread, err error) {
	const key = "min.insync.replicas"
	least, replicas := map[string]int{}, map[string]int{}
	for i := range all {
		if n, seen := replicas[all[i].Topic]; !seen || all[i].ReplicationFactor() < n {
			replicas[all[i].Topic] = all[i].ReplicationFactor()
		}
	}
	described, err := DescribeSettings(ctx, cl.MetadataSource(), Resources(TopicsOf(all), TopicResource), key)
	if err != nil {
		return nil, nil, err
	}
	denied := 0
	for _, r := range described {
		switch err := kerr.ErrorForCode(r.ErrorCode); {
		case IsDenial(err):
			denied++
		case err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition):
			unread = Gap(key+" of "+text.Printable(r.ResourceName), err)
		}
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
	if unread == nil && denied > 0 {
		unread = Denial(fmt.Sprintf("this user may not read %s of %s", key, text.Counted(denied, "topic")))
	}
	return least, unread, nil
}

// TopicsOf returns the topics of the partitions in alphabetical order.
func TopicsOf(all []PartitionState) []string {
	var names []string
	for i := range all {
		names = append(names, all[i].Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// FormatPartitions formats the first few partitions of a list.
func FormatPartitions(list []PartitionName) string {
	var names []string
	for _, p := range list {
		names = append(names, p.String())
	}
	return FirstFew(names)
}

// FirstFew joins names. Of a long list it shows five, and the number of the others.
func FirstFew(names []string) string {
	const shown = 5
	if len(names) > shown+1 {
		return fmt.Sprintf("%s, and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// LeaderText formats the id of a leader, or "none".
func LeaderText(id int32) string {
	if id < 0 {
		return "none"
	}
	return fmt.Sprint(id)
}
