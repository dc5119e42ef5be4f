# DeleteShareGroupState removes the state of partitions in a share group. The group coordinator
# sends it to the share coordinator.
api        86 DeleteShareGroupState
versions   0
flexible   0+
nodes

request
  GroupID          string
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32

response
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      ErrorCode    code
      ErrorMessage string       null
