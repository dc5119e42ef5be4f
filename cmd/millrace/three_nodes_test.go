//go:build linux && !386 && !arm

package main

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/cli/servercmd"
	"github.com/millrace/millrace/internal/testing/brokertest"
)

// The commands in the help of server start three nodes with replicated topics, and a record
// survives the end of the node that leads its partition. The test only replaces the ports.
func TestThreeNodesInOnePaste(t *testing.T) {
	t.Parallel()
	ports := []string{"19092", "29092", "39092", "19093", "29093", "39093", "19644", "29644", "39644"}
	free := brokertest.FreeAddresses(t, slices.Repeat([]string{"127.0.0.1"}, len(ports))...)
	help := strings.TrimSpace(servercmd.New().Long)
	script := help[strings.LastIndex(help, "\n\n")+2:] // the last paragraph
	for i, port := range ports {
		_, own, _ := net.SplitHostPort(free[i])
		script = "P" + port + "=" + own + "\n" + strings.ReplaceAll(script, port, own)
	}
	// The loop takes the first digit of a port from its variable.
	script = strings.NewReplacer("${i}9092", `$(eval echo \$P${i}9092)`, "${i}9644", `$(eval echo \$P${i}9644)`).Replace(script)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, "bash", "-c", `trap 'kill $(jobs -p); wait' EXIT
`+script+`
echo hello | millrace produce greetings
leader=$(millrace topic describe greetings -o json | sed -n 's/.*"leader": \([0-9]\).*/\1/p')
kill -9 $(jobs -p | sed -n ${leader}p)
millrace consume greetings -n 1`)
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	c.Dir = t.TempDir()
	c.Env = append(os.Environ(), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"))
	out, err := c.Output()
	if text := string(out); !strings.Contains(text, "all replicas are in sync; 3 brokers") || !strings.HasSuffix(text, "\nhello\n") {
		t.Errorf("%v\n%s", err, text)
	}
}
