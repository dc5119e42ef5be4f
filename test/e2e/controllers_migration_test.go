package e2e

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// orders is a stream to three partitions with three replicas, and a member of a group that reads it.
type orders struct {
	*stream
	c     *three
	admin *kadm.Client

	readMu sync.Mutex
	next   [3]uint64 // number of the first record that the group has not read, by partition
	wrong  error
}

func newOrders(c *three) *orders {
	t, o := c.T, &orders{c: c, admin: kadm.NewClient(c.Client())}
	createTopic(t, o.admin, 3, 3, map[string]*string{"min.insync.replicas": new("2")}, "orders")
	c.AwaitInSync(o.admin, "orders")
	o.stream = newStream(t, c.Seeds(), "orders", 3, streamRate)
	consumer := c.Client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.AutoCommitInterval(100*time.Millisecond))
	var reading sync.WaitGroup
	reading.Go(func() {
		for t.Context().Err() == nil {
			consumer.PollFetches(t.Context()).EachRecord(o.noteRead)
		}
	})
	t.Cleanup(reading.Wait)
	o.awaitFlow()
	return o
}

// noteRead allows a repetition, because a group reads a record at least once.
func (o *orders) noteRead(r *kgo.Record) {
	o.readMu.Lock()
	defer o.readMu.Unlock()
	if number, ok := open(r.Value); !ok || number > o.next[r.Partition] {
		o.wrong = fmt.Errorf("partition %d has record %d where %d was due", r.Partition, number, o.next[r.Partition])
	} else {
		o.next[r.Partition] = max(o.next[r.Partition], number+1)
	}
}

// awaitFlow waits until all replicas are in sync, and each partition has acknowledged a new record.
func (o *orders) awaitFlow() {
	o.t.Helper()
	o.c.AwaitInSync(o.admin, "orders")
	now := time.Now()
	for p := range int32(3) {
		o.since(p, now)
	}
}

// finish ends the stream, and checks that the topic and the group have each record.
func (o *orders) finish() {
	o.t.Helper()
	o.end()
	wait.ForNoError(o.t, "the group to read all records", func() error {
		o.readMu.Lock()
		defer o.readMu.Unlock()
		if o.wrong != nil {
			o.t.Fatal(o.wrong)
		}
		return errorUnless(o.next == [3]uint64(o.sent), "it has read %v of %v", o.next, o.sent)
	})
	verify(o.t, o.c.Nodes[0], "orders", o.sent, true)
	o.t.Logf("%d records", o.count.Load())
}

// The steps are those of docs/cluster.md.
func TestARunningClusterGetsSeparateControllers(t *testing.T) {
	t.Parallel()
	t.Run("voters", func(t *testing.T) {
		t.Parallel()
		separateControllers(t, false, func(first int, at []string) string {
			return fmt.Sprintf("controller.quorum.voters=%d@%s,%d@%s,%d@%s", first, at[0], first+1, at[1], first+2, at[2])
		})
	})
	t.Run("bootstrap servers", func(t *testing.T) {
		t.Parallel()
		effort.OnlyFull(t, "repeats the steps with another setting")
		separateControllers(t, true, func(_ int, at []string) string { return bootstrapServers(at...) })
	})
}

// separateControllers moves the votes of three combined nodes to three new controllers. quorum returns the
// setting that names three nodes from an id on. With missed, one broker is down while the votes move.
func separateControllers(t *testing.T, missed bool, quorum func(first int, at []string) string) {
	c, at := prepareThree(t), brokertest.Addresses(t, 3).Controllers
	before, after := quorum(1, c.At.Controllers), quorum(4, at)
	for i := range c.Nodes {
		c.Nodes[i] = roleNode(t, i+1, c.dirs[i], "broker,controller", "PLAINTEXT://"+c.At.Clients[i]+",CONTROLLER://"+c.At.Controllers[i], before)
		c.Nodes[i].Set("group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3", "num.partitions=2")
		c.Nodes[i].Set("replica.lag.time.max.ms=600000") // a follower that cannot reach its leader stops the producer
	}
	c.Start(0, 1, 2)
	o, tool := newOrders(c), commands(t, "-b", c.At.Clients[1])

	var controllers []*broker
	for i, address := range at {
		controllers = append(controllers, roleNode(t, 4+i, t.TempDir(), "controller", "CONTROLLER://"+address, before))
	}
	brokertest.StartAll(controllers...)
	if missed {
		c.Nodes[0].Kill()
	}
	for i := range 3 {
		tool.Until(0, fmt.Sprint("cluster voter add ", 4+i), "votes")
		tool.Until(0, fmt.Sprint("cluster voter remove ", 1+i), "has no vote")
	}
	for i, b := range c.Nodes { // the settings of the others still name the port that a broker gives up
		b.Stop()
		b.Set("process.roles=broker", "listeners=PLAINTEXT://"+c.At.Clients[i], after).StartAndAwait()
		o.awaitFlow()
		tool.Until(0, "cluster health")
	}
	for _, controller := range controllers {
		controller.Set(after).Restart()
	}
	tool.Until(0, "cluster health")

	leader, _ := c.Controller(c.Client())
	controllers[leader-3].Kill()
	c.Nodes[2].KillAndRestart()
	o.awaitFlow()
	// The controllers have the defaults of the brokers and of the cluster.
	createTopic(t, o.admin, -1, -1, nil, "later")
	if all := c.AwaitInSync(o.admin, "later"); len(all) != 2 {
		t.Errorf("a new topic has %d partitions, want 2", len(all))
	}
	o.finish()
}

func TestARunningClusterSwitchesItsReplicationToTLS(t *testing.T) {
	t.Parallel()
	effort.OnlyFull(t, "restarts each node twice")
	c := newThree(t)
	a := certtest.NewAuthority(t)
	inner := brokertest.Addresses(t, 3).Clients
	o := newOrders(c)
	for i, b := range c.Nodes {
		host, _, _ := net.SplitHostPort(inner[i]) // the address has a port
		b.Set(fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s,SSL://%s", c.At.Clients[i], c.At.Controllers[i], inner[i]), "ssl.client.auth=required",
			"ssl.keystore.location="+a.Keystore(fmt.Sprint(i, ".pem"), "node", host), "ssl.truststore.location="+a.File,
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL")
		if i == 0 { // both changes at once would cut this node off
			b.Stop()
			refused(b.Set("inter.broker.listener.name=SSL"), "First add a new listener to all brokers")
			b.Set("inter.broker.listener.name=PLAINTEXT").StartAndAwait()
		} else {
			b.Restart()
		}
		o.awaitFlow()
	}
	for _, b := range c.Nodes {
		b.Set("inter.broker.listener.name=SSL").Restart()
		o.awaitFlow()
	}
	c.Nodes[0].KillAndRestart()
	o.awaitFlow()
	o.finish()
	brokertest.StopAll(c.Nodes...)
	if log := metadataLog(t, c.dirs[0]); strings.Count(log, "interBroker=SSL") < 3 {
		t.Errorf("not all brokers have registered the listener:\n%s", log)
	}
}
