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
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/effort"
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
	c := &three{t: t, at: freeCluster(t)}
	for i := range c.nodes {
		c.dirs[i] = filepath.Join(t.TempDir(), "kraft-combined-logs")
		text := fmt.Sprintf(combined, i+1, strings.Join(c.at.Controllers, ","), c.at.Clients[i], c.at.Controllers[i], c.dirs[i])
		file := filepath.Join(t.TempDir(), "server.properties")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c.nodes[i] = newBroker(t, "--config", file, "-o", "millrace.admin.listener=off")
	}
	c.start(0, 1, 2)
	client, err := kgo.NewClient(append(quick(), c.seeds())...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	two := "2"
	createTopic(t, admin, 3, 3, map[string]*string{"min.insync.replicas": &two}, "orders")
	s := newStream(t, c.seeds(), "orders", 3, effort.Pick(100, 500))
	flowing := func() {
		now := time.Now()
		for p := range int32(3) {
			s.since(p, now)
		}
	}
	c.ready(admin, "orders")
	flowing()

	c.nodes[2].Kill()
	if err := os.RemoveAll(c.dirs[2]); err != nil {
		t.Fatal(err)
	}
	c.nodes[2].launch()
	select {
	case <-c.nodes[2].Exited:
	case <-time.After(wait.Limit):
		t.Fatal("a voter without its disk does not end")
	}
	said := regexp.MustCompile(`remove-controller --controller-id 3 --controller-directory-id ([\w-]{22})\)`).FindStringSubmatch(c.nodes[2].Log())
	if said == nil {
		t.Fatalf("a voter without its disk does not say what to do:\n%s", c.nodes[2].Log())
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
	c.start(2)
	properties, err := os.ReadFile(filepath.Join(c.dirs[2], "meta.properties"))
	if err != nil {
		t.Fatal(err)
	}
	add := kmsg.NewPtrAddRaftVoterRequest()
	add.VoterID, add.TimeoutMillis = 3, 20_000
	add.VoterDirectoryID = directory(regexp.MustCompile(`directory\.id=(\S+)`).FindStringSubmatch(string(properties))[1])
	askController(t, "the addition of the voter", kerr.DuplicateVoter, func() error {
		r, err := add.RequestWith(bounded(t), client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(r.ErrorCode)
	})

	c.until(0, "healthy")
	c.nodes[0].Kill()
	flowing()
	createTopic(t, admin, 1, 2, nil, "later")
	c.start(0)
	c.ready(admin, "orders")
	s.end()
	verify(t, c.nodes[2], "orders", s.sent, true)
	for _, b := range c.nodes {
		b.stop()
	}
}
