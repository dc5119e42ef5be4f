package e2e

import (
	"fmt"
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

func TestHarmfulSettingsAreRefused(t *testing.T) {
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, millrace, 2, 1)
	c.Nodes[0].Set("max.connections.per.ip.overrides=192.0.2.1:5")
	c.Start(0, 1, 2)
	tool := commands(t, "-b", c.At.Clients[1])
	for _, resource := range []string{"brokers", "broker/2"} {
		set := "config set " + resource + " "
		tool.Must(1, set+"max.connections=0", "Invalid max.connections 0", "delete the setting")
		if said := tool.Must(1, set+"max.connections=0"); strings.Contains(said, "hint:") {
			t.Errorf("the name of the setting is right: %s", said)
		}
		tool.Must(1, set+"max.connection.creation.rate=0", "Invalid max.connection.creation.rate 0")
		tool.Must(1, set+"group.consumer.assignment.interval.ms=86400000", "group.consumer.max.assignment.interval.ms", "15000")
		tool.Must(0, set+"log.retention.ms=100000 log.local.retention.ms=200000")
	}
	tool.Must(1, "config set broker/2 listener.name.plaintext.max.connections=00", "Invalid listener.name.plaintext.max.connections 0")
	tool.Must(1, "config set broker/2 max.connections.per.ip=0", "max.connections.per.ip.overrides")
	tool.Must(0, "config set broker/1 max.connections.per.ip=0 --dry-run") // its file has overrides
	tool.Must(0, "config set broker/2 max.connections.per.ip=0 max.connections.per.ip.overrides=127.0.0.1:100")
	tool.Must(1, "config set broker/2 -d max.connections.per.ip.overrides", "can be set to zero only if")
	for range 8 { // either broker may get the request, and does not know the overrides in the other's file
		tool.Must(0, "config set brokers max.connections.per.ip=0 --dry-run")
	}

	// These changes do not pass the broker that they are for, and other nodes do not know its file.
	for _, address := range []string{c.At.Controllers[2], c.At.Clients[1]} {
		node := brokertest.Connect(t, kgo.SeedBrokers(address)).SeedBrokers()[0]
		for name, want := range map[string]int16{"max.connections": kerr.InvalidRequest.Code, "max.connections.per.ip": 0} {
			request := kmsg.NewPtrIncrementalAlterConfigsRequest()
			request.ValidateOnly = true
			request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: new("0")}}}}
			response, err := request.RequestWith(bounded(t), node)
			if err != nil || response.Resources[0].ErrorCode != want {
				t.Errorf("for %s, %s responds with %+v, %v", name, address, response, err)
			}
		}
	}
}

// storeSettings sets broker settings for all brokers with one request, after which the client may be
// locked out.
func storeSettings(t *testing.T, address string, settings ...string) {
	t.Helper()
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	all := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		all.Configs = append(all.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	request.Resources = append(request.Resources, all)
	response, err := request.RequestWith(bounded(t), brokertest.Connect(t, kgo.SeedBrokers(address)).SeedBrokers()[0])
	if err != nil || response.Resources[0].ErrorCode != 0 {
		t.Fatalf("%v: %+v, %v", settings, response, err)
	}
}

// awaitLockout waits until no command gets through to a broker.
func awaitLockout(t *testing.T, address string) {
	t.Helper()
	wait.For(t, "the lockout", func() bool {
		_, _, code := commands(t, "-b", address).Run("", "config", "get", "broker/1", "--timeout", "300ms")
		return code != 0
	})
}

// restartWithRescue restarts the nodes one after the other.
func restartWithRescue(c *brokertest.Cluster, on bool) {
	for _, n := range c.Nodes {
		n.Set(fmt.Sprint("millrace.rescue=", on)).Restart()
	}
}

// Release 0.10.0 has stored the limits. The retention in the files would delete the record at once, so
// it remains only if the stored retention stays in force.
func TestRescueLetsTheAdministratorIn(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			c := brokertest.NewCluster(t, binary.Release(t, "0.10.0"), make([]string, nodes), brokertest.NoDemotion,
				"log.retention.ms=1", "log.retention.check.interval.ms=10", "log.initial.task.delay.ms=0")
			brokertest.StartAll(c.Nodes...)
			tool := commands(t, "-b", c.At.Clients[0])
			tool.Must(0, "config set brokers log.retention.ms=-1 group.consumer.assignment.interval.ms=86400000")
			tool.Must(0, "topic create orders")
			tool.Succeed("kept\n", "produce", "orders")
			storeSettings(t, c.At.Clients[0], "max.connections=0", "max.connections.per.ip=0")
			awaitLockout(t, c.At.Clients[0])

			for _, n := range c.Nodes {
				n.Command[0] = millrace
			}
			restartWithRescue(c, true)
			wait.For(t, "the warning of the start", func() bool { return strings.Contains(c.Nodes[0].Log(), "millrace.rescue: stored quotas") })
			tool.Until(0, "config get brokers -o properties", "max.connections=0")
			tool.Until(0, "config get broker/1 -o properties", "max.connections.per.ip=0")
			tool.Until(0, "config set brokers -d max.connections")
			tool.Until(0, "config set brokers -d max.connections.per.ip")
			tool.Must(1, "config set brokers max.connections=0", "Invalid max.connections 0")
			if out, _, _ := tool.Run("", "doctor", "--only", "cluster"); !strings.Contains(out, "rescue mode") {
				t.Errorf("the doctor does not warn:\n%s", out)
			}

			restartWithRescue(c, false)
			tool.Until(0, "config set broker/1 log.cleaner.backoff.ms=1000") // beside the stored interval of a day
			tool.Until(0, "consume orders -o start -e", "kept")
		})
	}
}

