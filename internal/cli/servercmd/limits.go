//go:build linux && !386 && !arm

package servercmd

import (
	"log/slog"
	"math"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/millrace/millrace/internal/base/cgroup"
)

// fitRuntime makes Go's runtime keep to the limits of the control group. The variables GOMAXPROCS
// and GOMEMLIMIT have precedence.
func fitRuntime(limits cgroup.Limits, log *slog.Logger) {
	if limits == (cgroup.Limits{}) {
		return
	}
	// The runtime's own default is at least 2, also for half a processor.
	if limits.CPUs > 0 && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(min(runtime.GOMAXPROCS(0), int(math.Ceil(limits.CPUs))))
	}
	// The rest is for sockets and the page cache, which count towards the same limit.
	if limits.MemoryBytes > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limits.MemoryBytes / 4 * 3)
	}
	log.Debug("the control group has limits", "memoryBytes", limits.MemoryBytes, "cpus", limits.CPUs, "eventLoops", runtime.GOMAXPROCS(0))
}
