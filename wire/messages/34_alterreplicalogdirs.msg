# AlterReplicaLogDirs moves replicas of a broker to other log directories of that broker.
api        34 AlterReplicaLogDirs
versions   1-2
flexible   2+

request
  Dirs             []Dir
    LogDir         string                         # an absolute path
    Topics         []Topic
      Name         string
      Partitions   []int32

response
  ThrottleTimeMs   int32
  Results          []Result
    TopicName      string
    Partitions     []Partition
      Index        int32
      ErrorCode    code
