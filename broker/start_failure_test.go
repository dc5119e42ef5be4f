package broker

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/vfs"
)

// The metadata log fails while the start waits for the cluster. Start returns that error, and does not
// wait for its time limit.
func TestAFatalErrorEndsTheStart(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	disk := vfs.NewMem()
	c.fs[2] = disk
	c.start(0, 1, 2)
	c.kill(2)
	mustCreate(t, c.nodes[0], "t", 1)
	disk.SetHook(func(op, name string) error {
		if op == "sync" && strings.Contains(name, "millrace-quorum") {
			return syscall.EIO
		}
		return nil
	})
	_, at, _ := strings.Cut(strings.Split(c.voters, ",")[2], "@")
	o, err := config.Load("", []string{"node.id=3", "controller.quorum.voters=" + c.voters, "listeners=PLAINTEXT://" + c.clients[2] + ",CONTROLLER://" + at,
		"initial.broker.registration.timeout.ms=3600000"})
	if err != nil {
		t.Fatal(err)
	}
	c.kill(c.leader()) // the next election makes the node store a vote
	var told atomic.Bool
	n, err := Start(Options{Config: o, DataDir: c.dirs[2], FS: disk, Fatal: func(error) { told.Store(true) }})
	if err == nil {
		n.Kill()
	}
	if !errors.Is(err, syscall.EIO) || !told.Load() {
		t.Errorf("the start ends with %v; Fatal was called: %v", err, told.Load())
	}
}
