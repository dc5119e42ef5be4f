package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// portFilter is a proxy in front of a controller listener, which can stop the packets to that port.
type portFilter struct {
	t               *testing.T
	address, target string
	drops           atomic.Bool

	mu       sync.Mutex
	listener net.Listener
	open     []net.Conn
}

func newPortFilter(t *testing.T, address, target string) *portFilter {
	f := &portFilter{t: t, address: address, target: target}
	f.accept()
	t.Cleanup(f.reject)
	return f
}

// accept passes new connections on.
func (f *portFilter) accept() {
	l, err := net.Listen("tcp", f.address)
	if err != nil {
		f.t.Fatal(err)
	}
	f.drops.Store(false)
	f.mu.Lock()
	f.listener = l
	f.mu.Unlock()
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", f.target)
			if err != nil {
				_ = near.Close()
				continue
			}
			f.mu.Lock()
			f.open = append(f.open, near, far)
			if f.listener != l {
				_ = near.Close()
			}
			f.mu.Unlock()
			go f.pass(near, far)
			go f.pass(far, near)
		}
	}()
}

func (f *portFilter) pass(from, to net.Conn) {
	defer to.Close()
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if f.drops.Load() {
			_, _ = io.Copy(io.Discard, from)
			return
		}
		if _, failed := to.Write(buffer[:n]); err != nil || failed != nil {
			return
		}
	}
}

// drop keeps the connections open, and discards their bytes.
func (f *portFilter) drop() { f.drops.Store(true) }

// reject closes all connections, and refuses new ones.
func (f *portFilter) reject() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.listener != nil {
		_ = f.listener.Close()
	}
	for _, c := range f.open {
		_ = c.Close()
	}
	f.listener, f.open = nil, nil
}

// filteredCluster has a controller with id 3, and two brokers that replicate over their controller
// listeners. The other nodes reach that of broker 1 through the filter.
func filteredCluster(t *testing.T, brokers, controller string, settings ...string) (*brokertest.Cluster, *portFilter) {
	c := &brokertest.Cluster{T: t, At: brokertest.Addresses(t, 3).Separate(1)}
	host, _, _ := net.SplitHostPort(c.At.Controllers[0])
	var address string
	for address == "" || address == c.At.Clients[0] || address == c.At.Controllers[0] {
		address = brokertest.FreeAddresses(t, host)[0]
	}
	for i, program := range []string{brokers, brokers, controller} {
		own := slices.DeleteFunc(c.At.Settings(i), func(s string) bool { return strings.HasPrefix(s, "inter.broker.") })
		n := brokertest.NewNode(t, program).Set(own...).Set(settings...)
		// A busy machine must not fence a broker.
		c.Nodes = append(c.Nodes, n.Set("log.dirs="+t.TempDir(), "millrace.admin.listener=off", "broker.session.timeout.ms=9000"))
	}
	c.Nodes[0].Set("advertised.listeners=PLAINTEXT://" + c.At.Clients[0] + ",CONTROLLER://" + address)
	return c, newPortFilter(t, address, c.At.Controllers[0])
}

// replicatesBothWays creates a topic with a leader on each of two brokers, and commits a transaction that
// needs both replicas of both partitions.
func replicatesBothWays(t *testing.T, seeds kgo.Opt, topic string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	client := brokertest.Connect(t, append(brokertest.FastRetries(), seeds, kgo.TransactionalID(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 2, 2, map[string]*string{"min.insync.replicas": new("2")}, topic); err != nil {
		t.Fatal(err)
	}
	defer context.AfterFunc(ctx, client.Close)() // A transactional producer waits for its records without a limit.
	if err := client.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic}, &kgo.Record{Topic: topic, Partition: 1}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	reader := brokertest.Connect(t, seeds, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for n := 0; n < 2; n += reader.PollFetches(ctx).NumRecords() {
		if ctx.Err() != nil {
			t.Fatalf("%d of 2 committed records were read", n)
		}
	}
}

// awaitLogLine waits for a line of the log that has all the texts.
func awaitLogLine(t *testing.T, n *brokertest.Node, texts ...string) {
	t.Helper()
	wait.For(t, fmt.Sprintf("a line of the log with %q", texts), func() bool {
		for line := range strings.Lines(n.Log()) {
			if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
				return true
			}
		}
		return false
	})
}

// protectedNodes returns settings with which the nodes use TLS and log in.
func protectedNodes(t *testing.T, addresses ...string) []string {
	var hosts []string
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address)
		hosts = append(hosts, host)
	}
	ca := certtest.NewAuthority(t)
	return []string{
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL", "ssl.keystore.type=PEM", "ssl.truststore.type=PEM",
		"ssl.keystore.location=" + ca.Keystore(filepath.Base(t.Name())+".pem", "node", hosts...), "ssl.truststore.location=" + ca.File,
		"sasl.mechanism.controller.protocol=PLAIN", "listener.name.controller.sasl.enabled.mechanisms=PLAIN",
		`listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required ` +
			`username="node" password="secret" user_node="secret";`,
	}
}

