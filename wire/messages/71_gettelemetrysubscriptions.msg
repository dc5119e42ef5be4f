# GetTelemetrySubscriptions tells a client which of its metrics to push, and how often (KIP-714).
api        71 GetTelemetrySubscriptions
versions   0
flexible   0+

request
  # zero: the broker assigns an ID
  ClientInstanceID uuid

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ClientInstanceID uuid
  SubscriptionID   int32
  AcceptedCompressionTypes []int8
  PushIntervalMs   int32
  TelemetryMaxBytes int32
  DeltaTemporality bool
  # prefixes of names; none: no metrics
  RequestedMetrics []string