// A further request could go to a silent broker, and delay the refusal by several timeouts.
func TestARefusedSettingIsReportedWithoutFurtherRequests(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0, "millrace.admin.listener=127.0.0.1:0")
	const changes = 4
	for range changes {
		commands(t, "-b", b.Kafka).Must(1, "config set brokers log.retention.ms=x", "log.retention.ms")
	}
	// Each command reads the settings once, before its change.
	if n := b.Scrape("/metrics")[`millrace_requests_total{api="DescribeConfigs",error="NONE"}`]; n == 0 || n > changes {
		t.Errorf("%d changes sent %v DescribeConfigs requests", changes, n)
	}
}

func TestRescueSuspendsQuotasAndListeners(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, millrace, []string{""})
	c.Start(0)
	address := c.At.Clients[0]
	tool := commands(t, "-b", address)
	moved := "PLAINTEXT://" + brokertest.Addresses(t, 1).Clients[0]
	for _, mistake := range []struct{ lock, show, shown, unlock string }{
		{"quota set --ip <default> connection_creation_rate=1", "quota list", "connection_creation_rate",
			"quota remove --ip <default> connection_creation_rate"},
		{"config set broker/1 listener.name.plaintext.max.connections=1", "config get broker/1", "listener.name.plaintext.max.connections",
			"config set broker/1 -d listener.name.plaintext.max.connections"},
		{"config set broker/1 listeners=" + moved + " advertised.listeners=" + moved, "config get broker/1 listeners", moved,
			"config set broker/1 -d listeners -d advertised.listeners"},
	} {
		tool.Run("", strings.Fields(mistake.lock)...) // it may lock itself out before its end
		awaitLockout(t, address)
		restartWithRescue(c, true)
		for range 8 { // more connections than the burst of the quota
			tool.Must(0, mistake.show, mistake.shown)
		}
		tool.Must(0, mistake.unlock)
		restartWithRescue(c, false)
		tool.Must(0, "config get broker/1")
	}
}

const protection = "millrace.deletion.protection"

// Another broker may be silent, and would delay the plan by the timeout.
func TestThePlanOfADeletionAsksALeaderAboutTheProtection(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, millrace, make([]string, 3), "millrace.admin.listener=127.0.0.1:0")
	brokertest.StartAll(c.Nodes...)
	tool := commands(t, "-b", c.At.Clients[0])
	tool.Until(0, "topic create orders -p 1 -r 3")
	leader := c.Nodes[c.AwaitInSync(kadm.NewClient(c.Client()), "orders")[0].Leader-1]
	tool.Until(0, "consume orders -e")
	described := func() float64 {
		return leader.Scrape("/metrics")[`millrace_requests_total{api="DescribeConfigs",error="NONE"}`]
	}
	const plans = 8
	before := described()
	for range plans {
		tool.Must(0, "topic delete orders --dry-run", "would delete orders")
	}
	wait.For(t, "the leader to count a request for each plan", func() bool { return described() == before+plans })
}

func TestThePlanOfADeletionAsksNoOtherBrokerInPlaceOfALeader(t *testing.T) {
	t.Parallel()
	lookups := func(flag string) float64 {
		b := start(t, t.TempDir(), 0, "millrace.admin.listener=127.0.0.1:0")
		count := func() float64 {
			return b.Scrape("/metrics")[`kafka_network_requestmetrics_requests_total{request="Metadata"}`]
		}
		before := count()
		for range 4 {
			commands(t, "-b", b.Kafka).Must(0, "topic delete missing --if-exists "+flag)
		}
		return count() - before
	}
	// With --yes the protection is not checked. The broker may count the last request only after the scrape.
	if checked, unchecked := lookups("--dry-run"), lookups("--yes"); unchecked == 0 || checked > unchecked+1 {
		t.Errorf("the plans sent %v Metadata requests, and the deletions %v", checked, unchecked)
	}
}

func TestThePlanOfADeletionCausesNoDenial(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0, "millrace.admin.listener=off", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true")
	tool := commands(t, "-b", b.Kafka)
	tool.Must(0, "topic create orders")
	tool.Must(0, "topic create open -c "+protection+"=true")
	tool.Must(0, "acl add --allow ANONYMOUS --operation delete --topic orders")
	tool.Must(1, "topic delete orders open --dry-run", "would delete orders", "topic alter open -d "+protection)
	b.Stop()
	if strings.Contains(b.Log(), "denied") {
		t.Errorf("the log has a denial:\n%s", b.Log())
	}
}

