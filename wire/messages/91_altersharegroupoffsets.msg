# AlterShareGroupOffsets sets the start offsets of a share group without members.
api        91 AlterShareGroupOffsets
versions   0
flexible   0+

request
  GroupID          string
  Topics           []Topic
    Name           string
    Partitions     []Partition
      Index        int32
      StartOffset  int64

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ErrorMessage     string       null
  Topics           []Topic
    Name           string
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      ErrorCode    code
      ErrorMessage string       null
