package e2e

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// linesWith returns the lines that have all the texts.
func linesWith(output string, texts ...string) (lines []string) {
	for line := range strings.Lines(output) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			lines = append(lines, line)
		}
	}
	return lines
}

// eventWatch finds events in the logs of some nodes, and in the output of cluster events.
type eventWatch struct {
	t     *testing.T
	nodes []*broker
	tool  brokertest.Tool
}

func (w eventWatch) logs() (all string) {
	for _, n := range w.nodes {
		all += n.Log()
	}
	return all
}

// expect waits for an event that has all the texts in one line.
func (w eventWatch) expect(kind string, texts ...string) {
	w.t.Helper()
	wait.ForNoError(w.t, "the event in a log", func() error {
		all := strings.Join(linesWith(w.logs(), "level=INFO", "event="+kind+" "), "")
		return errorUnless(linesWith(all, texts...) != nil, "no %s with %q in:\n%s", kind, texts, all)
	})
	wait.ForNoError(w.t, "the event in the list", func() error {
		out, said, _ := w.tool.Run("", "cluster", "events", "--kind", kind)
		return errorUnless(linesWith(out, texts...) != nil, "no %s with %q in:\n%s%s", kind, texts, out, said)
	})
}

func watchSingleNode(t *testing.T, settings ...string) (*broker, eventWatch) {
	b := start(t, t.TempDir(), 0, append(settings, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1")...)
	return b, eventWatch{t, []*broker{b}, commands(t, "-b", b.Kafka)}
}

// crashable returns an option for a client, and a func that cuts it off without a goodbye.
func crashable() (option kgo.Opt, crash func()) {
	var mu sync.Mutex
	var conns []net.Conn
	crashed := false
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		mu.Lock()
		defer mu.Unlock()
		if crashed {
			return nil, net.ErrClosed
		}
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			conns = append(conns, conn)
		}
		return conn, err
	}
	return kgo.Dialer(dial), func() {
		mu.Lock()
		defer mu.Unlock()
		crashed = true
		for _, conn := range conns {
			_ = conn.Close()
		}
	}
}

func TestEventsOfClassicGroups(t *testing.T) {
	t.Parallel()
	b, w := watchSingleNode(t, "group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000")
	w.tool.Must(0, "topic create orders refunds -p 2")
	member := func(group, id string, options ...kgo.Opt) *kgo.Client {
		return b.Client(append([]kgo.Opt{kgo.ClientID(id), kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.Balancers(kgo.RangeBalancer()),
			kgo.HeartbeatInterval(100 * time.Millisecond)}, options...)...)
	}
	steady := member("billing", "steady-1")
	w.expect("joined", "billing", "steady-1", "127.0.0.1")
	w.expect("rebalanced", "billing", "1 member", "steady-1")
	w.tool.Must(0, "cluster events --kind rebalanced --client steady-1", "group billing: 1 member rebalanced")
	steady.ForceRebalance()
	w.expect("rejoined", "billing", "steady-1", "ForceRebalance")
	steady.AddConsumeTopics("refunds")
	w.expect("subscription-changed", "billing", "steady-1", "added refunds")
	member("billing", "misfit", kgo.Balancers(kgo.RoundRobinBalancer())).PollFetches(bounded(t))
	w.expect("member-refused", "billing", "misfit", "[roundrobin]", "[range]")

	dialer, crash := crashable()
	member("billing", "crasher", dialer, kgo.SessionTimeout(2*time.Second), kgo.RetryTimeout(time.Second))
	w.expect("joined", "billing", "crasher")
	crash()
	w.expect("session-expired", "billing", "crasher", "2 s")
	steady.LeaveGroup()
	w.expect("left", "billing", "steady-1", "leaving group")
	w.tool.Until(0, "group describe billing", "LAST EVENTS", "steady-1 on 127.0.0.1: left")

	member("static", "twin-a", kgo.InstanceID("pod-0"))
	w.expect("rebalanced", "static", "twin-a")
	member("static", "twin-b", kgo.InstanceID("pod-0"))
	w.expect("replaced", "static", "twin-b", "from twin-a", "pod-0")

	// This member keeps its session, but does not rejoin while it processes records.
	brokertest.Produce(t, b.Client(), &kgo.Record{Topic: "orders"})
	stuck := member("slow", "slowpoke", kgo.BlockRebalanceOnPoll(), kgo.RebalanceTimeout(time.Second))
	defer stuck.AllowRebalance()
	stuck.PollFetches(bounded(t))
	member("slow", "newcomer", kgo.RebalanceTimeout(time.Second))
	w.expect("rebalance-timed-out", "slow", "slowpoke", "1 s")
}

