package broker

import "github.com/twmb/franz-go/pkg/kmsg"

// joinRequest returns a request of a consumer of the topic orders, in version 5.
func joinRequest(group, member string) *kmsg.JoinGroupRequest {
	r := kmsg.NewPtrJoinGroupRequest()
	r.Version = 5
	r.Group = group
	r.MemberID = member
	r.SessionTimeoutMillis = 30_000
	r.RebalanceTimeoutMillis = 30_000
	r.ProtocolType = "consumer"
	p := kmsg.NewJoinGroupRequestProtocol()
	subscription := kmsg.NewConsumerMemberMetadata()
	subscription.Topics = []string{"orders"}
	p.Name, p.Metadata = "range", subscription.AppendTo(nil)
	r.Protocols = append(r.Protocols, p)
	return r
}

// syncRequest returns a request with an assignment for each member. The first member sends it.
func syncRequest(group, member string, generation int32, assigned ...string) *kmsg.SyncGroupRequest {
	r := kmsg.NewPtrSyncGroupRequest()
	r.Version = 3
	r.Group = group
	r.MemberID = member
	r.Generation = generation
	for _, id := range assigned {
		a := kmsg.NewSyncGroupRequestGroupAssignment()
		a.MemberID, a.MemberAssignment = id, []byte("assignment of "+id)
		r.GroupAssignment = append(r.GroupAssignment, a)
	}
	return r
}

// commitRequest commits offset 7 of epoch 3 for some partitions, without a generation.
func commitRequest(version int16, group, topic string, partitions ...int32) *kmsg.OffsetCommitRequest {
	r := kmsg.NewPtrOffsetCommitRequest()
	r.Version = version
	r.Group = group
	r.Generation = -1
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = topic
	for _, i := range partitions {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition = i
		p.Offset = 7
		p.LeaderEpoch = 3
		p.Metadata = kmsg.StringPtr("note")
		t.Partitions = append(t.Partitions, p)
	}
	r.Topics = append(r.Topics, t)
	return r
}

func heartbeatRequest(group, member string, generation int32) *kmsg.HeartbeatRequest {
	r := kmsg.NewPtrHeartbeatRequest()
	r.Version = 4
	r.Group = group
	r.MemberID = member
	r.Generation = generation
	return r
}

func findRequest(version int16, kind int8, keys ...string) *kmsg.FindCoordinatorRequest {
	r := kmsg.NewPtrFindCoordinatorRequest()
	r.Version = version
	r.CoordinatorType = kind
	r.CoordinatorKey = keys[0]
	r.CoordinatorKeys = keys
	return r
}

// fetchOffsets requests the offsets of one group. No partitions means all topics.
func fetchOffsets(version int16, group, topic string, id [16]byte, partitions ...int32) *kmsg.OffsetFetchRequest {
	r := kmsg.NewPtrOffsetFetchRequest()
	r.Version, r.Group = version, group
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = group
	if len(partitions) > 0 {
		t := kmsg.NewOffsetFetchRequestTopic()
		t.Topic, t.Partitions = topic, partitions
		r.Topics = append(r.Topics, t)
		gt := kmsg.NewOffsetFetchRequestGroupTopic()
		gt.Topic = topic
		gt.TopicID = id
		gt.Partitions = partitions
		g.Topics = append(g.Topics, gt)
	}
	r.Groups = append(r.Groups, g)
	return r
}

// groupRequest returns a complete request of an API for groups, or nil for other keys. Its member
// is unknown, so no request waits.
func groupRequest(key, version int16, id [16]byte) kmsg.Request {
	switch key {
	case 8:
		r := commitRequest(version, "g", "t", 0, 1)
		r.Topics[0].TopicID = id
		return r
	case 9:
		return fetchOffsets(version, "g", "t", id, 0, 1)
	case 10:
		return findRequest(version, 0, "g", "h")
	case 11:
		return joinRequest("g", "m")
	case 12:
		return heartbeatRequest("g", "m", 1)
	case 13:
		r := kmsg.NewPtrLeaveGroupRequest()
		r.Group = "g"
		r.MemberID = "m"
		r.Members = []kmsg.LeaveGroupRequestMember{{MemberID: "m", InstanceID: kmsg.StringPtr("i")}, {MemberID: "n"}}
		return r
	case 14:
		return syncRequest("g", "m", 1, "m", "n")
	case 15:
		r := kmsg.NewPtrDescribeGroupsRequest()
		r.Groups = []string{"g", "h", ""}
		return r
	case 16:
		r := kmsg.NewPtrListGroupsRequest()
		r.StatesFilter, r.TypesFilter = []string{"Empty", "x"}, []string{"classic"}
		return r
	case 42:
		r := kmsg.NewPtrDeleteGroupsRequest()
		r.Groups = []string{"h", ""}
		return r
	case 47:
		r := kmsg.NewPtrOffsetDeleteRequest()
		r.Group = "g"
		r.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}, {Partition: 9}}}}
		return r
	case 68:
		return consumerJoin("consumers", "m", "t")
	case 69:
		r := kmsg.NewPtrConsumerGroupDescribeRequest()
		r.Groups = []string{"g", "h"}
		return r
	}
	return nil
}
