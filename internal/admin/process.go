package admin

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ticksPerSecond is the unit of times in /proc (USER_HZ). It is the same on all systems that Go
// supports.
const ticksPerSecond = 100

// process writes the series of this process, with the names and meanings of Prometheus' client for
// Go. A series is missing if its file in /proc cannot be read. proc(5) describes the files.
func process(out *sink) {
	var usage unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &usage) == nil {
		out.counter("process_cpu_seconds_total", "CPU time of the process, in its own code and in the kernel.",
			float64(usage.Utime.Nano()+usage.Stime.Nano())/1e9)
	}
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) == nil {
		out.gauge("process_max_fds", "Limit of open file descriptors.", float64(limit.Cur))
	}
	if unix.Getrlimit(unix.RLIMIT_AS, &limit) == nil {
		out.gauge("process_virtual_memory_max_bytes", "Limit of virtual memory. Without a limit it is the largest uint64.", float64(limit.Cur))
	}
	if n, ok := openFiles("/proc/self/fd"); ok {
		out.gauge("process_open_fds", "File descriptors that are open.", float64(n))
	}
	stat := readText("/proc/self/stat")
	if bytes, ok := statField(stat, 23); ok {
		out.gauge("process_virtual_memory_bytes", "Virtual memory of the process.", bytes)
	}
	if pages, ok := statField(stat, 24); ok {
		out.gauge("process_resident_memory_bytes", "Resident memory of the process, with its pages of mapped files.", pages*float64(os.Getpagesize()))
	}
	if ticks, ok := statField(stat, 22); ok {
		if boot, ok := numberAt(firstLine(readText("/proc/stat"), "btime "), 1); ok {
			out.gauge("process_start_time_seconds", "Start of the process, since 1970.", boot+ticks/ticksPerSecond)
		}
	}
	netstat := readText("/proc/self/net/netstat")
	if bytes, ok := ipCounter(netstat, "InOctets"); ok {
		out.counter("process_network_receive_bytes_total", "Bytes that all processes of this network namespace have received by IPv4.", bytes)
	}
	if bytes, ok := ipCounter(netstat, "OutOctets"); ok {
		out.counter("process_network_transmit_bytes_total", "Bytes that all processes of this network namespace have sent by IPv4.", bytes)
	}
}

// readText returns the content of a file, or "" if it cannot be read.
func readText(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

// openFiles counts the entries of /proc/self/fd. Since Linux 6.2 the size of that directory is
// their number, which saves a listing of many thousand names.
func openFiles(dir string) (n int, ok bool) {
	if info, err := os.Stat(dir); err == nil && info.Size() > 0 {
		return int(info.Size()), true
	}
	f, err := os.Open(dir)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	names, err := f.Readdirnames(-1)
	return len(names), err == nil
}

// statField returns a field of /proc/self/stat by its number in proc(5). The second field is the
// name of the program in parentheses, which may itself have blanks and parentheses.
func statField(stat string, number int) (float64, bool) {
	return numberAt(strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]), number-3)
}

// ipCounter returns a counter of /proc/self/net/netstat, in which a line of names precedes the line
// of their values.
func ipCounter(netstat, name string) (float64, bool) {
	_, names, _ := strings.Cut(netstat, "IpExt:")
	names, values, _ := strings.Cut(names, "IpExt:")
	return numberAt(strings.Fields(values), slices.Index(strings.Fields(names), name))
}

// firstLine returns the fields of the first line with a prefix.
func firstLine(text, prefix string) []string {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, prefix) {
			return strings.Fields(line)
		}
	}
	return nil
}

func numberAt(fields []string, i int) (float64, bool) {
	if i < 0 || i >= len(fields) {
		return 0, false
	}
	n, err := strconv.ParseFloat(fields[i], 64)
	return n, err == nil
}
