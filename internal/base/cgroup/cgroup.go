// Package cgroup reads the limits of memory and CPU that a container or a systemd unit sets for this
// process, in both versions of Linux's control groups.
package cgroup

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Limits are the lowest limits of the process's group and of the groups above it. 0 means none.
type Limits struct {
	MemoryBytes int64
	CPUs        float64 // CPU time in each second, in seconds
}

const (
	mountPoint = "sys/fs/cgroup"
	// noMemoryLimit is below the number with which version 1 says "no limit".
	noMemoryLimit = 1 << 60
)

// Read returns the limits of this process. root is the root directory of the machine. A file that is
// missing or unreadable sets no limit.
func Read(root fs.FS) (l Limits) {
	memberships, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(memberships)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // number, controllers, group
		if len(fields) < 3 {
			continue
		}
		controllers := strings.Split(fields[1], ",")
		// A container may see its own group at the mount point, under the name that it has outside.
		for group := path.Join("/", fields[2]); ; group = path.Dir(group) {
			numbers := func(hierarchy, file string) []float64 {
				return readNumbers(root, path.Join(mountPoint, hierarchy, group, file))
			}
			if fields[1] == "" { // version 2
				l.lowerMemory(numbers("", "memory.max"))
				l.lowerMemory(numbers("", "memory.high"))
				l.lowerCPUs(numbers("", "cpu.max"))
			}
			if slices.Contains(controllers, "memory") {
				l.lowerMemory(numbers("memory", "memory.limit_in_bytes"))
				l.lowerMemory(inheritedMemory(root, path.Join(mountPoint, "memory", group, "memory.stat")))
			}
			if slices.Contains(controllers, "cpu") {
				if quota := numbers("cpu", "cpu.cfs_quota_us"); quota != nil {
					l.lowerCPUs(append(quota, numbers("cpu", "cpu.cfs_period_us")...))
				}
			}
			if group == "/" {
				break
			}
		}
	}
	return l
}

// inheritedMemory returns the limit that version 1 reports for the groups above, which a container
// cannot see.
func inheritedMemory(root fs.FS, name string) []float64 {
	text, _ := fs.ReadFile(root, name)
	_, rest, _ := strings.Cut(string(text), "hierarchical_memory_limit ")
	line, _, _ := strings.Cut(rest, "\n")
	return parseNumbers(line)
}

func readNumbers(root fs.FS, name string) []float64 {
	text, _ := fs.ReadFile(root, name)
	return parseNumbers(string(text))
}

// parseNumbers returns the numbers of a text, or nil if it has a word such as "max" or -1.
func parseNumbers(text string) (numbers []float64) {
	for word := range strings.FieldsSeq(text) {
		n, err := strconv.ParseInt(word, 10, 64)
		if err != nil || n <= 0 {
			return nil
		}
		numbers = append(numbers, float64(n))
	}
	return numbers
}

func (l *Limits) lowerMemory(bytes []float64) {
	if len(bytes) == 1 && bytes[0] < noMemoryLimit && (l.MemoryBytes == 0 || int64(bytes[0]) < l.MemoryBytes) {
		l.MemoryBytes = int64(bytes[0])
	}
}

func (l *Limits) lowerCPUs(quotaAndPeriod []float64) {
	if len(quotaAndPeriod) != 2 {
		return
	}
	if cpus := quotaAndPeriod[0] / quotaAndPeriod[1]; l.CPUs == 0 || cpus < l.CPUs {
		l.CPUs = cpus
	}
}
