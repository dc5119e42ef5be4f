# ShareAcknowledge acknowledges records of a share group without fetching.
api        79 ShareAcknowledge
versions   1-2
flexible   0+
views

request
  GroupID          string       null
  MemberID         string       null
  ShareSessionEpoch int32                         # -1: close the session
  IsRenewAck       bool         2+
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      AcknowledgementBatches []AcknowledgementBatch
        FirstOffset int64
        LastOffset int64                          # inclusive
        # One type for the batch, or one for each offset. 0: gap, 1: accept, 2: release, 3: reject,
        # 4: renew.
        AcknowledgeTypes []int8

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ErrorMessage     string       null
  AcquisitionLockTimeoutMs int32 2+
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      ErrorCode    code
      ErrorMessage string       null
      CurrentLeader Leader
        LeaderID   int32
        LeaderEpoch int32
  NodeEndpoints    []NodeEndpoint
    NodeID         int32
    Host           string
    Port           int32
    Rack           string       null
