package cli

// Version is the version of this program. The main package sets it before a command runs.
var Version = "unknown"

// AtSecondSignal does the clean-up that is needed even if a second signal ends the command at once.
var AtSecondSignal = func() {}
