//go:build linux

package audit

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

var shareCases = []auditCase{
	{"ShareGroupHeartbeat", func(r *round) func() { return r.sends(r.shareJoins(size(100))...) }},
	{"ShareGroupDescribe", func(r *round) func() {
		r.askAll(r.shareJoins(size(100)))
		return r.sends(&kmsg.ShareGroupDescribeRequest{GroupIDs: []string{r.name}, IncludeAuthorizedOperations: true})
	}},
	{"ShareFetch", func(r *round) func() {
		r.startShareGroup()
		return func() { r.acquire() }
	}},
	{"ShareAcknowledge", func(r *round) func() {
		r.startShareGroup()
		return r.sends(r.acquire())
	}},
	{"AlterShareGroupOffsets", func(r *round) func() {
		r.awaitShareCoordinator()
		return r.sends(r.alterShareOffsets())
	}},
	{"DescribeShareGroupOffsets", func(r *round) func() {
		r.startShareGroup()
		return r.sends(&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: r.name}}})
	}},
	{"DeleteShareGroupOffsets", func(r *round) func() {
		r.startShareGroup()
		return r.sends(withTopics(&kmsg.DeleteShareGroupOffsetsRequest{GroupID: r.name}, r.wide, nil))
	}},

	// Other brokers send the remaining requests to the share coordinator.
	{"InitializeShareGroupState", func(r *round) func() {
		r.awaitShareCoordinator()
		return r.sends(r.initializeShareState())
	}},
	{"ReadShareGroupState", func(r *round) func() {
		return r.sendsToShareState(withTopics(&kmsg.ReadShareGroupStateRequest{GroupID: r.name}, r.wide, nil))
	}},
	{"WriteShareGroupState", func(r *round) func() {
		partition := kmsg.WriteShareGroupStateRequestTopicPartition{StateBatches: []kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch{
			{LastOffset: wideRecords, DeliveryState: 2, DeliveryCount: 1}}}
		return r.sendsToShareState(withTopics(&kmsg.WriteShareGroupStateRequest{GroupID: r.name}, r.wide, partition))
	}},
	{"ReadShareGroupStateSummary", func(r *round) func() {
		return r.sendsToShareState(withTopics(&kmsg.ReadShareGroupStateSummaryRequest{GroupID: r.name}, r.wide, nil))
	}},
	{"DeleteShareGroupState", func(r *round) func() {
		return r.sendsToShareState(withTopics(&kmsg.DeleteShareGroupStateRequest{GroupID: r.name}, r.wide, nil))
	}},
}

func (r *round) shareJoins(members int) []kmsg.Request {
	r.awaitShareCoordinator()
	r.leaveAfterCase(members, func(member string) kmsg.Request {
		return &kmsg.ShareGroupHeartbeatRequest{GroupID: r.name, MemberID: member, MemberEpoch: -1}
	})
	return times(members, func(i int) kmsg.Request {
		return &kmsg.ShareGroupHeartbeatRequest{GroupID: r.name, MemberID: memberID(i), SubscribedTopicNames: namesOf(r.wide)}
	})
}

// awaitShareCoordinator creates the topic of the share coordinator, and waits for its shards.
func (r *round) awaitShareCoordinator() {
	r.askUntilAccepted(&kmsg.FindCoordinatorRequest{CoordinatorType: 2, CoordinatorKeys: []string{r.name + ":" + memberID(0) + ":0"}})
	r.askUntilAccepted(withTopics(&kmsg.ReadShareGroupStateSummaryRequest{GroupID: r.name}, r.wide, nil))
}

func (r *round) alterShareOffsets() kmsg.Request {
	return withTopics(&kmsg.AlterShareGroupOffsetsRequest{GroupID: r.name}, r.wide,
		kmsg.AlterShareGroupOffsetsRequestTopicPartition{StartOffset: wideRecords / 2})
}

// startShareGroup creates a share group that has records to read in each partition.
func (r *round) startShareGroup() {
	r.awaitShareCoordinator()
	r.ask(r.alterShareOffsets())
}

// acquire opens a share session, and returns the request that accepts its records and closes it.
func (r *round) acquire() kmsg.Request {
	member := memberID(0)
	request := &kmsg.ShareFetchRequest{GroupID: &r.name, MemberID: &member, MaxWaitMillis: timeoutMs,
		MinBytes: 1, MaxBytes: 50 << 20, MaxRecords: 10_000, BatchSize: 500}
	response := ask[*kmsg.ShareFetchResponse](r.conn, withTopics(request, r.wide, nil))
	accepted := kmsg.ShareAcknowledgeRequestTopic{TopicID: r.wide[0].id}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			partition := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.Partition}
			for _, acquired := range p.AcquiredRecords {
				partition.AcknowledgementBatches = append(partition.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
					FirstOffset: acquired.FirstOffset, LastOffset: acquired.LastOffset, AcknowledgeTypes: []int8{1}})
			}
			if len(p.AcquiredRecords) > 0 {
				accepted.Partitions = append(accepted.Partitions, partition)
			}
		}
	}
	if len(accepted.Partitions) == 0 {
		r.t.Fatal("ShareFetch has acquired no records")
	}
	return &kmsg.ShareAcknowledgeRequest{GroupID: &r.name, MemberID: &member, ShareSessionEpoch: -1, Topics: []kmsg.ShareAcknowledgeRequestTopic{accepted}}
}

func (r *round) initializeShareState() kmsg.Request {
	return withTopics(&kmsg.InitializeShareGroupStateRequest{GroupID: r.name}, r.wide, nil)
}

// sendsToShareState is like sends for a request that needs the state of a share group.
func (r *round) sendsToShareState(request kmsg.Request) func() {
	r.awaitShareCoordinator()
	r.ask(r.initializeShareState())
	return r.sends(request)
}
