//go:build !linux || 386 || arm

package doctor

// Host has no checks here, because no broker runs on this system.
func Host(int, []string) []Check { return nil }
