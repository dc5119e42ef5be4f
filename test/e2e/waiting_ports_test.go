package e2e

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// A client goes on to its next bootstrap server at once after a refusal, but waits for its timeout if a
// port accepts and stays silent.
func TestAWaitingNodeRefusesClients(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, binary.Path(t), []string{"", "", ""}, "initial.broker.registration.timeout.ms=600000")
	registry := "127.0.0.1:" + brokertest.ReservePort(t)
	first := c.Nodes[0].Set("millrace.schemas.listener=" + registry)
	first.Start()
	awaitLog(first, "looking for the metadata quorum")
	for _, address := range []string{c.At.Clients[0], registry} {
		wait.For(t, "the node to hold "+address, func() bool { return tcpport.CheckFree(address) != nil })
		wait.For(t, "a refusal at "+address, func() bool {
			conn, err := net.Dial("tcp", address)
			if err == nil {
				conn.Close()
			}
			return errors.Is(err, syscall.ECONNREFUSED)
		})
	}
	_, port, _ := net.SplitHostPort(c.At.Clients[0])
	// A listener on another address is not to blame. If this one fails, the port has such a listener already.
	if bystander, err := tcpport.Listen("127.0.0.1:" + port); err == nil {
		defer bystander.Close()
	}
	second := "server -o millrace.admin.listener=off -o listeners=PLAINTEXT://" + c.At.Clients[0] + " --data-dir " + t.TempDir()
	commands(t).Expect(1, second, "a node that is still starting")
	c.Start(1, 2)
	first.AwaitReady()
	if err := brokertest.Connect(t, kgo.SeedBrokers(c.At.Clients[0])).Ping(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := brokertest.Page(registry, "/subjects", wait.Limit); err != nil {
		t.Error(err)
	}
}
