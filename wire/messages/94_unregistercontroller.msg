# UnregisterController removes a controller that will not return.
api        94 UnregisterController
versions   0
flexible   0+

request
  ControllerID     int32

response
  ThrottleTimeMs   int32
  ErrorCode        code
  ErrorMessage     string       null