func TestEventsOfGroupsWithEpochsAndOfOffsets(t *testing.T) {
	t.Parallel()
	b, w := watchSingleNode(t)
	w.tool.Must(0, "topic create orders")
	w.tool.Succeed("a\nb\nc\n", "produce", "orders")
	for _, protocol := range []string{"consumer", "share"} {
		group := protocol + "-group"
		w.tool.Must(0, "consume orders -n 3 -o start -g "+group+" --protocol "+protocol)
		w.expect("joined", group, "millrace-cli")
		w.expect("rebalanced", group, "millrace-cli")
		w.expect("left", group, "millrace-cli")
		w.tool.Until(0, "group seek "+group+" --to earliest --yes")
		w.expect("offsets-moved", group, "orders", "millrace-cli")
		w.tool.Must(0, "group delete "+group+" --topic orders --yes")
		w.expect("offsets-deleted", group, "orders", "millrace-cli")
		w.tool.Must(0, "group delete "+group+" --yes")
		w.expect("group-deleted", group, "millrace-cli")
	}

	client := b.Client(kgo.ClientID("picky"))
	beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	beat.Group, beat.MemberID = "odd", "m"
	beat.RebalanceTimeoutMillis, beat.ServerAssignor = 1000, new("magic")
	beat.SubscribedTopicNames, beat.Topics = []string{"orders"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if _, err := beat.RequestWith(bounded(t), client); err != nil {
		t.Fatal(err)
	}
	w.expect("member-refused", "odd", "picky", "magic")
}

func TestEventsOfRecordsAndProducers(t *testing.T) {
	t.Parallel()
	b, w := watchSingleNode(t, "log.retention.check.interval.ms=100", "log.initial.task.delay.ms=0",
		"transaction.abort.timed.out.transaction.cleanup.interval.ms=100", "offsets.retention.check.interval.ms=100")
	w.tool.Must(0, "topic create aged trimmed -p 2")
	w.tool.Must(0, "topic create sized -c segment.bytes=1048576 -c retention.bytes=1")
	w.tool.Must(0, "topic create small -c max.message.bytes=100")
	client := b.Client(kgo.ClientID("writer"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AllowAutoTopicCreation(),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	for p := range int32(2) {
		brokertest.Produce(t, client, &kgo.Record{Topic: "aged", Partition: p}, &kgo.Record{Topic: "trimmed", Partition: p},
			&kgo.Record{Topic: "sized", Value: make([]byte, 600_000)}, &kgo.Record{Topic: "typo"})
	}
	w.expect("topic-created", "typo", "on first use", "writer")
	w.expect("retention", "sized", "by size", "1 record in 1 partition")
	w.tool.Must(0, "topic alter aged -c retention.ms=1")
	w.expect("setting-changed", "aged", "retention.ms 604800000 -> 1 ", "millrace-cli")
	w.expect("retention", "aged", "by age")
	var ends kadm.Offsets
	ends.AddOffset("trimmed", 0, 1, -1)
	ends.AddOffset("trimmed", 1, -1, -1)
	if _, err := kadm.NewClient(client).DeleteRecords(bounded(t), ends); err != nil {
		t.Fatal(err)
	}
	w.expect("records-deleted", "trimmed", "writer", "2 records in 2 partitions")

	commit := kmsg.NewPtrOffsetCommitRequest() // only the versions 2 to 4 have a retention time
	commit.Group, commit.RetentionTimeMillis = "brief", 1
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "trimmed", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}}}
	if _, err := commit.RequestWith(bounded(t), b.Client(kgo.MaxVersions(kversion.V2_0_0()))); err != nil {
		t.Fatal(err)
	}
	w.expect("offsets-expired", "brief", "trimmed")

	hostile := b.Client(kgo.ClientID("evil\n\x1b[2J"), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.DisableIdempotentWrite())
	for range 100 {
		if hostile.ProduceSync(bounded(t), &kgo.Record{Topic: "small", Value: make([]byte, 200)}).FirstErr() == nil {
			t.Fatal("the large record was accepted")
		}
	}
	w.expect("batch-refused", "small", `evil\n\x1b[2J`, "MESSAGE_TOO_LARGE", "max.message.bytes=100")
	w.tool.Until(0, "cluster events --topic small --client evil", "; 100 times since")
	if lines := linesWith(b.Log(), "event=batch-refused"); len(lines) > 6 || strings.Contains(b.Log(), "\x1b") {
		t.Errorf("the refusals have these lines: %q", lines)
	}
	w.tool.Must(0, "topic create keyed -c cleanup.policy=compact -c message.timestamp.before.max.ms=3600000")
	for i := range int64(3) {
		for _, r := range []*kgo.Record{{Topic: "keyed"}, {Topic: "keyed", Key: []byte("k"), Timestamp: time.UnixMilli(1000 + i)}} {
			if hostile.ProduceSync(bounded(t), r).FirstErr() == nil {
				t.Fatal("the invalid record was accepted")
			}
		}
	}
	w.expect("batch-refused", "keyed", "INVALID_RECORD", "without key")
	w.tool.Until(0, "cluster events --topic keyed", "without key); 3 times since", "INVALID_TIMESTAMP", "1002")

	begin := func(id string, timeout time.Duration) {
		producer := b.Client(kgo.ClientID(id), kgo.TransactionalID("ledger"), kgo.TransactionTimeout(timeout))
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		brokertest.Produce(t, producer, &kgo.Record{Topic: "trimmed"})
	}
	begin("first", 10*time.Minute)
	begin("second", 2*time.Second)
	w.expect("producer-fenced", "ledger", "second", "previous producer first", "aborted")
	w.expect("transaction-timed-out", "ledger", "second", "2000 ms")

	w.tool.Must(0, "cluster events --watch --interval 100ms -n 3 --topic typo -o json", `"kind":"topic-created"`)
	w.tool.Must(2, "cluster events --kind deleted", "topic-deleted")
	w.tool.Must(0, "topic delete typo --yes")
	w.expect("topic-deleted", "typo", "millrace-cli")
}

