package machine

import (
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// UsableMemory returns the memory of the machine in bytes, or the given limit of the process if that
// is lower. 0 means unknown, in the argument and in the result.
func UsableMemory(limit int64) int64 {
	if total := totalMemory(); limit <= 0 || (total > 0 && total < limit) {
		return total
	}
	return limit
}

// totalMemory prefers /proc/meminfo, in which LXC shows the memory of a container.
var totalMemory = sync.OnceValue(func() int64 {
	text, _ := os.ReadFile("/proc/meminfo") // sysinfo takes its place
	var kib int64
	if _, err := fmt.Sscanf(string(text), "MemTotal: %d kB", &kib); err == nil {
		return kib << 10
	}
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit)
})
