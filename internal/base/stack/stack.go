// Package stack gives a goroutine its stack in one step.
//
// A goroutine begins with 2 KiB, and the runtime doubles that on demand. Each time it copies all
// frames and looks each one up in the tables of the binary. In a new process these lookups are page
// faults. A growth at the first frame needs few lookups, and unused pages of a stack cost no memory.
// A later garbage collection shrinks the stack again.
package stack

// The initialisation of packages runs on the main goroutine. This package imports nothing, so its
// turn comes early.
func init() { Grow() }

// Grow enlarges the stack of the calling goroutine to 32 KiB. Only speed depends on it.
func Grow() { reserve(false) }

// reserve has a large frame. The runtime makes room for it on entry, also if it stays untouched.
//
//go:noinline
func reserve(touch bool) {
	if touch {
		var frame [24 << 10]byte
		use(frame[:])
	}
}

//go:noinline
func use([]byte) {}
