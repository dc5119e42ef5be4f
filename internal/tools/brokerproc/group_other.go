//go:build !linux

package brokerproc

import (
	"os"
	"syscall"
)

// The broker runs on Linux only. Programs for other systems are built with this package, too.

func ownGroup() *syscall.SysProcAttr { return nil }

func killGroup(pid int) {
	if p, err := os.FindProcess(pid); err == nil {
		_ = p.Kill()
	}
}
