//go:build !linux || 386 || arm

package cli

import "runtime"

// NeedsLinux returns the error for a command or feature that this system does not have.
func NeedsLinux(what string) error {
	return NewFailure(ExitFailed, "unsupported_system", what+" runs on 64-bit Linux, not on "+runtime.GOOS+"/"+runtime.GOARCH,
		"run it there or in a container; the commands for a running broker work here with -b HOST:PORT")
}

// Writable checks nothing on this system. The error comes when the file is written.
func Writable(string) error { return nil }
