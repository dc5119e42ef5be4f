# StreamsGroupDescribe returns streams groups with their topologies and members.
api        89 StreamsGroupDescribe
versions   0-1
flexible   0+

request
  GroupIDs         []string
  IncludeAuthorizedOperations bool
  IncludeTopologyDescription bool 1+

response
  ThrottleTimeMs   int32
  Groups           []Group
    ErrorCode      code
    ErrorMessage   string       null
    GroupID        string
    GroupState     string
    GroupEpoch     int32
    AssignmentEpoch int32
    Topology       Topology     null
      Epoch        int32
      Subtopologies []Subtopology null
        SubtopologyID string
        SourceTopics []string
        RepartitionSinkTopics []string
        StateChangelogTopics []TopicInfo
          Name     string
          NumPartitions int32                     # 0: derived from the topology
          ReplicationFactor int16                 # 0: the default of the broker
          TopicConfigs []KeyValue
            Key    string
            Value  string
        RepartitionSourceTopics []TopicInfo
    Members        []Member
      MemberID     string
      MemberEpoch  int32
      InstanceID   string       null
      RackID       string       null
      ClientID     string
      ClientHost   string
      TopologyEpoch int32
      ProcessID    string
      UserEndpoint Endpoint     null
        Host       string
        Port       uint16
      ClientTags   []KeyValue
      TaskOffsets  []TaskOffset
        SubtopologyID string
        Partition  int32
        Offset     int64
      TaskEndOffsets []TaskOffset
      Assignment   Assignment
        ActiveTasks []TaskIDs
          SubtopologyID string
          Partitions []int32
        StandbyTasks []TaskIDs
        WarmupTasks []TaskIDs
      TargetAssignment Assignment
      IsClassic    bool
    # a bit field; the lowest number: not requested
    AuthorizedOperations int32  = -2147483648
    TopologyDescription TopologyDescription 1+ null
      Subtopologies []DescribedSubtopology
        SubtopologyID string
        Nodes      []Node
          Name     string
          NodeType int8                           # 1: source, 2: processor, 3: sink
          SourceTopics []string
          SinkTopic string      null
          Stores   []string
          Successors []string
      GlobalStores []GlobalStore
        Source     Node
        Processor  Node
    # 0: not requested, 1: not stored, 2: error, 3: available
    TopologyDescriptionStatus int8 1+
    AssignorName   string       1+ null
