package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
)

// Bounds are the first and the end offset of a partition, or the error why they are unknown.
type Bounds struct {
	Start, End int64
	Err        error
}

// Clamp returns the nearest offset inside of the partition, with a note if that is another one.
func (b Bounds) Clamp(offset int64) (clamped int64, note string) {
	switch {
	case offset < b.Start:
		return b.Start, fmt.Sprintf("%d is before the start", offset)
	case offset > b.End:
		note = fmt.Sprintf("%d is after the end", offset)
		if offset > 1e9 { // the number is probably a time from date +%s
			note += fmt.Sprintf("; for a time write @%d", offset)
		}
		return b.End, note
	}
	return offset, ""
}

// Partitions maps topics and partitions to values.
type Partitions[T any] map[string]map[int32]T

func (p Partitions[T]) Set(topic string, partition int32, value T) {
	if p[topic] == nil {
		p[topic] = map[int32]T{}
	}
	p[topic][partition] = value
}

// ElectionTime is the time that an election may take. After it a partition counts as one without a
// leader.
const ElectionTime = 2 * time.Second

// NoLeader returns the error for a partition without a leader.
func NoLeader(p kadm.PartitionDetail) error {
	if len(p.Replicas) == 1 {
		return fmt.Errorf("it has no leader, because broker %d has the only replica and is down or has a disk error, or the log is damaged", p.Replicas[0])
	}
	return fmt.Errorf("it has no leader, because none of its replicas (brokers %s) can become leader now", text.JoinNumbers(p.Replicas))
}

// SilentLeaderError is the error of a partition whose leader has not responded.
type SilentLeaderError struct {
	Leader int32
	Err    error
}

func (e *SilentLeaderError) Error() string {
	return fmt.Sprintf("no response from its leader, broker %d: %v", e.Leader, e.Err)
}

func (e *SilentLeaderError) Unwrap() error { return e.Err }

// WithLeaders returns the metadata of topics. While a partition has no leader it repeats the
// request, for at most ElectionTime.
func (cl *Cluster) WithLeaders(ctx context.Context, topics ...string) (kadm.TopicDetails, error) {
	for begin := time.Now(); ; {
		details, err := cl.ListTopicsWithInternal(ctx, topics...)
		if err != nil {
			return nil, err
		}
		led := true
		details.EachPartition(func(p kadm.PartitionDetail) { led = led && p.Leader >= 0 })
		if led || time.Since(begin) > min(ElectionTime, cl.Timeout) {
			return details, nil
		}
		if clock.Sleep(ctx, 100*time.Millisecond) != nil {
			return nil, ctx.Err()
		}
	}
}

// Bounds returns the bounds of all partitions of the topics. Unknown topics are left out. A
// partition that cannot be queried has an error. While leaders move, the request is repeated.
func (cl *Cluster) Bounds(ctx context.Context, topics ...string) (Partitions[Bounds], error) {
	for begin := time.Now(); ; {
		all, err := cl.boundsNow(ctx, topics...)
		if err != nil || !moving(all) || time.Since(begin) > min(ElectionTime, cl.Timeout) {
			return all, err
		}
		if clock.Sleep(ctx, 50*time.Millisecond) != nil {
			return nil, ctx.Err()
		}
	}
}

// moving reports whether a broker has returned a retriable error, because it is not the leader, or
// not ready yet.
func moving(all Partitions[Bounds]) bool {
	for _, ofTopic := range all {
		for _, b := range ofTopic {
			if kerr.IsRetriable(b.Err) {
				return true
			}
		}
	}
	return false
}

func (cl *Cluster) boundsNow(ctx context.Context, topics ...string) (Partitions[Bounds], error) {
	all := Partitions[Bounds]{}
	if len(topics) == 0 {
		return all, nil // the client would return all topics
	}
	details, err := cl.WithLeaders(ctx, topics...)
	if err != nil {
		return nil, err
	}
	for _, t := range details {
		if t.Err != nil && !errors.Is(t.Err, kerr.UnknownTopicOrPartition) {
			return nil, fmt.Errorf("%s: %w", t.Topic, t.Err)
		}
		for _, p := range t.Partitions {
			b := Bounds{}
			if p.Leader < 0 {
				b.Err = NoLeader(p)
			}
			all.Set(t.Topic, p.Partition, b)
		}
	}
	for _, at := range []int64{earliest, latest} {
		offsets := cl.offsets(ctx, at, all, details)
		for topic, ofTopic := range all {
			for partition, b := range ofTopic {
				o := offsets[topic][partition]
				if b.Err == nil {
					b.Err = o.err
				}
				if at == earliest {
					b.Start = o.offset
				} else {
					b.End = o.offset
				}
				ofTopic[partition] = b
			}
		}
	}
	return all, nil
}

