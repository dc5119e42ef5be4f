# ReadShareGroupStateSummary returns the start offsets of partitions in a share group. The group
# coordinator sends it to the share coordinator.
api        87 ReadShareGroupStateSummary
versions   0-1
flexible   0+
nodes

request
  GroupID          string
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      LeaderEpoch  int32

response
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      ErrorCode    code
      ErrorMessage string       null
      StateEpoch   int32
      LeaderEpoch  int32
      StartOffset  int64
      DeliveryCompleteCount int32 1+ = -1
