package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/tools/sickdisk"
)

// This file has the faults that make a node slow, so that the cluster demotes it. The demotion
// outlasts its fault, and so meets the next ones.

// sickFor is the shortest time of such a fault. It suffices for three stops of inBursts.
const sickFor = 2500 * time.Millisecond

// mountDisks gives each node a disk that can be slowed down, if this process may make one.
func (c *cluster) mountDisks() error {
	if err := sickdisk.Check(); err != nil {
		fmt.Println("SKIPPED: slow disks, because", err)
		return nil
	}
	for range c.nodes {
		disk, err := sickdisk.New(os.TempDir())
		if err != nil {
			return err
		}
		c.disks = append(c.disks, disk)
	}
	return nil
}

// unmountDisks copies the data beside the logs of the nodes, which a failed run keeps, and removes the disks.
func (c *cluster) unmountDisks() {
	for i, disk := range c.disks {
		keep := exec.CommandContext(context.Background(), "cp", "-a", "--sparse=always", c.data(i), filepath.Join(c.nodeDir(i), "data"))
		if out, err := keep.CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "chaos: keep the data of node %d: %v: %s\n", i+1, err, out)
		}
		if err := disk.Close(); err != nil {
			fmt.Fprintln(os.Stderr, "chaos:", err)
		}
	}
}

// during turns a fault on for some time.
func during(length time.Duration, set func(on bool) error) error {
	if err := set(true); err != nil {
		return err
	}
	time.Sleep(length)
	return set(false)
}

// inBursts turns a fault on for 250 ms of each second.
func inBursts(length time.Duration, set func(on bool) error) error {
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(750 * time.Millisecond) {
		if err := during(250*time.Millisecond, set); err != nil {
			return err
		}
	}
	return nil
}

// slowDisk stops the disk of a node once or repeatedly, or limits its writes.
func (n *nemesis) slowDisk(i, way int, length time.Duration) error {
	switch {
	case n.c.disks == nil:
		n.report("disk fault skipped: these nodes have no disks of their own")
		return nil
	case way == 0:
		n.report("stop the disk of node %d for %s", i+1, length)
		return during(length, n.c.disks[i].Stop)
	case way == 1:
		n.report("stop the disk of node %d repeatedly for %s", i+1, length)
		return inBursts(length, n.c.disks[i].Stop)
	}
	n.report("limit the disk of node %d to 40 writes a second for %s", i+1, length)
	return during(length, func(on bool) error {
		return n.c.disks[i].Throttle(n.c.nodes[i].Cmd.Process.Pid, map[bool]int{true: 40}[on])
	})
}

func (n *nemesis) shortPauses(i int, length time.Duration) error {
	n.report("pause node %d repeatedly for %s", i+1, length)
	return inBursts(length, func(on bool) error {
		return n.c.signal(i, map[bool]syscall.Signal{true: syscall.SIGSTOP, false: syscall.SIGCONT}[on])
	})
}

// slowLinks delays the data on all links of a node.
func (n *nemesis) slowLinks(i int, delay, length time.Duration) {
	n.report("delay the links of node %d by %s for %s", i+1, delay, length)
	for pair, l := range n.c.links {
		if pair[0] == i || pair[1] == i {
			l.delay.Store(int64(delay))
			defer l.delay.Store(0)
		}
	}
	time.Sleep(length)
}

// keepPromoting ends all demotions each second, until stop is called. A wait for whole ISRs needs that,
// because a repeated demotion lasts for minutes.
func (c *cluster) keepPromoting() (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for c.binary != "" {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
			}
			for i := range nodes {
				// After a failure the next round tries again, and the wait has a limit.
				_ = exec.CommandContext(ctx, c.binary, "cluster", "promote", fmt.Sprint(i+1), "-b", strings.Join(c.at.Clients, ",")).Run()
			}
		}
	}()
	return stop
}

// demotions returns the number of demotions in the logs of the nodes.
func (c *cluster) demotions() (count int) {
	for _, n := range c.nodes {
		count += strings.Count(n.Log(), "a node is demoted")
	}
	return count
}