// Special timestamps of ListOffsets.
const (
	latest   = -1
	earliest = -2
)

type offsetOrError struct {
	offset int64
	err    error
}

// offsets returns the first offset at or after a timestamp, in milliseconds, for every partition
// without an error. It is -1 if there is none. Each leader gets its own request, because with one
// request of the client a leader that does not respond would delay the others.
func (cl *Cluster) offsets(ctx context.Context, at int64, all Partitions[Bounds], details kadm.TopicDetails) Partitions[offsetOrError] {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	byLeader := map[int32]Partitions[bool]{}
	found := Partitions[offsetOrError]{}
	for topic, ofTopic := range all {
		for partition, b := range ofTopic {
			if b.Err != nil {
				continue
			}
			leader := details[topic].Partitions[partition].Leader
			if byLeader[leader] == nil {
				byLeader[leader] = Partitions[bool]{}
			}
			byLeader[leader].Set(topic, partition, true)
			found.Set(topic, partition, offsetOrError{-1, errors.New("the response has no offsets for it")})
		}
	}
	var asking sync.WaitGroup
	var mu sync.Mutex // protects found
	for leader, asked := range byLeader {
		asking.Go(func() {
			response, err := cl.offsetsOf(ctx, leader, at, asked)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				for topic, ofTopic := range asked {
					for partition := range ofTopic {
						found.Set(topic, partition, offsetOrError{-1, &SilentLeaderError{leader, err}})
					}
				}
				return
			}
			for _, t := range response.Topics {
				for _, p := range t.Partitions {
					found.Set(t.Topic, p.Partition, offsetOrError{p.Offset, kerr.ErrorForCode(p.ErrorCode)})
				}
			}
		})
	}
	asking.Wait()
	return found
}

// offsetsOf sends ListOffsets to one leader.
func (cl *Cluster) offsetsOf(ctx context.Context, leader int32, at int64, asked Partitions[bool]) (*kmsg.ListOffsetsResponse, error) {
	request := kmsg.NewPtrListOffsetsRequest()
	if cl.ReadCommitted {
		request.IsolationLevel = 1
	}
	request.TimeoutMillis = int32(min(cl.Timeout, time.Hour).Milliseconds())
	for topic, ofTopic := range asked {
		one := kmsg.NewListOffsetsRequestTopic()
		one.Topic = topic
		for partition := range ofTopic {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp = partition, at
			one.Partitions = append(one.Partitions, p)
		}
		request.Topics = append(request.Topics, one)
	}
	response, err := request.RequestWith(ctx, cl.Raw.Broker(int(leader)))
	if err == nil && !knowsTimestamp(response.Version, at) {
		return nil, kerr.UnsupportedVersion
	}
	return response, err
}

// IsPartial reports whether some brokers have responded and others have not.
func IsPartial(err error) bool {
	var shards *kadm.ShardErrors
	return errors.As(err, &shards) && !shards.AllFailed
}

// Resolve returns the offset of a position in every partition without an error. An offset from the
// user may be outside of the bounds.
func (cl *Cluster) Resolve(ctx context.Context, p Position, all Partitions[Bounds]) (offsets Partitions[int64], err error) {
	offsets = Partitions[int64]{}
	var after Partitions[offsetOrError]
	if p.kind == atTime && len(all) > 0 {
		details, err := cl.WithLeaders(ctx, slices.Collect(maps.Keys(all))...)
		if err != nil {
			return nil, err
		}
		after = cl.offsets(ctx, p.n, all, details)
	}
	for topic, ofTopic := range all {
		for partition, b := range ofTopic {
			if b.Err != nil {
				continue
			}
			at := b.Start
			switch p.kind {
			case beforeEnd:
				at = b.End - min(p.n, b.End)
			case atOffset:
				at = p.n
			case atTime:
				o := after[topic][partition]
				if o.err != nil {
					return nil, fmt.Errorf("%s partition %d: no offset for that time: %w", topic, partition, o.err)
				}
				if at = o.offset; at < 0 {
					at = b.End // all records are older
				}
			}
			offsets.Set(topic, partition, at)
		}
	}
	return offsets, nil
}
