# ShareGroupHeartbeat joins, stays in or leaves a share group (KIP-932). A null field is unchanged
# since the last heartbeat.
api        76 ShareGroupHeartbeat
versions   1
flexible   0+

request
  GroupID          string
  MemberID         string
  MemberEpoch      int32                          # 0: join, -1: leave
  RackID           string       null
  SubscribedTopicNames []string null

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
