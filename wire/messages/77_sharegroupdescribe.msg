# ShareGroupDescribe returns share groups with their members.
api        77 ShareGroupDescribe
versions   1
flexible   0+

request
  GroupIDs         []string
  IncludeAuthorizedOperations bool

response
  ThrottleTimeMs   int32
  Groups           []Group
    ErrorCode      code
    ErrorMessage   string       null
    GroupID        string
    GroupState     string
    GroupEpoch     int32
    AssignmentEpoch int32
    AssignorName   string
    Members        []Member
      MemberID     string
      RackID       string       null
      MemberEpoch  int32
      ClientID     string
      ClientHost   string
      SubscribedTopicNames []string
      Assignment   Assignment
        TopicPartitions []TopicPartitions
          TopicID  uuid
          TopicName string
          Partitions []int32
    # a bit field; the lowest number: not requested
    AuthorizedOperations int32  = -2147483648
