package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

// combined is the server.properties of a combined node from Kafka's documentation, adapted for
// several nodes on one machine.
const combined = `process.roles=broker,controller
node.id=%d
controller.quorum.bootstrap.servers=%s
listeners=PLAINTEXT://%[3]s,CONTROLLER://%[4]s
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://%[3]s,CONTROLLER://%[4]s
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=%[5]s
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=3
share.coordinator.state.topic.replication.factor=3
share.coordinator.state.topic.min.isr=2
transaction.state.log.replication.factor=3
transaction.state.log.min.isr=2
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
`

// Three processes with Kafka's own configuration files form a cluster. One of them is killed and
// its disk is erased while a producer runs. It may not vote under its old identity, and prints the
// necessary steps. It is removed, restarted and added again. Then it forms the majority with one of
// the others, and no acknowledged record is lost.
func TestAWipedVoterIsReplaced(t *testing.T) {
	t.Parallel()
	c := prepareThree(t)
	for i := range c.Nodes {
		c.dirs[i] = filepath.Join(t.TempDir(), "kraft-combined-logs")
		text := fmt.Sprintf(combined, i+1, strings.Join(c.At.Controllers, ","), c.At.Clients[i], c.At.Controllers[i], c.dirs[i])
		file := testfile.Temp(t, "server.properties", text)
		c.Nodes[i] = newBroker(t, "--config", file, "-o", "millrace.admin.listener=off")
	}
	c.Start(0, 1, 2)
	client := c.Client()
	admin := kadm.NewClient(client)
	two := "2"
	createTopic(t, admin, 3, 3, map[string]*string{"min.insync.replicas": &two}, "orders")
	s := newStream(t, c.Seeds(), "orders", 3, effort.Pick(100, 500))
	flowing := func() {
		now := time.Now()
		for p := range int32(3) {
			s.since(p, now)
		}
	}
	c.AwaitInSync(admin, "orders")
	flowing()

	c.Nodes[2].Kill()
	if err := os.RemoveAll(c.dirs[2]); err != nil {
		t.Fatal(err)
	}
	c.Nodes[2].Start()
	select {
	case <-c.Nodes[2].Exited:
	case <-time.After(wait.Limit):
		t.Fatal("a voter without its disk does not end")
	}
	said := regexp.MustCompile(`remove-controller --controller-id 3 --controller-directory-id ([\w-]{22})\)`).FindStringSubmatch(c.Nodes[2].Log())
	if said == nil {
		t.Fatalf("a voter without its disk does not say what to do:\n%s", c.Nodes[2].Log())
	}
	c.until(0, "1 broker fenced (3)", "3 partitions under-replicated (orders/0")
	directory := func(text string) wire.UUID {
		id, err := wire.ParseUUID(text)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	remove := kmsg.NewPtrRemoveRaftVoterRequest()
	remove.VoterID, remove.VoterDirectoryID = 3, directory(said[1])
	askController(t, "the removal of the voter", kerr.VoterNotFound, func() error {
		r, err := remove.RequestWith(bounded(t), client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(r.ErrorCode)
	})
	c.Start(2)
	properties := testfile.Read(t, c.dirs[2], "meta.properties")
	add := kmsg.NewPtrAddRaftVoterRequest()
	add.VoterID, add.TimeoutMillis = 3, 20_000
	add.VoterDirectoryID = directory(regexp.MustCompile(`directory\.id=(\S+)`).FindStringSubmatch(properties)[1])
	askController(t, "the addition of the voter", kerr.DuplicateVoter, func() error {
		r, err := add.RequestWith(bounded(t), client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(r.ErrorCode)
	})

	c.until(0, "healthy")
	c.Nodes[0].Kill()
	flowing()
	createTopic(t, admin, 1, 2, nil, "later")
	c.Start(0)
	c.AwaitInSync(admin, "orders")
	s.end()
	verify(t, c.Nodes[2], "orders", s.sent, true)
	brokertest.StopAll(c.Nodes...)
}