func TestAProtectedTopicIsNotDeleted(t *testing.T) {
	t.Parallel()
	b := startAtFixedAddress(t)
	tool := commands(t, "-b", b.Kafka)
	tool.Must(0, "topic create orders -c "+protection+"=TRUE")
	tool.Must(0, "topic create scratch -c "+protection+"=false")
	tool.Succeed("a\nb\n", "produce", "orders")
	b.KillAndRestart()

	lift := "topic alter orders -d " + protection
	if out := tool.Must(1, "topic delete orders scratch --dry-run", "would delete scratch", lift); strings.Contains(out, "would delete orders") {
		t.Errorf("the plan has the protected topic:\n%s", out)
	}
	tool.Must(2, "topic delete orders scratch", "would delete scratch", "orders is protected")
	tool.Must(1, "topic delete orders scratch --yes", "deleted scratch", lift)

	client := b.Client()
	admin := kadm.NewClient(client)
	topics, err := admin.ListTopics(bounded(t))
	if err != nil || !topics.Has("orders") || topics.Has("scratch") {
		t.Fatalf("the topics are %v: %v", topics.Names(), err)
	}
	for _, ref := range []kmsg.DeleteTopicsRequestTopic{{Topic: new("orders")}, {TopicID: topics["orders"].ID}} {
		request := kmsg.NewPtrDeleteTopicsRequest()
		request.Topics = append(request.Topics, ref)
		response, err := request.RequestWith(bounded(t), client)
		if err != nil || response.Topics[0].ErrorCode != kerr.PolicyViolation.Code || !strings.Contains(*response.Topics[0].ErrorMessage, lift) {
			t.Errorf("%+v: %+v, %v", ref, response, err)
		}
	}
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 1, -1)
	if trimmed, err := admin.DeleteRecords(bounded(t), offsets); err != nil || trimmed["orders"][0].LowWatermark != 1 {
		t.Errorf("DeleteRecords: %+v, %v", trimmed, err)
	}

	backup, restored := t.TempDir(), t.TempDir()
	tool.Must(0, "backup "+backup)
	commands(t).Must(0, "restore "+backup+" --data-dir "+restored)
	commands(t, "-b", start(t, restored, 0).Kafka).Must(1, "topic delete orders --yes", lift)

	tool.Must(0, lift)
	tool.Must(0, "topic delete orders --yes")
}

func TestTheProtectionOfTopicsWaitsForAllNodes(t *testing.T) {
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, binary.Release(t, "0.10.0"), 1, 1)
	c.Start(0, 1)
	tool := commands(t, "-b", c.At.Clients[0])
	tool.Must(0, "topic create orders")
	upgrade := func(n *broker) {
		n.Command[0] = millrace
		n.Restart()
	}
	upgrade(c.Nodes[1])
	for _, line := range []string{"topic alter orders -c ", "topic create other -c "} {
		tool.Until(1, line+protection+"=true", protection+" needs a cluster of level 13")
	}
	upgrade(c.Nodes[0])
	tool.Until(0, "topic alter orders -c "+protection+"=true")
	tool.Must(1, "topic delete orders --yes", "protected")
}

func TestInternalTopicsOfTwoBrokers(t *testing.T) {
	t.Run("beside a tiebreaker they are created", func(t *testing.T) {
		t.Parallel()
		c := brokertest.NewCluster(t, millrace, make([]string, 3), "offsets.topic.num.partitions=1")
		c.Nodes[2].Set("process.roles=controller", "listeners=CONTROLLER://"+c.At.Controllers[2])
		c.Start(0, 1, 2)
		tool := commands(t, "-b", c.At.Clients[0])
		tool.Must(0, "topic create orders")
		tool.Succeed("a\n", "produce", "orders")
		tool.Must(0, "consume orders -g readers -o start -n 1")
		topics, err := kadm.NewClient(c.Nodes[0].Client()).ListTopicsWithInternal(bounded(t))
		if err != nil || topics["__consumer_offsets"].Partitions.NumReplicas() != 2 {
			t.Errorf("%+v, %v", topics, err)
		}
		if out := tool.Must(0, "cluster health"); strings.Contains(out, "no coordinator") {
			t.Errorf("a false alarm:\n%s", out)
		}
	})
	t.Run("doctor knows that 0.10.0 cannot create them", func(t *testing.T) {
		t.Parallel()
		c := brokertest.NewCluster(t, binary.Release(t, "0.10.0"), make([]string, 3))
		c.Nodes[2].Set("process.roles=controller", "listeners=CONTROLLER://"+c.At.Controllers[2])
		c.Start(0, 1, 2)
		commands(t, "-b", c.At.Clients[0]).Until(0, "doctor --only cluster", "__consumer_offsets with 3 replicas")
	})
	t.Run("with three controllers health says why not", func(t *testing.T) {
		t.Parallel()
		c := brokertest.NewSeparateCluster(t, millrace, 2, 3, "default.replication.factor=2")
		c.Start(0, 1, 2, 3, 4)
		commands(t, "-b", c.At.Clients[0]).Until(0, "cluster health", "__consumer_offsets with 3 replicas", "offsets.topic.replication.factor=2")
	})
}
