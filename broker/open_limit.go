package broker

import (
	"os"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/base/machine"
)

// mostOpenLogs returns how many partitions the limits of the process allow to be open. A tenth of
// each limit is left for connections, old segments and the runtime. If those take more descriptors,
// machine.Partition stops the partitions earlier.
func mostOpenLogs() int64 {
	most := uint64(machine.OpenFiles())                  // Go has raised it to the hard limit
	text, _ := os.ReadFile("/proc/sys/vm/max_map_count") // without the file the limit is unknown
	if mappings, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
		most = min(most, mappings/3)
	}
	return int64(most - most/10)
}
