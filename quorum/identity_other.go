//go:build !linux

package quorum

import "github.com/millrace/millrace/internal/vfs"

// fileIdentity returns 0, because copies of files are recognised on Linux only.
func fileIdentity(vfs.File) uint64 { return 0 }
