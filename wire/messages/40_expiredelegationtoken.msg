# ExpireDelegationToken sets the expiry of a token, or removes the token.
api        40 ExpireDelegationToken
versions   1-2
flexible   2+

request
  HMAC             bytes
  # negative: remove the token
  ExpiryTimePeriodMs int64

response
  ErrorCode        code
  ExpiryTimestampMs int64
  ThrottleTimeMs   int32
