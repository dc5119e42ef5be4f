package fetch

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Releases up to 0.6.0 write no fillers. They move the start of a log that has lost its first
// segments, and turn an accepted loss into a gap. A copy can tell that from a deletion or from
// compaction only by the timestamp of a ListOffsets response, which this file encodes and decodes.

// earliest is the timestamp with which ListOffsets asks for the start of a log.
const earliest = -2

// KnowsFillers is the isolation level with which a copy asks for the start of a log, which no
// isolation level changes in Kafka. Without it, Millrace takes the client for a tool of release
// 0.6.0, and reports a lost beginning as a moved start.
const KnowsFillers = 1

// Losses is what a leader tells its own tools (IsOwnClient) about the records that a log has lost.
type Losses struct {
	// MovedStart means that a release up to 0.6.0 has moved the start of the log because of a loss.
	MovedStart bool
	Unaccepted bool // the log lacks records whose loss no operator has accepted
	// GivenUp changes whenever an operator accepts a loss. It is 0 for a log without such losses.
	GivenUp int64
}

// Kafka gives the start of a log the timestamp -1. Millrace sends noLosses minus the other values.
const (
	noLosses = -1000

	movedStart  = 1
	unaccepted  = 2
	givenUpUnit = 4
)

// Timestamp encodes the losses for the response of ListOffsets.
func (l Losses) Timestamp() int64 {
	timestamp := noLosses - l.GivenUp*givenUpUnit
	if l.MovedStart {
		timestamp -= movedStart
	}
	if l.Unaccepted {
		timestamp -= unaccepted
	}
	return timestamp
}

// FillerHashBits is the size of the hash that a leader with fillers sends as Losses.GivenUp, plus
// one. That is below any real time.
const FillerHashBits = 40

// HasLost reports whether the log with this start, a result of ListOffsets, has fillers or lacks
// records. reports is false for a broker that does not tell.
func (e End) HasLost() (hasLost, reports bool) {
	code := noLosses - e.timestamp
	if code < 0 {
		return false, false
	}
	givenUp := code / givenUpUnit
	return code&unaccepted != 0 || (givenUp > 1 && givenUp <= 1<<FillerHashBits), true
}

// Starts returns the starts of some logs of one leader, with their losses, in the order of the list.
//
// A release before 0.6.0 only tells that a log is damaged. Any start of such a log counts as moved
// by a loss. Kafka reports no losses at all.
func Starts(ctx context.Context, leader kmsg.Requestor, list []Epoch) []End {
	starts := ListOffsets(ctx, leader, list, earliest)
	var damaged map[partitionName]bool
	var err error
	if slices.ContainsFunc(starts, func(s End) bool { return s.Err == nil && s.timestamp > noLosses }) {
		damaged, err = damagedLogs(ctx, leader, list)
	}
	for i, p := range list {
		switch s, code := &starts[i], noLosses-starts[i].timestamp; {
		case s.Err != nil:
		case code >= 0:
			s.Losses = Losses{MovedStart: code&movedStart != 0, Unaccepted: code&unaccepted != 0, GivenUp: code / givenUpUnit}
		case damaged[partitionName{p.Topic, p.Partition}]:
			s.Losses = Losses{MovedStart: true, Unaccepted: true}
		default:
			s.Err = err
		}
	}
	return starts
}

// damagedLogs returns the logs of the list for which DescribeLogDirs has an unknown lag. It finds
// none if the broker lacks that API, or denies Describe on the cluster.
func damagedLogs(ctx context.Context, leader kmsg.Requestor, list []Epoch) (map[partitionName]bool, error) {
	request := kmsg.NewPtrDescribeLogDirsRequest()
	for topic, partitions := range byTopic(list) {
		t := kmsg.DescribeLogDirsRequestTopic{Topic: topic}
		for _, i := range partitions {
			t.Partitions = append(t.Partitions, list[i].Partition)
		}
		request.Topics = append(request.Topics, t)
	}
	response, err := request.RequestWith(ctx, leader)
	if err != nil {
		if lacksAPI(ctx, leader, request.Key()) {
			return nil, nil
		}
		return nil, err
	}
	damaged := map[partitionName]bool{}
	for _, dir := range response.Dirs {
		for _, t := range dir.Topics {
			for _, p := range t.Partitions {
				if p.OffsetLag < 0 && !p.IsFuture {
					damaged[partitionName{t.Topic, p.Partition}] = true
				}
			}
		}
	}
	return damaged, nil
}

// lacksAPI reports whether a broker says that it does not offer an API.
func lacksAPI(ctx context.Context, broker kmsg.Requestor, key int16) bool {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "millrace", "1"
	response, err := request.RequestWith(ctx, broker)
	if err != nil || response.ErrorCode != 0 {
		return false
	}
	return !slices.ContainsFunc(response.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key })
}