func TestEventsKeepSecrets(t *testing.T) {
	t.Parallel()
	const module = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	const jaas, users = "listener.name.sasl_plaintext.plain.sasl.jaas.config", module + `user_admin="hunter1" user_alice="hunter2"`
	b := newBroker(t, "--data-dir", t.TempDir()).Set("millrace.admin.listener=off", "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN",
		jaas+"="+users+";", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin").StartAndAwait()
	as := func(user, password string) brokertest.Tool {
		return commands(t, "-b", b.Kafka, "--command-config", testfile.Temp(t, "client.properties", fmt.Sprintf(
			"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=%susername=%q password=%q;\n", module, user, password)))
	}
	w, alice := eventWatch{t, []*broker{b}, as("admin", "hunter1")}, as("alice", "hunter2")
	w.tool.Must(0, "topic create open hidden")
	w.tool.Must(0, "topic alter open -c retention.ms=777000")
	w.tool.Must(0, "acl add --allow alice --operation describe --topic open")
	w.expect("acl-changed", "open", "User:alice", "User:admin")
	w.tool.Must(0, "quota set --user alice producer_byte_rate=1024")
	w.expect("quota-changed", "alice", "producer_byte_rate none -> 1024", "User:admin")
	admin := kadm.NewClient(b.Client(kgo.ClientID("terraform"), kgo.SASL(plain.Auth{User: "admin", Pass: "hunter1"}.AsMechanism())))
	if _, err := admin.AlterUserSCRAMs(bounded(t), nil, []kadm.UpsertSCRAM{{User: "bob", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "hunter3"}}); err != nil {
		t.Fatal(err)
	}
	w.expect("user-changed", "bob", "terraform", "User:admin")
	secret := []kadm.AlterConfig{{Name: jaas, Value: new(users + ` user_carol="hunter4";`)}}
	if r, err := admin.AlterBrokerConfigs(bounded(t), secret, 1); err != nil || r[0].Err != nil {
		t.Fatal(r, err)
	}
	w.expect("setting-changed", "broker 1", jaas, "terraform")
	if all := w.tool.Must(0, "cluster events --user admin -o json", jaas) + b.Log(); strings.Contains(all, "hunter") {
		t.Errorf("a secret is shown: %q", linesWith(all, "hunter"))
	}

	seen := alice.Must(0, "cluster events --topic open -o json", "retention.ms") + alice.Must(6, "cluster events", "topic-created", "incomplete")
	for _, text := range []string{"hidden", "777000", "User:admin", "bob", "acl-changed"} {
		if strings.Contains(seen, text) {
			t.Errorf("alice sees %q:\n%s", text, seen)
		}
	}
	alice.Must(6, "cluster events --topic hidden", "no events")
}

// The controllers are separate, so each request is forwarded, and only they have its event.
func TestOffsetsOfADeletedTopicAreAnEvent(t *testing.T) {
	t.Parallel()
	_, w := watchSingleNode(t)
	w.tool.Must(0, "topic create orders")
	w.tool.Succeed("a\n", "produce", "orders")
	protocols := []string{"classic", "share"}
	for _, protocol := range protocols {
		w.tool.Must(0, "consume orders -n 1 -o start -g "+protocol+"-group --protocol "+protocol)
	}
	w.tool.Must(0, "topic delete orders --yes")
	for _, protocol := range protocols {
		w.expect("offsets-deleted", protocol+"-group", "orders", "deleted with their topic")
	}
}

func TestEventsOfLinks(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 1)
	commands(t, "-b", p.From()).Must(0, "topic create orders")
	w := eventWatch{t, p.Target.Nodes, p.Tool()}
	w.tool.Must(0, "link create old --from "+p.From())
	w.expect("link-changed", "link old", "created", "127.0.0.1")
	w.tool.Must(0, "link wait old")
	w.tool.Must(0, "link failover old --all --yes")
	w.expect("link-changed", "orders", "following -> failed-over", "127.0.0.1")
	w.tool.Must(0, "link delete old --yes")
	w.expect("link-changed", "link old", "deleted", "127.0.0.1")
}

