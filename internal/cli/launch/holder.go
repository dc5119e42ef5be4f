package launch

import (
	"fmt"
	"os"
	"strings"

	"github.com/millrace/millrace/bench/host"
)

// PortHolder returns the process that listens on a TCP port. ok is false if the process is not
// visible, for example because it belongs to another user.
func PortHolder(port int) (pid int, command string, ok bool) {
	if pid, ok = host.ListeningOn(port); !ok {
		return 0, "", false
	}
	return pid, commandLine(pid), true
}

func commandLine(pid int) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || len(text) == 0 {
		return "?"
	}
	line := strings.TrimSpace(strings.ReplaceAll(string(text), "\x00", " "))
	if runes := []rune(line); len(runes) > 60 {
		line = string(runes[:60]) + "..."
	}
	return line
}
