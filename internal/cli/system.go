//go:build linux && !386 && !arm

package cli

import "golang.org/x/sys/unix"

// Writable returns an error if no file can be created in a directory.
func Writable(dir string) error { return unix.Access(dir, unix.W_OK) }
