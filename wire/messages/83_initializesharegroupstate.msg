# InitializeShareGroupState creates or resets the state of partitions in a share group. The group
# coordinator sends it to the share coordinator.
api        83 InitializeShareGroupState
versions   0
flexible   0+
nodes

request
  GroupID          string
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      StateEpoch   int32
      StartOffset  int64                          # -1: not known yet

response
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      ErrorCode    code
      ErrorMessage string       null
