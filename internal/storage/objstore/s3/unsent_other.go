//go:build !linux && !darwin

package s3

import "syscall"

// limitUnsent does nothing, because this system lacks TCP_NOTSENT_LOWAT.
func limitUnsent(_, _ string, _ syscall.RawConn) error { return nil }
