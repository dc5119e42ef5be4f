# The records of consumer groups (KIP-848) in __consumer_offsets, and those that share groups and
# streams groups have in the same layout. group_types.go has the key and the value of each type.

# GroupMemberKey is the key of a record about one member of a consumer, share or streams group.
record GroupMemberKey versions 0 flexible none
  Group                   string
  Member                  string

# ConsumerGroupMetadataValue is the epoch of a consumer group.
record ConsumerGroupMetadataValue versions 0 flexible 0+
  Epoch                   int32
  MetadataHash            int64     tag 0        # of the subscribed topics

# ConsumerGroupPartitionMetadataValue has the subscribed topics. Only Kafka 4.0 writes it.
record ConsumerGroupPartitionMetadataValue versions 0 flexible 0+
  Topics                  []Topic
    TopicID                 uuid
    TopicName               string
    NumPartitions           int32
    Partitions              []Partition
      Partition               int32
      Racks                   []string

# ConsumerGroupMemberValue is a member of a consumer group with its subscription.
record ConsumerGroupMemberValue versions 0 flexible 0+
  InstanceID              string    null
  RackID                  string    null
  ClientID                string
  ClientHost              string
  SubscribedTopicNames    []string
  SubscribedTopicRegex    string    null
  RebalanceTimeoutMs      int32     = -1
  ServerAssignor          string    null
  Classic                 Classic   null tag 0   # set for a member with the classic protocol
    SessionTimeoutMs        int32
    SupportedProtocols      []Protocol
      Name                    string
      Metadata                bytes

# TargetAssignmentMetadataValue is the assignment epoch of a consumer, share or streams group.
record TargetAssignmentMetadataValue versions 0 flexible 0+
  AssignmentEpoch         int32
  AssignmentTimestamp     int64     tag 0        # milliseconds; 0: unknown

# TargetAssignmentValue has the partitions that a member of a consumer or share group shall get.
record TargetAssignmentValue versions 0 flexible 0+
  Topics                  []Topic
    TopicID                 uuid
    Partitions              []int32

# ConsumerGroupAssignmentValue has the partitions that a member of a consumer group holds now.
record ConsumerGroupAssignmentValue versions 0 flexible 0+
  MemberEpoch             int32
  PreviousMemberEpoch     int32
  State                   int8                   # 0: stable, 1: unrevoked, 2: unreleased
  Assigned                []Topic
    TopicID                 uuid
    Partitions              []int32
    AssignmentEpochs        []int32   null tag 0 # one for each partition
  PendingRevocation       []Topic

# ConsumerGroupRegexKey is the key of a regular expression that members subscribe to.
record ConsumerGroupRegexKey versions 0 flexible none
  Group                   string
  Regex                   string

# ConsumerGroupRegexValue has the topics that match a regular expression.
record ConsumerGroupRegexValue versions 0 flexible 0+
  Topics                  []string
  Version                 int64                  # the offset of the metadata log
  Timestamp               int64
