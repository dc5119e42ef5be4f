package launch

import (
	"fmt"
	"net/netip"
	"os"
	"strings"

	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/internal/config"
)

// PortHolder returns the process that has taken the port of a listener. ok is false if the process is
// not visible, for example because it belongs to another user.
func PortHolder(l config.Listener) (pid int, command string, ok bool) {
	if ip, err := netip.ParseAddr(l.Host); err == nil && !ip.IsUnspecified() {
		pid, ok = host.Listening(l.Address()) // other addresses may have the same port
	} else {
		pid, ok = host.ListeningOn(l.Port)
	}
	if !ok {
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
