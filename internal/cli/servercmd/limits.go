//go:build linux && !386 && !arm

package servercmd

import (
	"log/slog"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/millrace/millrace/internal/base/cgroup"
	"github.com/millrace/millrace/internal/base/machine"
)

// fitToMachine adapts the process to its limits, and logs what the machine withholds from it.
func fitToMachine(limits cgroup.Limits, log *slog.Logger) {
	limits.MemoryBytes = machine.UsableMemory(limits.MemoryBytes)
	fitRuntime(limits, log)
	fitCores(limits.MemoryBytes, machine.OpenFiles(), log)
	machine.LogRefusals(log)
}

// forbidCoreDumps keeps keys and passwords off the disk, unless GOTRACEBACK=crash asks for a dump. Go
// normally exits without one, but its handler of fatal signals can crash while GOMAXPROCS rises.
func forbidCoreDumps() {
	var limit syscall.Rlimit
	if os.Getenv("GOTRACEBACK") == "crash" || syscall.Getrlimit(syscall.RLIMIT_CORE, &limit) != nil {
		return
	}
	limit.Cur = 0
	_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &limit) // a soft limit can always be lowered
}

// Each core brings an event loop with its buffers and descriptors, threads, caches of Go's allocator,
// and workers with open files and a decompression window of up to 8 MiB. With these amounts for each
// core, most of the memory and of the descriptors remain for clients and partitions.
const (
	memoryPerCore = 32 << 20
	filesPerCore  = 128
)

// fitCores lowers GOMAXPROCS to what the memory and the limit of open files can carry. It also
// overrides the variable, which orchestrators often set to the cores of the whole machine.
func fitCores(memory int64, openFiles int, log *slog.Logger) {
	most := openFiles / filesPerCore
	if memory > 0 {
		most = min(most, int(memory/memoryPerCore))
	}
	most = max(most, 2)
	if cores := runtime.GOMAXPROCS(0); cores > most {
		runtime.GOMAXPROCS(most)
		log.Info("using fewer cores than are available, because each needs 32 MiB of memory and 128 open files",
			"cores", most, "available", cores, "memoryBytes", memory, "openFiles", openFiles)
	}
}

// fitRuntime makes Go's runtime keep to the limits of the control group or the machine. The
// variables GOMAXPROCS and GOMEMLIMIT have precedence.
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
	log.Debug("limits of the process", "memoryBytes", limits.MemoryBytes, "cpus", limits.CPUs, "eventLoops", runtime.GOMAXPROCS(0))
}
