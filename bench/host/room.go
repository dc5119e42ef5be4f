package host

import "strings"

// Room holds the limits of this machine for a run. Unknown limits are 0.
type Room struct {
	Files  int64 // number of files that this process may open
	Ports  int64 // local ports for the connections to one address
	Memory int64 // bytes
	Disk   int64 // free bytes
}

// ReadRoom returns the limits, with the free space of the file system that holds dir.
func ReadRoom(dir string) Room {
	total, _ := line(setting("/proc/meminfo"), "MemTotal:")
	r := Room{Memory: number(total) << 10, Disk: freeSpace(dir)}
	if limit := number(setting("/sys/fs/cgroup/memory.max")); limit > 0 {
		r.Memory = min(r.Memory, limit)
	}
	if ports := strings.Fields(setting("/proc/sys/net/ipv4/ip_local_port_range")); len(ports) == 2 {
		r.Ports = number(ports[1]) - number(ports[0]) + 1
	}
	if files, ok := line(setting("/proc/self/limits"), "Max open files"); ok {
		soft, _, _ := strings.Cut(files, " ")
		r.Files = number(soft)
	}
	return r
}
