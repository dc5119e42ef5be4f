package broker

import (
	"github.com/millrace/millrace/internal/base/machine"
	"github.com/millrace/millrace/internal/vfs"
)

// mostOpenLogs returns how many partitions the limits of the process allow to be open. A tenth of
// each limit is left for connections, old segments and the runtime. If those take more descriptors,
// machine.Partition stops the partitions earlier.
func mostOpenLogs() int64 {
	most := min(int64(machine.OpenFiles()), vfs.MaxMapCount()/3) // Go has raised the former to the hard limit
	return most - most/10
}
