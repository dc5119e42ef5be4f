# ShareFetch acknowledges records of a share group, and acquires and returns further ones.
api        78 ShareFetch
versions   1-2
flexible   0+
views

request
  GroupID          string       null
  MemberID         string       null
  ShareSessionEpoch int32                         # 0: open a session, -1: close it
  MaxWaitMs        int32
  MinBytes         int32
  MaxBytes         int32        = 2147483647
  MaxRecords       int32
  BatchSize        int32
  ShareAcquireMode int8         2+                # 0: whole batches, 1: at most MaxRecords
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
  ForgottenTopics  []ForgottenTopic               # partitions to remove from the session
    TopicID        uuid
    Partitions     []int32

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ErrorMessage     string       null
  AcquisitionLockTimeoutMs int32
  Topics           []Topic
    TopicID        uuid
    Partitions     []Partition
      Index        int32
      ErrorCode    code
      ErrorMessage string       null
      AcknowledgeErrorCode code
      AcknowledgeErrorMessage string null
      CurrentLeader Leader
        LeaderID   int32
        LeaderEpoch int32
      Records      records
      AcquiredRecords []AcquiredRecord            # the offsets in Records that the member gets
        FirstOffset int64
        LastOffset int64                          # inclusive
        DeliveryCount int16
  NodeEndpoints    []NodeEndpoint
    NodeID         int32
    Host           string
    Port           int32
    Rack           string       null
