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
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
)

// controller returns the index of the node that leads the metadata quorum, and its epoch.
func (c *three) controller(client *kgo.Client) (node int, epoch int32) {
	c.t.Helper()
	q := kmsg.NewPtrDescribeQuorumRequest()
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic, topic.Partitions = "__cluster_metadata", []kmsg.DescribeQuorumRequestTopicPartition{{}}
	q.Topics = append(q.Topics, topic)
	leader := int32(-1)
	wait.For(c.t, "a leader of the metadata quorum", func() bool {
		r, err := q.RequestWith(within(c.t, 5*time.Second), client)
		if err == nil && r.ErrorCode == 0 {
			leader, epoch = r.Topics[0].Partitions[0].LeaderID, r.Topics[0].Partitions[0].LeaderEpoch
		}
		return leader > 0
	})
	return int(leader - 1), epoch
}

// becomes waits until all partitions of a topic fulfil a condition.
func (c *three) becomes(admin *kadm.Client, topic, what string, is func(p kadm.PartitionDetail) bool) {
	c.t.Helper()
	wait.ForNoError(c.t, topic+" to have "+what, func() error {
		topics, err := admin.ListTopics(within(c.t, 10*time.Second), topic)
		all := topics[topic].Partitions.Sorted()
		return errorUnless(err == nil && len(all) > 0 && !slices.ContainsFunc(all, func(p kadm.PartitionDetail) bool { return !is(p) }), "%v, %v", all, err)
	})
}

// configure changes a setting of a topic or, if broker is set, of a broker.
func (c *three) configure(admin *kadm.Client, topic string, broker int32, name, value string) {
	c.t.Helper()
	set := []kadm.AlterConfig{{Op: kadm.SetConfig, Name: name, Value: &value}}
	var r kadm.AlterConfigsResponses
	var err error
	if topic != "" {
		r, err = admin.AlterTopicConfigs(bounded(c.t), set, topic)
	} else {
		r, err = admin.AlterBrokerConfigs(bounded(c.t), set, broker)
	}
	if err != nil || r[0].Err != nil {
		c.t.Fatalf("%s=%s: %v, %+v", name, value, err, r)
	}
}

// A cluster of an earlier release is upgraded node by node while a producer runs. When one node
// of the old release is left, leadership returns to the preferred replicas, a throttled
// reassignment moves a partition, and an unclean election takes place. No acknowledged record of
// the producer is lost, and the cluster keeps its defaults.
func TestUpgradeNodeByNode(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"0.1.0", "0.2.0", "0.3.0"} {
		t.Run(release, func(t *testing.T) { upgradeNodeByNode(t, release) })
	}
}

