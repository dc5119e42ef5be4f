# ConsumerGroupHeartbeat joins, stays in or leaves a consumer group (KIP-848). A null field is
# unchanged since the last heartbeat.
api        68 ConsumerGroupHeartbeat
versions   0-1
flexible   0+

request
  GroupID          string
  MemberID         string
  # 0: join, -1: leave, -2: a static member leaves and will return
  MemberEpoch      int32
  InstanceID       string       null
  RackID           string       null
  RebalanceTimeoutMs int32      = -1              # -1: unchanged
  SubscribedTopicNames []string null
  SubscribedTopicRegex string   1+ null
  ServerAssignor   string       null
  TopicPartitions  []TopicPartitions null         # the partitions that the member owns
    TopicID        uuid
    Partitions     []int32

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ErrorMessage     string       null
  MemberID         string       null
  MemberEpoch      int32
  HeartbeatIntervalMs int32
  Assignment       Assignment   null              # null: unchanged
    TopicPartitions []TopicPartitions
      TopicID      uuid
      Partitions   []int32
