# ReadShareGroupState returns the state of partitions in a share group. A partition leader sends it
# to the share coordinator, which then fences older leaders.
api        84 ReadShareGroupState
versions   0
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
      StartOffset  int64
      StateBatches []StateBatch
        FirstOffset int64
        LastOffset int64                          # inclusive
        # 0: available, 2: acknowledged, 3: archiving, 4: archived
        DeliveryState int8
        DeliveryCount int16
