package e2e

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
)

// configure changes a setting of a topic or, if broker is set, of a broker.
func (c *three) configure(admin *kadm.Client, topic string, broker int32, name, value string) {
	c.T.Helper()
	set := []kadm.AlterConfig{{Op: kadm.SetConfig, Name: name, Value: &value}}
	var r kadm.AlterConfigsResponses
	var err error
	if topic != "" {
		r, err = admin.AlterTopicConfigs(bounded(c.T), set, topic)
	} else {
		r, err = admin.AlterBrokerConfigs(bounded(c.T), set, broker)
	}
	if err != nil || r[0].Err != nil {
		c.T.Fatalf("%s=%s: %v, %+v", name, value, err, r)
	}
}

// A cluster of an earlier release is upgraded node by node while a producer runs. When one node
// of the old release is left, leadership returns to the preferred replicas, a throttled
// reassignment moves a partition, and an unclean election takes place. No acknowledged record of
// the producer is lost, and the cluster keeps its defaults. The schema registry waits for the last node,
// and so do the features of the levels 6 and 10.
func TestUpgradeNodeByNode(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0"} {
		t.Run(release, func(t *testing.T) { upgradeNodeByNode(t, release) })
	}
}

func upgradeNodeByNode(t *testing.T, release string) {
	old := releaseBinary(t, release)
	c := prepareThree(t)
	for _, b := range c.Nodes {
		b.Command[0] = old
	}
	if isAtLeast(release, "0.4.0") {
		c.Set("millrace.schemas.listener=127.0.0.1:0")
	}
	if isAtLeast(release, "0.5.0") { // earlier releases keep the cluster below the level of demotions
		c.Set(brokertest.NoDemotion)
	}
	c.Start(0, 1, 2)
	client := c.Client()
	admin := kadm.NewClient(client)
	oldReplicas, oldLeast := 1, "1"
	if isAtLeast(release, "0.3.0") {
		oldReplicas, oldLeast = 3, "2"
	}
	two := "2"
	createTopic(t, admin, 3, 3, map[string]*string{"min.insync.replicas": &two}, "t")
	c.AwaitInSync(admin, "t")
	s := newStream(t, c.Seeds(), "t", 3, streamRate)
	var six *levelSix
	if release == "0.3.0" {
		six = newLevelSix(c)
	}
	restart := func(i int, path string) {
		c.Nodes[i].Stop()
		c.Nodes[i].Command[0] = path
		if path == millrace {
			c.Nodes[i].Set("delegation.token.secret.key=the-key-of-this-test")
		}
		if path == millrace && release == "0.7.0" {
			c.Nodes[i].Set(allButOne)
		}
		if i == 0 { // this node never goes back
			c.Nodes[i].Set("millrace.schemas.listener=127.0.0.1:0")
		}
		c.Start(i)
		c.AwaitInSync(admin, "t")
	}
	c.Set("leader.imbalance.check.interval.seconds=1")
	// The leaders and the coordinators of a share group run different releases.
	work := func(stage string) {}
	if isAtLeast(release, "0.3.0") {
		createTopic(t, admin, 6, 3, nil, "jobs")
		work = func(stage string) { c.AwaitInSync(admin, "jobs"); c.workOff("jobs", stage) }
	}
	work("no node upgraded")
	restart(0, millrace)
	work("one node upgraded")
	if six != nil {
		six.mustRefuse("") // the controller is probably of the old release
	}
	// The upgraded node returns from a backup, so it needs the answers of two nodes of the old release.
	c.Nodes[0].Stop()
	backup := copyOfDir(t, c.dirs[0])
	c.Start(0)
	c.Nodes[0].Stop()
	restoreDir(t, backup, c.dirs[0])
	c.Start(0)
	c.AwaitInSync(admin, "t")
	restart(1, millrace)
	const stays = 2 // the node that keeps the old release
	wait.For(t, "an upgraded node to be the controller", func() bool {
		at, _ := c.Controller(client)
		if at == stays {
			restart(stays, old) // passes the controller role to another node
		}
		return at != stays
	})
	hasPreferredLeader := func(p kadm.PartitionDetail) bool { return p.Leader == p.Replicas[0] }
	c.AwaitPartitions(admin, "t", "its preferred leaders", hasPreferredLeader)
	if isAtLeast(release, "0.3.0") { // a new leader delivers the acquired records of a share group again
		c.AwaitPartitions(admin, "jobs", "its preferred leaders", hasPreferredLeader)
	}

	work("two nodes upgraded")
	if six != nil {
		six.mustRefuse("when all nodes of the cluster are upgraded")
		six.mustRefuseTokens()
	}
	if release == "0.7.0" {
		c.mustRefuseLateReplicas()
	}
	if !isAtLeast(release, "0.4.0") {
		registryOf(c.Nodes[0]).Want(schemas.NoLeader, "POST /subjects/s/versions", brokertest.AvroBody("R"), "Upgrade the other nodes")
	} else {
		for _, b := range c.Nodes {
			wait.ForNoError(t, "the registry in a cluster of both releases", func() error {
				return registryOf(b).Try(200, "POST /subjects/s/versions", brokertest.AvroBody("R"), `"id":1,`)
			})
		}
	}

	c.topic(client, "moves", 1)
	value := make([]byte, 100_000)
	_, _ = rand.Read(value) // cannot fail; the bytes are incompressible
	for range 30 {
		brokertest.Produce(t, client, &kgo.Record{Topic: "moves", Value: value})
	}
	c.configure(admin, "moves", 0, "leader.replication.throttled.replicas", "0:1")
	c.configure(admin, "", 1, "leader.replication.throttled.rate", "1000000")
	began := time.Now()
	var plan kadm.AlterPartitionAssignmentsReq
	plan.Assign("moves", 0, []int32{stays + 1})
	if r, err := admin.AlterPartitionAssignments(bounded(t), plan); err != nil || r.Error() != nil {
		t.Fatal(err, r.Error())
	}
	c.AwaitPartitions(admin, "moves", "its new replica", func(p kadm.PartitionDetail) bool {
		return slices.Equal(p.ISR, []int32{stays + 1}) && len(p.Replicas) == 1
	})
	if took := time.Since(began); took < 1500*time.Millisecond {
		t.Errorf("3 MB were moved in %s at 1 MB/s", took)
	}

	// The old node is the only one with the last records of a topic, and it is stopped. Then a
	// stale replica may become the leader.
	c.topic(client, "stale", stays+1, 2)
	c.configure(admin, "stale", 0, "min.insync.replicas", "1")
	c.Nodes[1].Kill()
	c.AwaitPartitions(admin, "stale", "one replica in sync", func(p kadm.PartitionDetail) bool { return slices.Equal(p.ISR, []int32{stays + 1}) })
	brokertest.Produce(t, client, &kgo.Record{Topic: "stale", Value: value})
	c.Nodes[stays].Kill()
	c.Start(1)
	c.AwaitPartitions(admin, "stale", "no leader", func(p kadm.PartitionDetail) bool { return p.Leader < 0 })
	c.configure(admin, "stale", 0, "unclean.leader.election.enable", "true")
	c.AwaitPartitions(admin, "stale", "the stale leader", func(p kadm.PartitionDetail) bool { return p.Leader == 2 })
	c.Start(stays)
	c.AwaitPartitions(admin, "stale", "both replicas in sync", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 2 })

	if release != "0.1.0" {
		wait.ForNoError(t, "a transaction in a cluster of both releases", func() error { return c.transact("stale") })
	} else if err := c.transact("stale"); err == nil {
		t.Error("a transaction was committed although a node of the old release cannot take part")
	}
	if six != nil {
		c.Nodes[stays].Stop()
		six.checkRecords(stays, false)
	}
	if isAtLeast(release, "0.4.0") {
		restart(stays, old) // the old release can read all that the new one has written
	}
	if release == "0.7.0" {
		c.mustHaveNoLateReplicas()
	}
	restart(stays, millrace)
	wait.ForNoError(t, "a transaction after the upgrade of all nodes", func() error { return c.transact("stale") })
	wait.ForNoError(t, "the registry after the upgrade of all nodes", func() error {
		return registryOf(c.Nodes[0]).Try(200, "POST /subjects/s/versions", brokertest.AvroBody("R"), `"id":1,`)
	})
	if replicas, least := c.defaults(admin, "later"); replicas != oldReplicas || least != oldLeast {
		t.Errorf("after the upgrade a new topic has %d replicas and min.insync.replicas=%s", replicas, least)
	}
	if six != nil {
		six.mustWork()
	}
	if release == "0.7.0" {
		c.mustAllowLateReplicas()
	}
	s.end()
	t.Logf("%d records", s.count.Load())
	for _, b := range c.Nodes {
		verify(t, b, "t", s.sent, true)
	}
	brokertest.StopAll(c.Nodes...)
	if six != nil {
		six.checkRecords(0, true)
	}
	if level := fmt.Sprint(meta.LevelFeature, "=", meta.NewestLevel); !strings.Contains(metadataLog(t, c.dirs[0]), level) {
		t.Errorf("after the upgrade the metadata log does not have %s", level)
	}
}

// workOff writes records to all partitions of a topic. The share group "workers" must get exactly these.
func (c *three) workOff(topic, stage string) {
	c.T.Helper()
	var lines, want []string
	for key := range 30 {
		want = append(want, fmt.Sprintf("%s, job %02d\n", stage, key))
		lines = append(lines, fmt.Sprint(key, ":", want[key]))
	}
	commands(c.T, "-b", c.Nodes[0].Kafka).Succeed(strings.Join(lines, ""), "produce", topic, "-K", ":")
	out, said, code := commands(c.T, "-b", c.Nodes[0].Kafka).Run("", "consume", topic, "-g", "workers", "--protocol", "share", "-e")
	if got := slices.Sorted(strings.Lines(out)); code != 0 || !slices.Equal(got, want) {
		c.T.Fatalf("%s: the share group gets %q: %s", stage, got, said)
	}
}

// transact commits a transaction with a new producer.
func (c *three) transact(topic string) error {
	producer, err := kgo.NewClient(c.Seeds(), kgo.TransactionalID("upgrade"))
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	ctx := within(c.T, 20*time.Second)
	if err := producer.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr(); err != nil {
		return err
	}
	return producer.EndTransaction(ctx, kgo.TryCommit)
}
