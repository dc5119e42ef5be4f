package backup

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// A lock names its process so exactly that another call on the same machine can tell whether it still
// runs. The last line of the lock has the process id, its start time, and the scope of these numbers.

const processFormat = "id %d start %s scope %s\n"

// processScope returns a word that two processes share only if they see the same process ids and
// start times. It is "" if this process cannot tell.
func processScope() string {
	boot, bootErr := os.ReadFile("/proc/sys/kernel/random/boot_id")
	host, hostErr := os.Hostname() // clones of a running virtual machine share the boot id
	ids, idsErr := os.Readlink("/proc/self/ns/pid")
	times, _ := os.Readlink("/proc/self/ns/time") // older kernels have none
	self, _ := os.Readlink("/proc/self")          // it differs if /proc is that of another namespace
	if errors.Join(bootErr, hostErr, idsErr) != nil || self != strconv.Itoa(os.Getpid()) {
		return ""
	}
	return strings.Join(strings.Fields(fmt.Sprintf("%s %s %s %s", boot, host, ids, times)), "/")
}

// processState returns the state and the start time of a process, or empty texts.
func processState(id int) (state, start string) {
	const stateField, startField = 0, 19 // after the name, which may have blanks and brackets

	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", id)) // the process may be hidden or gone
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) <= startField {
		return "", ""
	}
	return fields[stateField], fields[startField]
}

// describeProcess returns the text of a lock of a process on this machine.
func describeProcess(id int) []byte {
	host, _ := os.Hostname() // the first line is only a hint for an operator
	text := fmt.Appendf(nil, "process %d on %s\n", id, host)
	_, start := processState(id)
	if scope := processScope(); scope != "" && start != "" {
		text = fmt.Appendf(text, processFormat, id, start, scope)
	}
	return text
}

// hasEnded reports whether the process of a lock is known to have ended.
func hasEnded(lock []byte) bool {
	_, line, _ := strings.Cut(string(lock), "\n")
	var id int32
	var start, scope string
	if _, err := fmt.Sscanf(line, processFormat, &id, &start, &scope); err != nil || id <= 0 || scope != processScope() {
		return false
	}
	state, startNow := processState(int(id))
	if state == "" {
		return errors.Is(unix.Kill(int(id), 0), unix.ESRCH) // the signal 0 only checks the id
	}
	return state == "Z" || startNow != start
}
