package checkout

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// interruptAfterCPU interrupts a process when it and its children have used that much CPU time.
func interruptAfterCPU(ctx context.Context, p *os.Process, limit time.Duration) {
	ticker := time.NewTicker(500 * time.Millisecond)
	defer ticker.Stop()
	for cpuTime(p.Pid) < limit {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
	_ = p.Signal(os.Interrupt) // fails if the process has ended
}

// cpuTime returns the CPU time of a process and its children, as Linux shows it in /proc.
func cpuTime(pid int) (sum time.Duration) {
	const tick = 10 * time.Millisecond
	paths, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range paths {
		// The fields behind the name are the state, the parent, and from the twelfth on four times.
		text, _ := os.ReadFile(path)
		fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
		if len(fields) < 15 || (fields[1] != strconv.Itoa(pid) && path != fmt.Sprintf("/proc/%d/stat", pid)) {
			continue
		}
		for _, field := range fields[11:15] {
			ticks, _ := strconv.Atoi(field)
			sum += time.Duration(ticks) * tick
		}
	}
	return sum
}
