//go:build linux

package kafkatest

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/vfs"
)

// node is a broker with its machine.
type node struct {
	id                 int
	client, controller *tcpport.Reservation
	schemas            *tcpport.Reservation // nil without the option Schemas
	disk               *disk
	boots              int          // starts of the machine
	broker             *broker.Node // nil while it is down
}

const loopback = "127.0.0.1"

func reservePort() (*tcpport.Reservation, error) {
	return tcpport.Reserve(netip.AddrPortFrom(netip.MustParseAddr(loopback), 0))
}

// admit says whether a broker can listen on the ports of the node. No program can while it is down.
func (n *node) admit(listeners bool) {
	n.client.Admit(listeners)
	n.controller.Admit(listeners)
	n.schemas.Admit(listeners)
}

func (n *node) reserve(cluster, schemas bool) (err error) {
	if n.client, err = reservePort(); err == nil && cluster {
		n.controller, err = reservePort()
	}
	if err == nil && schemas {
		n.schemas, err = reservePort()
	}
	return err
}

// end releases everything at the end of the test.
func (n *node) end() {
	n.kill()
	n.client.Release()
	n.controller.Release()
	n.schemas.Release()
}

func (n *node) kill() {
	if n.broker != nil {
		n.admit(false)
		n.broker.Kill()
		n.broker = nil
	}
}

func (n *node) stop() error {
	if n.broker == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	n.admit(false)
	err := n.broker.Shutdown(ctx)
	n.broker = nil
	return err
}

func kill(nodes []*node) { each(nodes, (*node).kill) }

// each calls do for all nodes at the same time.
func each(nodes []*node, do func(n *node)) {
	if len(nodes) == 1 {
		do(nodes[0])
		return
	}
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() { do(n) })
	}
	all.Wait()
}

// disk is a file system in memory, which can be full.
type disk struct {
	*vfs.Mem
	full atomic.Bool
}

func newDisk() *disk { return &disk{Mem: vfs.NewMem()} }

// afterPowerCut returns the disk with what was synced.
func (d *disk) afterPowerCut() *disk {
	next := &disk{Mem: d.CrashClone(rand.New(rand.NewPCG(1, 1)), 0)}
	next.full.Store(d.full.Load())
	return next
}

// A broker refuses producers when less than a 20th of the disk is free, and keeps the rest for its
// own files. Too little for its ballast file is free, too.
const (
	diskSize   = 1 << 40
	freeIfFull = 1 << 20
)

func (d *disk) TotalBytes(string) (int64, error) { return diskSize, nil }

func (d *disk) FreeBytes(string) (int64, error) {
	if d.full.Load() {
		return freeIfFull, nil
	}
	return diskSize, nil
}
