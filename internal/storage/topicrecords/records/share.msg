# The records of share groups (KIP-932) in __consumer_offsets and __share_group_state.
# group_types.go has the key and the value of each type.

# ShareGroupMemberValue is a member of a share group with its subscription.
record ShareGroupMemberValue versions 0 flexible 0+
  RackID                  string    null
  ClientID                string
  ClientHost              string
  SubscribedTopicNames    []string

# ShareGroupMetadataValue is the epoch of a share group.
record ShareGroupMetadataValue versions 0 flexible 0+
  Epoch                   int32
  MetadataHash            int64                  # of the subscribed topics

# ShareGroupAssignmentValue has the partitions that a member of a share group reads now.
record ShareGroupAssignmentValue versions 0 flexible 0+
  MemberEpoch             int32
  PreviousMemberEpoch     int32
  State                   int8                   # 0: stable
  Assigned                []Topic
    TopicID                 uuid
    Partitions              []int32

# ShareGroupPartitionsValue lists the partitions that have a state in __share_group_state.
record ShareGroupPartitionsValue versions 0 flexible 0+
  Initializing            []Topic
    TopicID                 uuid
    TopicName               string
    Partitions              []int32
  Initialized             []Topic
  Deleting                []DeletingTopic
    TopicID                 uuid
    TopicName               string

# ShareStateKey is the key of both types of records in __share_group_state.
record ShareStateKey versions 0 flexible none
  Group                   string
  TopicID                 uuid
  Partition               int32

# ShareSnapshotValue is the whole state of a partition in a share group.
record ShareSnapshotValue versions 0 flexible 0+
  SnapshotEpoch           int32
  StateEpoch              int32
  LeaderEpoch             int32
  StartOffset             int64
  CreateTimestamp         int64
  WriteTimestamp          int64
  StateBatches            []Batch
    FirstOffset             int64
    LastOffset              int64                # inclusive
    # 0: available, 2: acknowledged, 3: archiving, 4: archived
    DeliveryState           int8
    DeliveryCount           int16
  DeliveryCompleteCount   int32     tag 0 = -1
  # Only Millrace writes it: no offset of the state lies behind the end of LeaderEpoch.
  WithinLeaderEpoch       bool      tag 100

# ShareUpdateValue is a change of the state since the snapshot with the same SnapshotEpoch.
record ShareUpdateValue versions 0 flexible 0+
  SnapshotEpoch           int32
  LeaderEpoch             int32
  StartOffset             int64                  # -1: unchanged
  StateBatches            []Batch
    FirstOffset             int64
    LastOffset              int64                # inclusive
    # 0: available, 2: acknowledged, 3: archiving, 4: archived
    DeliveryState           int8
    DeliveryCount           int16
  DeliveryCompleteCount   int32     tag 0 = -1
  # Only Millrace writes it: no offset of the state lies behind the end of LeaderEpoch.
  WithinLeaderEpoch       bool      tag 100
