//go:build !linux || 386 || arm

package doctorcmd

// examineHost has no checks here, because no broker runs on this system.
func examineHost(int, []string) []check { return nil }