func TestABrokerJoinsThroughAFirewallMadeForKafka(t *testing.T) {
	t.Parallel()
	c, filter := filteredCluster(t, binary.Path(t), binary.Path(t))
	c.Set(protectedNodes(t, c.At.Controllers...)...)
	filter.reject()
	brokertest.StartAll(c.Nodes...)
	replicatesBothWays(t, c.Seeds(), "first")
	awaitLogLine(t, c.Nodes[0], "another node cannot connect", filter.address)
	awaitLogLine(t, c.Nodes[2], "cannot connect to another", filter.address)
	c.Nodes[0].KillAndRestart()
	replicatesBothWays(t, c.Seeds(), "second")
}

func TestNodesWorkWhenAControllerPortIsBlocked(t *testing.T) {
	t.Parallel()
	for name, block := range map[string]func(*portFilter){"drop": (*portFilter).drop, "reject": (*portFilter).reject} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The broker lacks metadata for a second. If it were demoted for that, it would send the client away.
			c, filter := filteredCluster(t, binary.Path(t), binary.Path(t), brokertest.NoDemotion)
			brokertest.StartAll(c.Nodes...)
			replicatesBothWays(t, c.Seeds(), "before")
			block(filter)
			replicatesBothWays(t, c.Seeds(), "after")
			awaitLogLine(t, c.Nodes[0], "another node cannot connect", filter.address)
			awaitLogLine(t, c.Nodes[2], "cannot connect to another", filter.address)
			if n := strings.Count(c.Nodes[2].Log(), "a broker is fenced"); n > 0 {
				t.Errorf("a broker was fenced %d times", n)
			}
		})
	}
}

// Release 0.4.0 neither makes nor takes offers.
func TestABrokerWithoutMetadataIsFencedOnce(t *testing.T) {
	effort.OnlyFull(t, "it waits for time limits of the nodes")
	t.Parallel()
	now, old := binary.Path(t), releaseBinary(t, "0.4.0")
	for _, test := range []struct {
		name, brokers, controller string
		block                     func(*portFilter)
	}{
		{"old broker drop", old, now, (*portFilter).drop},
		{"old broker reject", old, now, (*portFilter).reject},
		{"old controller drop", now, old, (*portFilter).drop},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c, filter := filteredCluster(t, test.brokers, test.controller)
			brokertest.StartAll(c.Nodes...)
			replicatesBothWays(t, c.Seeds(), "before")
			test.block(filter)
			other := c.Nodes[1].Client()
			if _, err := kadm.NewClient(other).CreateTopic(t.Context(), 1, 1, nil, "unseen"); err != nil {
				t.Fatal(err)
			}
			if test.controller == now {
				awaitLogLine(t, c.Nodes[2], "applies no metadata", filter.address)
			} else {
				awaitLogLine(t, c.Nodes[0], "gets no metadata", filter.address)
				if err := c.Nodes[0].Client().Ping(t.Context()); err == nil {
					t.Error("the broker with old metadata serves a client")
				}
			}
			onlySecond := func(p kadm.PartitionDetail) bool { return p.Leader == 2 && len(p.ISR) == 1 }
			c.AwaitPartitions(kadm.NewClient(other), "before", "only broker 2", onlySecond)
			filter.reject()
			filter.accept()
			c.AwaitInSync(kadm.NewClient(other), "before")
			wait.ForNoError(t, "the broker to serve again", func() error { return c.Nodes[0].Client().Ping(t.Context()) })
			if n := strings.Count(c.Nodes[2].Log(), "a broker is fenced"); n > 1 && test.controller == now {
				t.Errorf("the broker was fenced %d times", n)
			}
		})
	}
}

