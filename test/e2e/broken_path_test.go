package e2e

import (
	"context"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// With both of their ports blocked the brokers lose each other. They keep the controller, to which they
// can still connect.
func TestWritesResumeWhenTwoBrokersLoseEachOther(t *testing.T) {
	t.Parallel()
	c, first := filteredCluster(t, binary.Path(t), binary.Path(t), brokertest.NoDemotion, "replica.lag.time.max.ms=600000")
	c.Set("broker.session.timeout.ms=3000")
	host, _, _ := net.SplitHostPort(c.At.Controllers[1])
	var address string
	for address == "" || address == c.At.Clients[1] || address == c.At.Controllers[1] {
		address = brokertest.FreeAddresses(t, host)[0]
	}
	c.Nodes[1].Set("advertised.listeners=PLAINTEXT://" + c.At.Clients[1] + ",CONTROLLER://" + address)
	second := newPortFilter(t, address, c.At.Controllers[1])
	first.reject()
	second.reject()
	brokertest.StartAll(c.Nodes...)

	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	client := brokertest.Connect(t, append(brokertest.FastRetries(), c.Seeds(), kgo.DisableIdempotentWrite())...)
	admin := kadm.NewClient(client)
	if _, err := admin.CreateTopic(ctx, 1, 2, map[string]*string{"min.insync.replicas": new("1")}, "t"); err != nil {
		t.Fatal(err)
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	c.AwaitPartitions(admin, "t", "an ISR of one", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 1 })
	first.accept()
	second.accept()
	c.AwaitPartitions(admin, "t", "an ISR of two", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 2 })
}
