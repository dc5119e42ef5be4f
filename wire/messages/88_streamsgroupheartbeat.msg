# StreamsGroupHeartbeat joins, stays in or leaves a streams group (KIP-1071). A null field is
# unchanged since the last heartbeat.
api        88 StreamsGroupHeartbeat
versions   0-1
flexible   0+

request
  GroupID          string
  MemberID         string
  # 0: join, -1: leave, -2: a static member leaves and will return
  MemberEpoch      int32
  EndpointInformationEpoch int32
  InstanceID       string       null
  RackID           string       null
  RebalanceTimeoutMs int32      = -1              # -1: unchanged
  Topology         Topology     null              # only in a join
    Epoch          int32
    Subtopologies  []Subtopology
      SubtopologyID string
      SourceTopics []string
      SourceTopicRegex []string
      StateChangelogTopics []TopicInfo
        Name       string
        NumPartitions int32                       # 0: derived from the topology
        ReplicationFactor int16                   # 0: the default of the broker
        TopicConfigs []KeyValue
          Key      string
          Value    string
      RepartitionSinkTopics []string
      RepartitionSourceTopics []TopicInfo
      CopartitionGroups []CopartitionGroup        # indexes into the lists of the subtopology
        SourceTopics []int16
        SourceTopicRegex []int16
        RepartitionSourceTopics []int16
  ActiveTasks      []TaskIDs    null
    SubtopologyID  string
    Partitions     []int32
  StandbyTasks     []TaskIDs    null
  WarmupTasks      []TaskIDs    null
  ProcessID        string       null
  UserEndpoint     Endpoint     null              # for interactive queries
    Host           string
    Port           uint16
  ClientTags       []KeyValue   null
  TaskOffsets      []TaskOffset null              # sums over the changelogs of a task
    SubtopologyID  string
    Partition      int32
    Offset         int64
  TaskEndOffsets   []TaskOffset null
  ShutdownApplication bool

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ErrorMessage     string       null
  MemberID         string
  MemberEpoch      int32
  HeartbeatIntervalMs int32
  AcceptableRecoveryLagLegacy int32 0
  TaskOffsetIntervalMs int32
  AcceptableRecoveryLag int64   1+ = -1
  Status           []Status     null
    StatusCode     int8
    StatusDetail   string
  ActiveTasks      []TaskIDs    null
    SubtopologyID  string
    Partitions     []int32
  StandbyTasks     []TaskIDs    null
  WarmupTasks      []TaskIDs    null
  TopologyDescriptionRequired bool 1+
  EndpointInformationEpoch int32
  PartitionsByUserEndpoint []EndpointPartitions null
    UserEndpoint   Endpoint
      Host         string
      Port         uint16
    ActivePartitions []TopicPartitions
      Name         string
      Partitions   []int32
    StandbyPartitions []TopicPartitions
