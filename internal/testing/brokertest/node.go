// Package brokertest runs the nodes, clusters and commands of the tests of the real binary:
//
//	c := brokertest.NewCluster(t, binary.Path(t), make([]string, 3))
//	c.Start(0, 1, 2)
//	leader, _ := c.Controller(c.Client())
//	c.Nodes[leader].KillAndRestart()
//
// The end of a test kills its nodes and closes its clients. A failed test prints the end of the log
// of each node.
package brokertest

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// processLimit ends the wait for a start or a command that hangs. It has room for a command that
// itself waits for wait.Limit, and for the start of Kafka on a busy machine.
const processLimit = 2 * wait.Limit

// Node is a process of a test. Its methods fail the test where those of Process return an error.
type Node struct {
	*brokerproc.Process
	T       testing.TB
	Dir     string        // the log directory; set by NewCluster
	Started time.Time     // the latest call of Start
	Startup time.Duration // time from a start until the node was ready; set by AwaitReady
}

// NewNode prepares the command `server` of a Millrace binary.
func NewNode(t testing.TB, program string, flags ...string) *Node {
	return Adopt(t, brokerproc.Server(t.TempDir(), append([]string{program, "server"}, flags...)...))
}

// Adopt makes any process a node of the test.
func Adopt(t testing.TB, p *brokerproc.Process) *Node {
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() && p.Cmd != nil {
			t.Logf("end of the log of %s at %s:\n%s", p.Command[0], p.Kafka, p.Tail(60))
		}
	})
	return &Node{Process: p, T: t}
}

// Set adds settings of the form key=value for the next start.
func (n *Node) Set(settings ...string) *Node {
	n.Command = append(n.Command, brokerproc.Options(settings...)...)
	return n
}

// Start starts the process without waiting until it is ready.
func (n *Node) Start() {
	n.T.Helper()
	n.Started = time.Now()
	n.check(n.Process.Start())
}

// AwaitReady waits until the node accepts clients.
func (n *Node) AwaitReady() {
	n.T.Helper()
	n.check(n.Process.AwaitReady(n.T.Context(), processLimit))
	n.Startup = time.Since(n.Started)
}

// Await waits until a condition is true. The node must run meanwhile.
func (n *Node) Await(limit time.Duration, condition func() bool) {
	n.T.Helper()
	n.check(n.Process.Await(n.T.Context(), limit, condition))
}

// StartAndAwait starts the process and waits until it is ready.
func (n *Node) StartAndAwait() *Node {
	n.T.Helper()
	n.Start()
	n.AwaitReady()
	return n
}

// Stop ends the process with SIGTERM, and fails the test unless it shuts down cleanly.
func (n *Node) Stop() {
	n.T.Helper()
	n.check(n.Process.Stop(wait.Limit))
	n.keepPort()
}

// Kill ends the process with SIGKILL.
func (n *Node) Kill() {
	n.Process.Kill()
	n.keepPort()
}

// keepPort reserves the port for clients until the test ends, because the node may return to it.
func (n *Node) keepPort() {
	if at, err := netip.ParseAddrPort(n.Kafka); err == nil {
		if r, err := tcpport.Reserve(at); err == nil { // otherwise a start on this port reports the cause
			n.T.Cleanup(r.Release)
		}
	}
}

// Restart stops the node, starts it again and waits until it is ready.
func (n *Node) Restart() {
	n.T.Helper()
	n.Stop()
	n.StartAndAwait()
}

// KillAndRestart is like Restart with SIGKILL.
func (n *Node) KillAndRestart() {
	n.T.Helper()
	n.Kill()
	n.StartAndAwait()
}

// Port returns the port for clients of a node that has been ready.
func (n *Node) Port() int {
	_, port, _ := net.SplitHostPort(n.Kafka)
	number, _ := strconv.Atoi(port) // 0 before the first start
	return number
}

// Client returns a client that knows only this node at first.
func (n *Node) Client(options ...kgo.Opt) *kgo.Client {
	n.T.Helper()
	return Connect(n.T, slices.Concat([]kgo.Opt{kgo.SeedBrokers(n.Kafka)}, options)...)
}

func (n *Node) check(err error) {
	n.T.Helper()
	if err != nil {
		n.T.Fatalf("%s: %v", n.Command[0], err)
	}
}
