# The records of streams groups (KIP-1071) in __consumer_offsets. group_types.go has the key and the
# value of each type.

# StreamsGroupMetadataValue is the epoch of a streams group.
record StreamsGroupMetadataValue versions 0 flexible 0+
  Epoch                   int32
  MetadataHash            int64                  # of the topics of the topology
  ValidatedTopologyEpoch  int32     tag 0 = -1   # -1: topics are missing or do not fit
  LastAssignmentConfigs   []KeyValue null tag 1
    Key                     string
    Value                   string
  StoredDescriptionTopologyEpoch int32 tag 2 = -1
  FailedDescriptionTopologyEpoch int32 tag 3 = -1

# StreamsGroupMemberValue is a member of a streams group.
record StreamsGroupMemberValue versions 0 flexible 0+
  InstanceID              string    null
  RackID                  string    null
  ClientID                string
  ClientHost              string
  RebalanceTimeoutMs      int32     = -1
  TopologyEpoch           int32
  ProcessID               string
  UserEndpoint            Endpoint  null
    Host                    string
    Port                    uint16
  ClientTags              []KeyValue
    Key                     string
    Value                   string

# StreamsGroupTargetValue has the tasks that a member of a streams group shall get.
record StreamsGroupTargetValue versions 0 flexible 0+
  Active                  []Tasks
    SubtopologyID           string
    Partitions              []int32
  Standby                 []Tasks
  Warmup                  []Tasks

# StreamsGroupAssignmentValue has the tasks that a member of a streams group holds now.
record StreamsGroupAssignmentValue versions 0 flexible 0+
  MemberEpoch             int32
  PreviousMemberEpoch     int32
  State                   int8                   # 1: stable, 2: unrevoked, 3: unreleased
  Active                  []Tasks
    SubtopologyID           string
    Partitions              []int32
    AssignmentEpochs        []int32   null tag 0 # one for each partition of an active task
  Standby                 []Tasks
  Warmup                  []Tasks
  ActivePendingRevocation []Tasks
  StandbyPendingRevocation []Tasks
  WarmupPendingRevocation []Tasks

# StreamsGroupTopologyValue is the topology of a streams group, as its first member sent it.
record StreamsGroupTopologyValue versions 0 flexible 0+
  Epoch                   int32
  Subtopologies           []Subtopology
    SubtopologyID           string
    SourceTopics            []string
    SourceTopicRegex        []string
    StateChangelogTopics    []Topic
      Name                    string
      Partitions              int32              # 0: derived from the topology
      ReplicationFactor       int16              # 0: the default of the broker
      Configs                 []KeyValue
        Key                     string
        Value                   string
    RepartitionSinkTopics   []string
    RepartitionSourceTopics []Topic
    CopartitionGroups       []CopartitionGroup   # indexes into the lists above
      SourceTopics            []int16
      SourceTopicRegex        []int16
      RepartitionSourceTopics []int16
