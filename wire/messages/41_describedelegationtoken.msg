# DescribeDelegationToken lists tokens with their secrets.
api        41 DescribeDelegationToken
versions   1-3
flexible   2+

request
  # null: all tokens that the client may see
  Owners           []Owner      null
    PrincipalType  string
    PrincipalName  string

response
  ErrorCode        code
  Tokens           []Token
    PrincipalType  string
    PrincipalName  string
    TokenRequesterPrincipalType string 3+
    TokenRequesterPrincipalName string 3+
    IssueTimestamp int64
    ExpiryTimestamp int64
    MaxTimestamp   int64
    TokenID        string
    HMAC           bytes
    Renewers       []Renewer
      PrincipalType string
      PrincipalName string
  ThrottleTimeMs   int32
