//go:build linux

package main

import (
	"context"
	"errors"
	"syscall"
	"time"
)

// sickFor is the measured time of a run.
const sickFor = 12 * time.Second

var faultNames = []string{"none", "slow", "stall", "stuck", "pause", "hang", "freeze"}

// inject makes a node sick in the time sickFor from start. The node is well again when it returns.
func (c *cluster) inject(ctx context.Context, fault string, node int, start time.Time) error {
	disk, process := c.disks[node], c.nodes[node].Cmd.Process
	stopProcess := func(on bool) error {
		return process.Signal(map[bool]syscall.Signal{true: syscall.SIGSTOP, false: syscall.SIGCONT}[on])
	}
	throttle := func(on bool) error { return disk.Throttle(process.Pid, map[bool]int{true: 40}[on]) }
	set := map[string]func(on bool) error{
		"slow": throttle, "stall": disk.Stop, "stuck": disk.Stop, "pause": stopProcess, "hang": stopProcess, "freeze": disk.Freeze,
	}[fault]
	during := func(from, length time.Duration) error {
		if err := sleep(ctx, time.Until(start.Add(from))); err != nil {
			return err
		}
		if err := set(true); err != nil {
			return err
		}
		return errors.Join(sleep(ctx, length), set(false))
	}
	switch fault {
	case "slow":
		return during(0, sickFor)
	case "stuck", "hang", "freeze":
		return during(time.Second, 8*time.Second)
	case "stall", "pause":
		for from := time.Second; from < sickFor; from += 2 * time.Second {
			if err := during(from, 200*time.Millisecond); err != nil {
				return err
			}
		}
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}
