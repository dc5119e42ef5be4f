# DescribeShareGroupOffsets returns the start offsets and the lag of share groups.
api        90 DescribeShareGroupOffsets
versions   0-1
flexible   0+

request
  Groups           []Group
    GroupID        string
    Topics         []Topic      null              # null: all topics of the group
      Name         string
      Partitions   []int32

response
  ThrottleTimeMs   int32
  Groups           []Group
    GroupID        string
    Topics         []Topic
      Name         string
      TopicID      uuid
      Partitions   []Partition
        Index      int32
        StartOffset int64
        LeaderEpoch int32
        Lag        int64        1+ = -1
        ErrorCode  code
        ErrorMessage string     null
    ErrorCode      code
    ErrorMessage   string       null
