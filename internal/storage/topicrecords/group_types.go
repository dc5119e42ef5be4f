package topicrecords

// The types of the records in __consumer_offsets. A key begins with its type. The comments name the
// layouts of key and value. Kafka has removed the types 9 and 18.
const (
	TypeOldOffsetCommit int16 = 0 // OffsetCommitKey, OffsetCommitValue
	TypeOffsetCommit    int16 = 1 // OffsetCommitKey, OffsetCommitValue
	TypeClassicGroup    int16 = 2 // GroupMetadataKey, GroupMetadataValue

	TypeConsumerGroup       int16 = 3  // GroupMetadataKey, ConsumerGroupMetadataValue
	TypeConsumerPartitions  int16 = 4  // GroupMetadataKey, ConsumerGroupPartitionMetadataValue
	TypeConsumerMember      int16 = 5  // GroupMemberKey, ConsumerGroupMemberValue
	TypeConsumerTargetEpoch int16 = 6  // GroupMetadataKey, TargetAssignmentMetadataValue
	TypeConsumerTarget      int16 = 7  // GroupMemberKey, TargetAssignmentValue
	TypeConsumerAssignment  int16 = 8  // GroupMemberKey, ConsumerGroupAssignmentValue
	TypeConsumerRegex       int16 = 16 // ConsumerGroupRegexKey, ConsumerGroupRegexValue

	TypeShareMember      int16 = 10 // GroupMemberKey, ShareGroupMemberValue
	TypeShareGroup       int16 = 11 // GroupMetadataKey, ShareGroupMetadataValue
	TypeShareTargetEpoch int16 = 12 // GroupMetadataKey, TargetAssignmentMetadataValue
	TypeShareTarget      int16 = 13 // GroupMemberKey, TargetAssignmentValue
	TypeShareAssignment  int16 = 14 // GroupMemberKey, ShareGroupAssignmentValue
	TypeSharePartitions  int16 = 15 // GroupMetadataKey, ShareGroupPartitionsValue

	TypeStreamsGroup       int16 = 17 // GroupMetadataKey, StreamsGroupMetadataValue
	TypeStreamsMember      int16 = 19 // GroupMemberKey, StreamsGroupMemberValue
	TypeStreamsTargetEpoch int16 = 20 // GroupMetadataKey, TargetAssignmentMetadataValue
	TypeStreamsTarget      int16 = 21 // GroupMemberKey, StreamsGroupTargetValue
	TypeStreamsAssignment  int16 = 22 // GroupMemberKey, StreamsGroupAssignmentValue
	TypeStreamsTopology    int16 = 23 // GroupMetadataKey, StreamsGroupTopologyValue
)

// The types of the records in __share_group_state.
const (
	TypeShareSnapshot int16 = 0 // ShareStateKey, ShareSnapshotValue
	TypeShareUpdate   int16 = 1 // ShareStateKey, ShareUpdateValue
)
