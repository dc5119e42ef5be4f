# DeleteShareGroupOffsets removes the state of topics from a share group without members.
api        92 DeleteShareGroupOffsets
versions   0
flexible   0+

request
  GroupID          string
  Topics           []Topic
    Name           string

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ErrorMessage     string       null
  Topics           []Topic
    Name           string
    TopicID        uuid
    ErrorCode      code
    ErrorMessage   string       null
