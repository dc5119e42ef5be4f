//go:build !race

package vfs

import "bytes"

// sameUnseen and copyUnseen compare and copy bytes that the race detector must not see. Without the
// detector they are the fast built-in operations.

func sameUnseen(a, b []byte) bool { return bytes.Equal(a, b) }
func copyUnseen(dst, src []byte)  { copy(dst, src) }
