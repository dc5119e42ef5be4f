package host

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// Machine holds the activity of all processors in a window.
type Machine struct {
	Elapsed time.Duration `json:"elapsed_ns"`
	Cores   int           `json:"cores"`

	User   time.Duration `json:"user_ns"` // all processes
	System time.Duration `json:"system_ns"`
	// Interrupt is the time of hard and soft interrupts. Some kernels also add it to the
	// interrupted process.
	Interrupt time.Duration `json:"interrupt_ns"`
	// Kernel is the time of kernel threads, for example for write-back. It is part of System.
	Kernel time.Duration `json:"kernel_threads_ns"`
	Steal  time.Duration `json:"steal_ns"` // time taken by the hypervisor
	Idle   time.Duration `json:"idle_ns"`  // includes waiting for the disk

	Stalled struct { // pressure stall information: time in which at least one task waited
		CPU    time.Duration `json:"cpu_ns"`
		IO     time.Duration `json:"io_ns"`
		Memory time.Duration `json:"memory_ns"`
	} `json:"stalled"`
}

// Capacity returns the available processor time in the window.
func (m *Machine) Capacity() time.Duration { return m.Elapsed * time.Duration(m.Cores) }

// Stolen returns the share of the available processor time that the hypervisor took.
func (m *Machine) Stolen() float64 { return float64(m.Steal) / float64(max(m.Capacity(), 1)) }

// Busy returns the time in which the processors were neither idle nor stolen. The kernel measures
// idle time exactly. It only samples User and System at its ticks, so they are far off for a load
// that has the rhythm of the ticks.
func (m *Machine) Busy() time.Duration { return m.Capacity() - m.Idle - m.Steal }

// Others returns the processor time of all processes except the known ones, which used the given
// time. Interrupts and kernel threads are not counted, because they mostly work for the broker and
// the generator. The result is the lower of two estimates, see Busy.
func (m *Machine) Others(known time.Duration) time.Duration {
	return min(m.User+m.System, m.Busy()) - m.Kernel - known
}

// readMachine returns the totals since the machine was started.
func readMachine() Machine {
	var m Machine
	text, _ := os.ReadFile("/proc/stat")
	for l := range strings.Lines(string(text)) {
		f := strings.Fields(l)
		switch {
		case len(f) < 9 || !strings.HasPrefix(f[0], "cpu"):
		case f[0] == "cpu": // user nice system idle iowait irq softirq steal
			at := func(i int) time.Duration { return time.Duration(number(f[i])) * tick }
			m.User = at(1) + at(2)
			m.System = at(3)
			m.Idle = at(4) + at(5)
			m.Interrupt, m.Steal = at(6)+at(7), at(8)
		default:
			m.Cores++
		}
	}
	m.Stalled.CPU = pressure("cpu")
	m.Stalled.IO = pressure("io")
	m.Stalled.Memory = pressure("memory")
	return m
}

// since returns the difference between two totals. It does not set Kernel.
func (m Machine) since(o Machine, elapsed time.Duration) Machine {
	m.Elapsed = elapsed
	m.User -= o.User
	m.System -= o.System
	m.Interrupt -= o.Interrupt
	m.Steal -= o.Steal
	m.Idle -= o.Idle
	m.Stalled.CPU -= o.Stalled.CPU
	m.Stalled.IO -= o.Stalled.IO
	m.Stalled.Memory -= o.Stalled.Memory
	return m
}

// kernelThreads returns the processor time of each kernel thread. It takes milliseconds because it
// reads every process, so it is not called at the start of a window.
func kernelThreads() map[int]time.Duration {
	all := map[int]time.Duration{}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if s, err := readStat(pid); err == nil && s.kernel {
			if d, err := cpu(pid); err == nil {
				all[pid] = d
			}
		}
	}
	return all
}

// pressure returns the total of the line "some", or 0 if the kernel does not provide it.
func pressure(of string) time.Duration {
	text, err := os.ReadFile("/proc/pressure/" + of)
	if err != nil {
		return 0
	}
	some, _ := line(string(text), "some")
	_, total, _ := strings.Cut(some, "total=")
	return time.Duration(number(total)) * time.Microsecond
}
