package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The long times leave a demotion as the only way past a follower that hangs.
func TestAHangingFollowerIsDemotedAndRecalled(t *testing.T) {
	t.Parallel()
	program := binary.Path(t)
	c := brokertest.NewCluster(t, program, make([]string, 3), brokertest.NoDemotion, "broker.session.timeout.ms=600000", "replica.lag.time.max.ms=600000")
	c.Start(0, 1, 2)
	client := c.Client(append(brokertest.FastRetries(), kgo.DefaultProduceTopic("t"))...)
	admin := kadm.NewClient(client)
	brokertest.Tool{T: t, Program: program}.With("-b", c.At.Clients[0]).Must(0, "topic create t -p 1 -r 3")
	leader := int(c.AwaitInSync(admin, "t")[0].Leader - 1)
	brokertest.Produce(t, client, kgo.StringRecord("three copies"))

	// The setting comes first, because a command may ask the node that hangs. Until the next record no
	// request waits, so no node can be late.
	tool := brokertest.Tool{T: t, Program: program}.With("-b", c.At.Clients[leader])
	tool.Must(0, "config set brokers millrace.demotion.enable=true")
	sick, healthy := (leader+1)%3, (leader+2)%3
	if controller, _ := c.Controller(client); controller == sick {
		sick, healthy = healthy, sick
	}
	pid := c.Nodes[sick].Pid()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer syscall.Kill(pid, syscall.SIGCONT)
	if _, err := syscall.Wait4(pid, nil, syscall.WUNTRACED, nil); err != nil { // until all its threads stand still
		t.Fatal(err)
	}
	brokertest.Produce(t, client, kgo.StringRecord("two copies"))
	wait.For(t, "the line about the demotion", func() bool {
		return strings.Contains(c.Nodes[leader].Log()+c.Nodes[healthy].Log(), fmt.Sprintf("demoted=%d cause=replication", sick+1))
	})

	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	c.Nodes[healthy].Kill()
	brokertest.Produce(t, client, kgo.StringRecord("two other copies"))
	c.AwaitPartitions(admin, "t", "the demoted node in the ISR", func(p kadm.PartitionDetail) bool { return slices.Contains(p.ISR, int32(sick+1)) })
	tool.Until(0, "consume t -e", "three copies\ntwo copies\ntwo other copies\n")
}

func TestAnOperatorDemotesAndPromotesABroker(t *testing.T) {
	t.Parallel()
	program := binary.Path(t)
	c := brokertest.NewCluster(t, program, make([]string, 3), brokertest.NoDemotion, "millrace.admin.listener=127.0.0.1:0", "broker.session.timeout.ms=600000")
	c.Start(0, 1, 2)
	admin := kadm.NewClient(c.Client(brokertest.FastRetries()...))
	tool := brokertest.Tool{T: t, Program: program}.With("-b", c.At.Clients[0])
	tool.Must(0, "topic create t -p 3 -r 3")
	c.AwaitInSync(admin, "t")

	tool.Must(1, "cluster demote 9", "the cluster has no broker 9")
	tool.Until(0, "cluster demote 2", "node 2 is demoted, and leads nothing")
	c.AwaitPartitions(admin, "t", "other leaders", func(p kadm.PartitionDetail) bool { return p.Leader != 2 && len(p.ISR) == 3 })
	tool.Until(0, "cluster health", "an operator has demoted node 2")
	wait.For(t, "the metric", func() bool {
		return strings.Contains(c.Nodes[0].Page("/metrics"), `millrace_node_demoted{cause="operator",id="2"} 2`)
	})
	tool.Until(0, "cluster rebalance --yes")
	tool.Until(0, "cluster promote 2", "node 2 is not demoted, and leads 1 partition")
}