func TestAdministrationIsLoggedAtAnyLevel(t *testing.T) {
	t.Parallel()
	b, w := watchSingleNode(t)
	w.tool.Must(0, "topic create first second third")
	w.tool.Must(0, "config set broker-logger/1 root=ERROR")
	w.tool.Must(0, "topic delete first --yes")
	w.expect("topic-deleted", "first", "millrace-cli")
	w.tool.Must(0, "config set broker-logger/1 events=WARN")
	w.tool.Must(0, "topic delete second --yes")
	w.tool.Must(0, "config set broker-logger/1 -d events")
	w.tool.Must(0, "topic delete third --yes")
	w.expect("topic-deleted", "third")
	if lines := linesWith(b.Log(), "event=topic-deleted", "second"); lines != nil {
		t.Errorf("the logger is off, but the log has %q", lines)
	}
}

func TestEventsOfACluster(t *testing.T) {
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, millrace, 3, 1, brokertest.NoDemotion)
	c.Start(0, 1, 2, 3)
	w := eventWatch{t, c.Controllers(), commands(t, "-b", c.At.Clients[0])}
	client := c.Client(kgo.ClientID("operator"))
	admin := kadm.NewClient(client)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "pay", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{3, 1}}}}}
	if _, err := create.RequestWith(bounded(t), client); err != nil {
		t.Fatal(err)
	}
	w.expect("topic-created", "pay", "operator", "1 partition of 2 replicas")
	reassignment := kadm.AlterPartitionAssignmentsReq{"pay": {0: {2, 3}}}
	if _, err := admin.AlterPartitionAssignments(bounded(t), reassignment); err != nil {
		t.Fatal(err)
	}
	w.expect("reassigned", "pay", "operator", "3,1 -> 2,3")
	w.expect("isr-changed", "pay", "broker 1 left the ISR, because it is no longer a replica")
	if _, err := admin.ElectLeaders(bounded(t), kadm.ElectPreferredReplica, kadm.TopicsSet{"pay": {0: {}}}); err != nil {
		t.Fatal(err)
	}
	w.expect("elected", "pay", "operator")
	w.expect("leader-changed", "pay", "returned to the preferred replica")

	watch, endWatch := w.tool.Begin("cluster events --watch --interval 100ms --topic pay")
	c.Nodes[1].Kill()
	w.expect("node-fenced", "broker 2", "because")
	w.expect("leader-changed", "pay", "away from broker 2, which is fenced")
	w.tool.Must(1, "cluster events", "node 2 is down", "topic-created")
	c.Start(1)
	w.tool.Until(0, "cluster events --kind node-back --since 1h", "broker 2", "complete since")
	w.tool.Must(0, "cluster demote 3")
	w.expect("node-demoted", "broker 3", "operator")
	if _, err := admin.CreatePartitions(bounded(t), 1, "pay"); err != nil {
		t.Fatal(err)
	}
	w.expect("partitions-added", "pay", "operator")
	_ = watch.Signal(syscall.SIGINT)
	if out, _, _ := endWatch(); len(linesWith(out, "topic-created")) != 1 || len(linesWith(w.logs(), "event=topic-created topic=pay ")) != 1 {
		t.Errorf("the creation is not reported once:\n%s", out)
	}
	for _, b := range c.Brokers() {
		if lines := linesWith(b.Log(), "event=", "topic=pay"); lines != nil {
			t.Errorf("a broker reports what the controller has: %q", lines)
		}
	}
}

func TestEventsOfAMixedCluster(t *testing.T) {
	t.Parallel()
	old := releaseBinary(t, "0.9.0")
	c := brokertest.NewSeparateCluster(t, old, 2, 1, brokertest.NoDemotion, "offsets.topic.num.partitions=1")
	c.Start(0, 1, 2)
	tool := commands(t, "-b", c.At.Clients[0])
	tool.Must(0, "topic create orders")
	tool.Succeed("a\n", "produce", "orders")
	tool.Until(0, "consume orders -g readers -n 1 -o start")
	tool.Must(1, "cluster events", "nodes 1,2 cannot report events")
	if out := tool.Must(0, "group describe readers"); strings.Contains(out, "EVENTS") {
		t.Errorf("the description has changed:\n%s", out)
	}
	c.Nodes[1].Stop()
	c.Nodes[1].Command[0] = millrace
	c.Start(1)
	tool.Until(1, "cluster events", "nodes 1,3 cannot report events")
	// The old controller ignores the client in the request for a missing topic.
	brokertest.Produce(t, brokertest.Connect(t, kgo.SeedBrokers(c.At.Clients[1]), kgo.AllowAutoTopicCreation()), &kgo.Record{Topic: "new"})
}