func TestBothLogsNameAnUnreachableListenerBetweenBrokers(t *testing.T) {
	effort.OnlyFull(t, "it waits for time limits of the nodes")
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, binary.Path(t), 2, 1)
	host, _, _ := net.SplitHostPort(c.At.Clients[0])
	closed := brokertest.FreeAddresses(t, host)[0]
	c.Nodes[0].Set("advertised.listeners=PLAINTEXT://" + closed)
	brokertest.StartAll(c.Nodes...)
	awaitLogLine(t, c.Nodes[1], "cannot connect to another", closed)
	awaitLogLine(t, c.Nodes[0], "another node cannot connect", closed)
}

func singleVoter(t *testing.T, clients, controller string, settings ...string) *brokertest.Node {
	return brokertest.NewNode(t, binary.Path(t)).Set("log.dirs="+t.TempDir(), "millrace.admin.listener=off", "controller.quorum.voters=1@"+controller,
		"listeners=PLAINTEXT://"+clients+",CONTROLLER://"+controller).Set(settings...)
}

func TestABrokerJoinsASingleVoter(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"plain", "protected"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			at := brokertest.Addresses(t, 2)
			var settings []string
			if name == "protected" {
				settings = protectedNodes(t, at.Controllers...)
			}
			first := singleVoter(t, at.Clients[0], at.Controllers[0], settings...).StartAndAwait()
			admin := kadm.NewClient(first.Client(brokertest.FastRetries()...))
			if _, err := admin.CreateTopic(t.Context(), 1, 1, nil, "old"); err != nil {
				t.Fatal(err)
			}
			brokertest.Produce(t, first.Client(), &kgo.Record{Topic: "old"})
			second := singleVoter(t, at.Clients[1], at.Controllers[0], settings...).Set("node.id=2", "process.roles=broker", "listeners=PLAINTEXT://"+at.Clients[1])
			second.StartAndAwait()
			first.AwaitReady()
			replicatesBothWays(t, kgo.SeedBrokers(at.Clients...), "new")
			first.KillAndRestart()
			wait.ForNoError(t, "the old record", func() error {
				ends, err := admin.ListEndOffsets(t.Context(), "old")
				if end, _ := ends.Lookup("old", 0); err != nil || end.Offset != 1 {
					return fmt.Errorf("the end is %+v: %v", end, err)
				}
				return nil
			})
		})
	}
}

func TestARestoredSingleVoterLeadsBeforeItsBrokerStarts(t *testing.T) {
	t.Parallel()
	at := brokertest.Addresses(t, 2)
	saved, restored := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "data")
	first := singleVoter(t, at.Clients[0], at.Controllers[0]).StartAndAwait()
	second := singleVoter(t, at.Clients[1], at.Controllers[0], "node.id=2", "process.roles=broker", "listeners=PLAINTEXT://"+at.Clients[1]).StartAndAwait()
	tool, brokers := commands(t), " -b "+at.Clients[0]
	tool.Until(0, "cluster health"+brokers, "2 brokers")
	tool.Must(0, "topic create orders -p 2 -r 2"+brokers)
	tool.Must(0, "backup "+saved+brokers)
	second.Kill()
	first.Kill()
	tool.Must(0, "restore "+saved+" --node 1 --data-dir "+restored)
	first.Set("log.dirs=" + restored).StartAndAwait()
	tool.Until(0, "cluster partitions"+brokers, "under-replicated")
}

