// Package sleep has the waits of the request path, and the processors for them.
//
// A goroutine in a system call keeps its processor (GOMAXPROCS) until the runtime's monitor takes it
// away, and other goroutines may find none meanwhile. The request path makes many calls that block, such
// as flushes and the wait of the solo thread. So Reserve adds processors for them. The facts are from
// sysmon and retake in runtime/proc.go. Only speed depends on them.
package sleep

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// forWorkers is the number of processors that are reserved beside one for each event loop.
	forWorkers = 7
	// reserveDelay keeps the new processors out of the start of the program. They stop all goroutines
	// once, and each takes its own pages of memory, which cost a start of 12 ms about 2 ms.
	reserveDelay = 100 * time.Millisecond
)

var cores atomic.Int32 // GOMAXPROCS before Reserve; 0 without it

// Reserve raises GOMAXPROCS shortly after the call, by one processor for each event loop and by a few
// more. Only a program that owns its process may call it. Further calls do nothing.
func Reserve() {
	n := runtime.GOMAXPROCS(0)
	if cores.CompareAndSwap(0, int32(n)) {
		time.AfterFunc(reserveDelay, func() { runtime.GOMAXPROCS(2*n + forWorkers) })
	}
}

// Reserved reports whether Reserve was called, and so whether the program owns its process.
func Reserved() bool { return cores.Load() > 0 }

// Cores returns how many goroutines should compute at the same time: GOMAXPROCS without the reserved
// processors.
func Cores() int {
	if n := cores.Load(); n > 0 {
		return int(n)
	}
	return runtime.GOMAXPROCS(0)
}
