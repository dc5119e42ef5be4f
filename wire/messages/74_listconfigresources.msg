# ListConfigResources returns the names of the resources that have settings (KIP-1142).
api        74 ListConfigResources
versions   0-1
flexible   0+

request
  # 2: topic, 4: broker, 8: broker logger, 16: client metrics, 32: group; empty: all of them
  ResourceTypes    []int8       1+

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ConfigResources  []Resource
    Name           string
    Type           int8         1+ = 16           # version 0 lists only client metrics
