package e2e

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// At 128 MiB, groups and transactional ids may use 8 MiB each. Long names fill that with few requests.
const (
	smallLimit   = 8 << 20
	longNameSize = 16_000 // franz-go joins no group with a name above 16 KiB
)

func longName(i int) string { return fmt.Sprintf("careless-%0*d", longNameSize-len("careless-"), i) }

// withSmallMemory returns a wrapper in which the server sees a machine with 128 MiB.
func withSmallMemory(t *testing.T) []string {
	return withProcFile(t, "/proc/meminfo", "MemTotal: 131072 kB")
}

// withProcFile returns a wrapper in which the server reads another text from a file.
func withProcFile(t *testing.T, path, text string) []string {
	wrapper := append([]string{"unshare", "-rm"}, shell(fmt.Sprintf("echo '%[2]s' >%[1]s/file && mount --bind %[1]s/file %[3]s", t.TempDir(), text, path))...)
	if out, err := exec.Command(wrapper[0], append(wrapper[1:], "true")...).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: no mount namespace: %v: %s", err, out)
	}
	return wrapper
}

func startSmall(t *testing.T, settings ...string) (*broker, eventWatch) {
	b := startWith(t, withSmallMemory(t), t.TempDir(), 0, append(settings, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", "millrace.durability=os")...)
	return b, eventWatch{t, []*broker{b}, commands(t, "-b", b.Kafka)}
}

func commitFirstOffset(t *testing.T, client *kgo.Client, group string) error {
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 0, -1)
	return kadm.NewClient(client).CommitAllOffsets(bounded(t), group, offsets)
}

// fillLimit creates things until the coordinator refuses one.
func fillLimit(t *testing.T, create func(name string) error) {
	t.Helper()
	wait.ForNoError(t, "the coordinator", func() error { return create(longName(0)) })
	for i := 1; i <= smallLimit/longNameSize+1; i++ {
		if err := create(longName(i)); errors.Is(err, kerr.CoordinatorNotAvailable) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
	t.Fatal("nothing was refused")
}

// consumeAndCommit joins a group, and commits the first record of the topic.
func consumeAndCommit(t *testing.T, seeds kgo.Opt, group string) {
	t.Helper()
	client := brokertest.Connect(t, append(brokertest.FastRetries(), seeds, kgo.ConsumerGroup(group), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())...)
	defer client.Close()
	for ctx := bounded(t); client.PollFetches(ctx).NumRecords() == 0; {
		if ctx.Err() != nil {
			t.Fatalf("group %.20s has got no record", group)
		}
	}
	if err := client.CommitUncommittedOffsets(bounded(t)); err != nil {
		t.Fatal(err)
	}
}

func TestAbandonedGroupsDoNotLockOutOldOnes(t *testing.T) {
	t.Parallel()
	b, w := startSmall(t)
	create(t, b, "t", 1, nil)
	brokertest.Produce(t, b.Client(), &kgo.Record{Topic: "t"})
	careless := b.Client(kgo.ClientID("careless"), kgo.RequestRetries(0))
	wait.ForNoError(t, "the old group", func() error { return commitFirstOffset(t, careless, "billing") })
	fillLimit(t, func(name string) error { return commitFirstOffset(t, careless, name) })
	for i := 0; commitFirstOffset(t, careless, fmt.Sprint("careless-", i)) == nil; i++ { // short names fill the rest
	}
	w.expect("limit-reached", "careless", "limit of groups", "millrace group delete --match")

	b.Restart()
	consumeAndCommit(t, kgo.SeedBrokers(b.Kafka), "billing")
	tool := commands(t, "-b", b.Kafka)
	tool.Until(0, "cluster health", "groups use 99 % of their limit on broker 1", "millrace group delete --match")
	series := b.Scrape("/metrics")
	if used, most := series[`millrace_limit_used{broker="1",limit="groups"}`], series[`millrace_limit_capacity{broker="1",limit="groups"}`]; most != smallLimit ||
		used != series[`millrace_group_memory_bytes{use="members"}`] {
		t.Errorf("the metrics have %v of %v", used, most)
	}
}

func TestANewTransactionalIDForEachMessageIsSeen(t *testing.T) {
	t.Parallel()
	b, w := startSmall(t)
	careless := b.Client(kgo.ClientID("careless"), kgo.RequestRetries(0))
	initialize := func(id string) error {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &id, 60_000
		resp, err := req.RequestWith(bounded(t), careless)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	fillLimit(t, initialize)
	w.expect("limit-reached", "careless", "limit of transactional ids")
	w.tool.Must(0, "cluster health", "transactional ids use 99 % of their limit", "transactional.id.expiration.ms")
	if err := initialize(longName(0)); err != nil {
		t.Errorf("an existing id: %v", err)
	}
	series := b.Scrape("/metrics")
	if used := series[`millrace_limit_used{broker="1",limit="transactional_ids"}`]; used < smallLimit-2*longNameSize || used > smallLimit {
		t.Errorf("the metrics have %v bytes", used)
	}

	b.Set("transactional.id.expiration.ms=1", "transaction.remove.expired.transaction.cleanup.interval.ms=100").Restart()
	careless = b.Client()
	wait.ForNoError(t, "room for a new id", func() error { return initialize(longName(-1)) })
}

func TestAShareGroupWithoutRoomForItsStatesIsAnEvent(t *testing.T) {
	t.Parallel()
	b, w := startSmall(t)
	const nameSize = 16_000 // each state has the name of its group
	create(t, b, "t", smallLimit/2/nameSize+1, nil)
	b.Client(kgo.ClientID("careless"), kgo.ShareGroup(longName(0)[:nameSize]), kgo.ConsumeTopics("t"))
	w.expect("limit-reached", "careless", "limit of share states")
	w.tool.Must(0, "cluster health", "share states use 99 % of their limit")
}

func TestAFullSchemaRegistryIsSeen(t *testing.T) {
	t.Parallel()
	b, w := startSmall(t, "millrace.schemas.listener=127.0.0.1:0")
	registry := brokertest.Registry{T: t, URL: "http://" + b.Schemas}
	for i := 0; ; i++ {
		_, err := registry.Register(fmt.Sprint("s", i), fmt.Sprintf("R%0900000d", i))
		if err != nil && strings.Contains(err.Error(), "The registry is full") {
			break
		}
		if err != nil || i > 40 {
			t.Fatalf("schema %d: %.500v", i, err)
		}
	}
	w.expect("limit-reached", "127.0.0.1", "limit of schemas")
	w.tool.Must(0, "cluster health", "schemas use 9", "millrace schema delete")
}

func TestTheLimitOfOpenPartitionsIsSeenComing(t *testing.T) {
	t.Parallel()
	const files, limit = 400, 360
	b := startWith(t, shell(fmt.Sprintf("ulimit -n %d && export GOMAXPROCS=2", files)), t.TempDir(), 0, "millrace.durability=os")
	w := eventWatch{t, []*broker{b}, commands(t, "-b", b.Kafka)}
	create(t, b, "t", files, nil)
	c := dial(b)
	defer c.Close()
	for p := range int32(files) {
		if p == limit*8/10 {
			w.tool.Must(0, "cluster health", "open partitions use 80 % of their limit", "ulimit -n")
		}
		produceTo(t, c, "t", p)
	}
	w.expect("limit-reached", "a batch was refused at the limit of open partitions")
}

func TestTheLimitOfMappingsIsSeenComing(t *testing.T) {
	t.Parallel()
	const partitions = 150
	b := startWith(t, withProcFile(t, "/proc/sys/vm/max_map_count", "500"), t.TempDir(), 0, "millrace.durability=os")
	w := eventWatch{t, []*broker{b}, commands(t, "-b", b.Kafka)}
	create(t, b, "t", partitions, nil)
	c := dial(b)
	defer c.Close()
	for p := range int32(partitions) {
		produceTo(t, c, "t", p)
	}
	w.expect("limit-reached", "a batch was refused at the limit of file mappings")
	w.tool.Must(3, "cluster health -o json", "file mappings use", "raise vm.max_map_count with sysctl")
}

func TestTheWarningCountsTheLossOfANodeAndOldGroupsSurviveIt(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, binary.Path(t), []string{"", "", ""}, "offsets.topic.num.partitions=6", "group.initial.rebalance.delay.ms=0",
		"millrace.durability=os", brokertest.NoDemotion)
	for _, n := range c.Nodes {
		n.Command = append(withSmallMemory(t), n.Command...)
	}
	brokertest.StartAll(c.Nodes...)
	client := c.Client()
	admin := kadm.NewClient(client)
	if _, err := admin.CreateTopic(bounded(t), 1, 3, nil, "t"); err != nil {
		t.Fatal(err)
	}
	brokertest.Produce(t, client, &kgo.Record{Topic: "t"})
	tool := commands(t, "-b", strings.Join(c.At.Clients, ","))
	groups := 0
	fillTo := func(percent int) {
		for ; groups < 3*smallLimit/longNameSize*percent/100; groups++ {
			wait.ForNoError(t, "a commit", func() error { return commitFirstOffset(t, client, longName(groups)) })
		}
	}
	fillTo(20)
	c.AwaitInSync(admin, "__consumer_offsets")
	tool.Until(0, "cluster health")
	if out, _, _ := tool.Run("", "cluster", "health"); strings.Contains(out, "of their limit") {
		t.Errorf("a warning at 20 %%:\n%s", out)
	}
	fillTo(70)
	tool.Until(0, "cluster health", "of their limit on broker", "% if broker")
	tool.Until(0, "cluster restart-check 3")

	c.Nodes[2].Kill()
	survivors := commands(t, "-b", strings.Join(c.At.Clients[:2], ","))
	survivors.Until(3, "cluster health -o json", "groups use 1") // over 100 %
	for i := range 6 {                                           // the names differ in their last digit, so each partition has one
		consumeAndCommit(t, kgo.SeedBrokers(c.At.Clients[:2]...), longName(i))
	}
}
