# WriteShareGroupState merges changes into the state of partitions in a share group. A partition
# leader sends it to the share coordinator.
api        85 WriteShareGroupState
versions   0-1
flexible   0+
nodes

request
  GroupID          string
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      StateEpoch   int32
      LeaderEpoch  int32
      StartOffset  int64                          # -1: unchanged
      DeliveryCompleteCount int32 1+ = -1
      StateBatches []StateBatch
        FirstOffset int64
        LastOffset int64                          # inclusive
        # 0: available, 2: acknowledged, 3: archiving, 4: archived
        DeliveryState int8
        DeliveryCount int16

response
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      ErrorCode    code
      ErrorMessage string       null
