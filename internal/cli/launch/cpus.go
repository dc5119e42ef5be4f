//go:build linux && !386 && !arm

package launch

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ParseCPUs parses a list of processors in the format of taskset -c, such as 0,2 or 0-3,6. It
// returns nil for "": all processors.
func ParseCPUs(text string) ([]int, error) {
	if text == "" {
		return nil, nil
	}
	wrong := func(why string) error {
		return fmt.Errorf("%s: %s; expected a list of processors such as 0,2 or 0-3", text, why)
	}
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return nil, err
	}
	var cpus []int
	for part := range strings.SplitSeq(text, ",") {
		first, last, isRange := strings.Cut(part, "-")
		if !isRange {
			last = first
		}
		from, err := strconv.ParseUint(first, 10, 10)
		to, err2 := strconv.ParseUint(last, 10, 10)
		if errors.Join(err, err2) != nil || to < from {
			return nil, wrong(fmt.Sprintf("%q is not a processor", part))
		}
		for n := int(from); n <= int(to); n++ {
			if !allowed.IsSet(n) {
				return nil, wrong(fmt.Sprintf("processor %d is not available to this process", n))
			}
			cpus = append(cpus, n)
		}
	}
	return cpus, nil
}

func cpuSet(cpus []int) *unix.CPUSet {
	var set unix.CPUSet
	for _, n := range cpus {
		set.Set(n)
	}
	return &set
}

// onCPUs runs f, and the processes that f starts, on some processors only. The calling goroutine
// must be locked to its thread.
func onCPUs(cpus []int, f func() error) error {
	if len(cpus) == 0 {
		return f()
	}
	var before unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		return err
	}
	if err := unix.SchedSetaffinity(0, cpuSet(cpus)); err != nil {
		return err
	}
	err := f()
	return errors.Join(err, unix.SchedSetaffinity(0, &before))
}

// Pin restricts all threads of a process to some processors. undo restores the processors of its
// first thread.
func Pin(pid int, cpus []int) (undo func(), err error) {
	if len(cpus) == 0 {
		return func() {}, nil
	}
	var before unix.CPUSet
	if err := unix.SchedGetaffinity(pid, &before); err != nil {
		return func() {}, fmt.Errorf("process %d: %w", pid, err)
	}
	set := func(to *unix.CPUSet) error {
		for range 2 { // a new thread inherits the old setting, so a second pass is needed
			threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
			if err != nil {
				return err
			}
			for _, t := range threads {
				tid, _ := strconv.Atoi(t.Name()) // the names of these files are numbers
				if err := unix.SchedSetaffinity(tid, to); err != nil && !errors.Is(err, unix.ESRCH) {
					return fmt.Errorf("process %d: %w", pid, err)
				}
			}
		}
		return nil
	}
	// An error means that the process has ended.
	return func() { _ = set(&before) }, set(cpuSet(cpus))
}

// PinSelf restricts this process to some processors until it ends, and sets GOMAXPROCS to their
// number.
func PinSelf(cpus []int) error {
	if len(cpus) == 0 {
		return nil
	}
	if _, err := Pin(os.Getpid(), cpus); err != nil {
		return err
	}
	runtime.GOMAXPROCS(len(cpus))
	return nil
}
