# PushTelemetry carries metrics of a client, in the format of OpenTelemetry (KIP-714).
api        72 PushTelemetry
versions   0
flexible   0+

request
  ClientInstanceID uuid
  SubscriptionID   int32
  Terminating      bool
  CompressionType  int8
  Metrics          bytes

response
  ThrottleTimeMs   int32
  ErrorCode        code