func TestANodeOfAnotherClusterLeavesASingleVoterAlone(t *testing.T) {
	t.Parallel()
	at := brokertest.Addresses(t, 2)
	other := singleVoter(t, at.Clients[1], at.Controllers[1], "node.id=2", "controller.quorum.voters=2@"+at.Controllers[1]).StartAndAwait()
	other.Stop()
	first := singleVoter(t, at.Clients[0], at.Controllers[0]).StartAndAwait()
	other.Set("controller.quorum.voters=1@" + at.Controllers[0]).Start()
	awaitLogLine(t, other, "belongs to another cluster", at.Controllers[0])
	first.Stop()
	if strings.Contains(first.Log(), "wants to join") {
		t.Error("a node that cannot join has made the voter start again")
	}
}

func TestASingleVoterServesWhileItCannotMarkItsDirectory(t *testing.T) {
	t.Parallel()
	at, dir := brokertest.Addresses(t, 2), t.TempDir()
	first := singleVoter(t, at.Clients[0], at.Controllers[0], "log.dirs="+dir).StartAndAwait()
	mark := filepath.Join(dir, "millrace-grown")
	if err := os.Symlink(filepath.Join(dir, "missing", "file"), mark); err != nil {
		t.Fatal(err)
	}
	second := singleVoter(t, at.Clients[1], at.Controllers[0], "node.id=2", "process.roles=broker", "listeners=PLAINTEXT://"+at.Clients[1])
	second.Start()
	awaitLogLine(t, first, "another node cannot join", mark)
	brokertest.Produce(t, first.Client(kgo.AllowAutoTopicCreation()), &kgo.Record{Topic: "meanwhile"})
	if err := os.Remove(mark); err != nil {
		t.Fatal(err)
	}
	second.AwaitReady()
}

func TestANodeJoinsASecureSingleVoterWithAToken(t *testing.T) {
	t.Parallel()
	at := brokertest.Addresses(t, 2)
	node := func(i int, flags ...string) *brokertest.Node {
		return newBroker(t, flags...).Set(fmt.Sprintf("node.id=%d", i+1), "controller.quorum.voters=1@"+at.Controllers[0], "millrace.admin.listener=off",
			"listeners=SASL_SSL://"+at.Clients[i]+",CONTROLLER://"+at.Controllers[i])
	}
	dir := filepath.Join(t.TempDir(), "data")
	node(0, "--secure", "--data-dir", dir).StartAndAwait()
	var token string
	wait.ForNoError(t, "a token", func() error {
		text, said, code := commands(t).Run("", "cluster", "join-token", "--data-dir", dir, "-o", "token")
		token = strings.TrimSpace(text)
		return errorUnless(code == 0 && said == "", "exit code %d, %s", code, said)
	})
	node(1, "--join", token, "--data-dir", filepath.Join(t.TempDir(), "data")).StartAndAwait()
}

func TestASingleVoterStartsWithoutItsControllerListener(t *testing.T) {
	t.Parallel()
	at := brokertest.Addresses(t, 2)
	taken, err := net.Listen("tcp", at.Controllers[0])
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for i, test := range []struct {
		settings []string
		reason   string
	}{
		{nil, "address already in use"},
		{[]string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"}, "less protection"},
	} {
		n := singleVoter(t, at.Clients[i], at.Controllers[i], test.settings...).StartAndAwait()
		awaitLogLine(t, n, "stays closed", test.reason)
		n.Stop()
	}
}

func TestOnlyANodeWithItsLoginMakesASingleVoterGrow(t *testing.T) {
	t.Parallel()
	at := brokertest.Addresses(t, 2)
	settings := protectedNodes(t, at.Controllers...)
	first := singleVoter(t, at.Clients[0], at.Controllers[0], settings...).StartAndAwait()
	second := singleVoter(t, at.Clients[1], at.Controllers[0], settings...).Set("node.id=2", "process.roles=broker", "listeners=PLAINTEXT://"+at.Clients[1])
	second.Set(strings.ReplaceAll(settings[len(settings)-1], "secret", "another")).Start()
	awaitLogLine(t, second, "the connection to another node has failed", "login at")
	first.Stop()
	if strings.Contains(first.Log(), "wants to join") {
		t.Error("a node with a wrong password has made the voter start again")
	}
}