func upgradeNodeByNode(t *testing.T, release string) {
	old := releaseBinary(t, release)
	c := prepareThree(t)
	for _, b := range c.nodes {
		b.Command[0] = old
	}
	c.start(0, 1, 2)
	client := c.client()
	admin := kadm.NewClient(client)
	oldReplicas, oldLeast := 1, "1"
	if release == "0.3.0" {
		oldReplicas, oldLeast = 3, "2"
	}
	two := "2"
	createTopic(t, admin, 3, 3, map[string]*string{"min.insync.replicas": &two}, "t")
	c.ready(admin, "t")
	s := newStream(t, c.seeds(), "t", 3, streamRate)
	restart := func(i int, path string) {
		c.nodes[i].stop()
		c.nodes[i].Command[0] = path
		c.start(i)
		c.ready(admin, "t")
	}
	for _, b := range c.nodes {
		b.set("leader.imbalance.check.interval.seconds=1")
	}
	// The leaders and the coordinators of a share group run different releases.
	work := func(stage string) {}
	if release == "0.3.0" {
		createTopic(t, admin, 6, 3, nil, "jobs")
		work = func(stage string) { c.ready(admin, "jobs"); c.workOff("jobs", stage) }
	}
	work("no node upgraded")
	restart(0, millrace)
	work("one node upgraded")
	// The upgraded node returns from a backup, so it needs the answers of two nodes of the old release.
	c.nodes[0].stop()
	backup := copyOfDir(t, c.dirs[0])
	c.start(0)
	c.nodes[0].stop()
	restoreDir(t, backup, c.dirs[0])
	c.start(0)
	c.ready(admin, "t")
	restart(1, millrace)
	const stays = 2 // the node that keeps the old release
	wait.For(t, "an upgraded node to be the controller", func() bool {
		at, _ := c.controller(client)
		if at == stays {
			restart(stays, old) // passes the controller role to another node
		}
		return at != stays
	})
	c.becomes(admin, "t", "its preferred leaders", func(p kadm.PartitionDetail) bool { return p.Leader == p.Replicas[0] })

	work("two nodes upgraded")

	c.topic(client, "moves", 1)
	value := make([]byte, 100_000)
	_, _ = rand.Read(value) // cannot fail; the bytes are incompressible
	for range 30 {
		if err := client.ProduceSync(bounded(t), &kgo.Record{Topic: "moves", Value: value}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	c.configure(admin, "moves", 0, "leader.replication.throttled.replicas", "0:1")
	c.configure(admin, "", 1, "leader.replication.throttled.rate", "1000000")
	began := time.Now()
	var plan kadm.AlterPartitionAssignmentsReq
	plan.Assign("moves", 0, []int32{stays + 1})
	if r, err := admin.AlterPartitionAssignments(bounded(t), plan); err != nil || r.Error() != nil {
		t.Fatal(err, r.Error())
	}
	c.becomes(admin, "moves", "its new replica", func(p kadm.PartitionDetail) bool {
		return slices.Equal(p.ISR, []int32{stays + 1}) && len(p.Replicas) == 1
	})
	if took := time.Since(began); took < 1500*time.Millisecond {
		t.Errorf("3 MB were moved in %s at 1 MB/s", took)
	}

	// The old node is the only one with the last records of a topic, and it is stopped. Then a
	// stale replica may become the leader.
	c.topic(client, "stale", stays+1, 2)
	c.configure(admin, "stale", 0, "min.insync.replicas", "1")
	c.nodes[1].Kill()
	c.becomes(admin, "stale", "one replica in sync", func(p kadm.PartitionDetail) bool { return slices.Equal(p.ISR, []int32{stays + 1}) })
	if err := client.ProduceSync(bounded(t), &kgo.Record{Topic: "stale", Value: value}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	c.nodes[stays].Kill()
	c.start(1)
	c.becomes(admin, "stale", "no leader", func(p kadm.PartitionDetail) bool { return p.Leader < 0 })
	c.configure(admin, "stale", 0, "unclean.leader.election.enable", "true")
	c.becomes(admin, "stale", "the stale leader", func(p kadm.PartitionDetail) bool { return p.Leader == 2 })
	c.start(stays)
	c.becomes(admin, "stale", "both replicas in sync", func(p kadm.PartitionDetail) bool { return len(p.ISR) == 2 })

	if release != "0.1.0" {
		wait.ForNoError(t, "a transaction in a cluster of both releases", func() error { return c.transact("stale") })
	} else if err := c.transact("stale"); err == nil {
		t.Error("a transaction was committed although a node of the old release cannot take part")
	}
	restart(stays, millrace)
	wait.ForNoError(t, "a transaction after the upgrade of all nodes", func() error { return c.transact("stale") })
	if replicas, least := c.defaults(admin, "later"); replicas != oldReplicas || least != oldLeast {
		t.Errorf("after the upgrade a new topic has %d replicas and min.insync.replicas=%s", replicas, least)
	}
	s.end()
	t.Logf("%d records", s.count.Load())
	for _, b := range c.nodes {
		verify(t, b, "t", s.sent, true)
	}
	for _, b := range c.nodes {
		b.stop()
	}
}

// workOff writes records to all partitions of a topic. The share group "workers" must get exactly these.
func (c *three) workOff(topic, stage string) {
	c.t.Helper()
	var lines, want []string
	for key := range 30 {
		want = append(want, fmt.Sprintf("%s, job %02d\n", stage, key))
		lines = append(lines, fmt.Sprint(key, ":", want[key]))
	}
	if _, said, code := tool(c.t, c.nodes[0].Kafka, strings.Join(lines, ""), "produce", topic, "-K", ":"); code != 0 {
		c.t.Fatal(said)
	}
	out, said, code := tool(c.t, c.nodes[0].Kafka, "", "consume", topic, "-g", "workers", "--protocol", "share", "-e")
	if got := slices.Sorted(strings.Lines(out)); code != 0 || !slices.Equal(got, want) {
		c.t.Fatalf("%s: the share group gets %q: %s", stage, got, said)
	}
}

// transact commits a transaction with a new producer.
func (c *three) transact(topic string) error {
	producer, err := kgo.NewClient(c.seeds(), kgo.TransactionalID("upgrade"))
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	ctx := within(c.t, 20*time.Second)
	if err := producer.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr(); err != nil {
		return err
	}
	return producer.EndTransaction(ctx, kgo.TryCommit)
}
