# StreamsGroupTopologyDescriptionUpdate sends the processors of a topology to a plugin of the broker
# (KIP-1331).
api        93 StreamsGroupTopologyDescriptionUpdate
versions   0
flexible   0+

request
  GroupID          string
  MemberID         string
  TopologyEpoch    int32
  TopologyDescription TopologyDescription
    Subtopologies  []DescribedSubtopology
      SubtopologyID string
      Nodes        []Node
        Name       string
        NodeType   int8                           # 1: source, 2: processor, 3: sink
        SourceTopics []string
        SinkTopic  string       null
        Stores     []string
        Successors []string
    GlobalStores   []GlobalStore
      Source       Node
      Processor    Node

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ErrorMessage     string       null
