# RenewDelegationToken postpones the expiry of a token.
api        39 RenewDelegationToken
versions   1-2
flexible   2+

request
  HMAC             bytes
  RenewPeriodMs    int64

response
  ErrorCode        code
  ExpiryTimestampMs int64
  ThrottleTimeMs   int32
