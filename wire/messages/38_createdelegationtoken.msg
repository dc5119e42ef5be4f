# CreateDelegationToken creates a token with which a client can authenticate as its owner.
api        38 CreateDelegationToken
versions   1-3
flexible   2+

request
  # null: the principal of the connection
  OwnerPrincipalType string     3+ null
  OwnerPrincipalName string     3+ null
  Renewers         []Renewer
    PrincipalType  string
    PrincipalName  string
  # 0 or less: the limit of the broker
  MaxLifetimeMs    int64

response
  ErrorCode        code
  PrincipalType    string
  PrincipalName    string
  TokenRequesterPrincipalType string 3+
  TokenRequesterPrincipalName string 3+
  IssueTimestampMs int64
  ExpiryTimestampMs int64
  MaxTimestampMs   int64
  TokenID          string
  HMAC             bytes
  ThrottleTimeMs   int32
