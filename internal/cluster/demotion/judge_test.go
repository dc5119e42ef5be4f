package demotion

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// cluster is an image with a controller that judges it.
type cluster struct {
	*testing.T
	im      *meta.Image
	judge   Judge
	now     int64
	rules   meta.Rules
	enabled bool
}

var topicID = wire.UUID{1}

// newCluster returns brokers from 1 on, and a topic with one partition for each list of replicas.
func newCluster(t *testing.T, brokers int32, minISR int, replicas ...[]int32) *cluster {
	c := &cluster{T: t, im: meta.Empty(), now: 1_000_000, enabled: true}
	c.rules.Topics = func(*meta.Image) func(*meta.Topic) meta.TopicRules {
		return func(*meta.Topic) meta.TopicRules { return meta.TopicRules{MinISR: minISR} }
	}
	rs := append(meta.Bootstrap("c"), meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.DemotionLevel})
	for id := range brokers {
		rs = append(rs, meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: id + 1}})
	}
	rs = append(rs, meta.TopicRecord{Name: "t", ID: topicID})
	for i, list := range replicas {
		rs = append(rs, meta.PartitionRecord{TopicID: topicID, Number: int32(i), Partition: meta.Partition{Replicas: list, ISR: list, Leader: list[0]}})
	}
	c.commit(rs, nil)
	c.judge.Reset(c.now)
	return c
}

func three(t *testing.T, minISR int) *cluster {
	return newCluster(t, 3, minISR, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2})
}

func (c *cluster) commit(rs []meta.Record, err error) {
	c.Helper()
	if err == nil {
		c.im, err = c.im.Apply(rs, c.im.Index()+1)
	}
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) suspicion(node int32, step meta.DemotionStep) *Suspicion {
	return &Suspicion{Node: node, Epoch: EpochOf(c.im, node), Step: step, Cause: CauseReplication, Evidence: "late", Late: longDelay}
}

func (c *cluster) report(s *Suspicion) {
	c.Helper()
	if c.judge.Note(c.im, s, c.now) {
		c.commit(c.judge.Decide(c.im, s, Time{c.now, c.now}, &c.rules))
	}
}

func (c *cluster) suspect(node int32, step meta.DemotionStep) {
	c.Helper()
	c.report(c.suspicion(node, step))
}

// pass lets time pass, after which the controller reviews the demotions.
func (c *cluster) pass(ms int64) {
	c.Helper()
	c.now += ms
	c.commit(c.judge.Review(c.im, c.enabled, Time{c.now, c.now}, &c.rules))
}

// join lets each leader add a replica that has caught up.
func (c *cluster) join(node int32) {
	c.Helper()
	for i, p := range c.im.TopicByID(topicID).Partitions {
		if slices.Contains(p.ISR, node) || !slices.Contains(p.Replicas, node) {
			continue
		}
		ask := meta.ISRChange{TopicID: topicID, Partition: int32(i), LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch}
		for _, id := range append(slices.Clone(p.ISR), node) {
			ask.ISR = append(ask.ISR, meta.Member{ID: id, Epoch: EpochOf(c.im, id)})
		}
		rs, _, err := meta.AlterPartition(c.im, p.Leader, EpochOf(c.im, p.Leader), []meta.ISRChange{ask}, &c.rules)
		c.commit(rs, err)
	}
}

// expect compares leaders and ISRs, written as "1[1 2] 2[2 1]".
func (c *cluster) expect(want string) {
	c.Helper()
	var parts []string
	for _, p := range c.im.TopicByID(topicID).Partitions {
		parts = append(parts, fmt.Sprint(p.Leader)+fmt.Sprint(p.ISR))
	}
	if got := strings.Join(parts, " "); got != want {
		c.Fatalf("the partitions are %s, want %s", got, want)
	}
}

func (c *cluster) expectSteps(want ...meta.DemotionStep) {
	c.Helper()
	for i, step := range want {
		if d := c.im.Demotion(int32(i + 1)); d.Step != step {
			c.Fatalf("node %d has %+v, want step %d", i+1, d, step)
		}
	}
}

func TestTheTwoStepsOfADemotion(t *testing.T) {
	for minISR := 1; minISR <= 2; minISR++ {
		c := three(t, minISR)
		c.suspect(3, meta.DemotedFromISRs)
		c.expect("1[1 2] 2[2 1] 3[3 1 2]")
		c.suspect(3, meta.DemotedFromLeading)
		c.expect("1[1 2] 2[2 1] 1[1 2]")
		again, err := meta.DecodeSnapshot(c.im.AppendSnapshot(nil))
		if err != nil || again.Demotion(3) != c.im.Demotion(3) || again.Demotion(3).Count != 1 {
			t.Fatalf("a snapshot has %v, %v", again, err)
		}
	}
}

func TestNoISRFallsBelowItsFloor(t *testing.T) {
	c := three(t, 3)
	c.suspect(3, meta.DemotedFromLeading)
	c.expect("1[1 2 3] 2[2 3 1] 1[3 1 2]")

	c = newCluster(t, 5, 1, []int32{1, 3}, []int32{3, 1}, []int32{3}, []int32{1, 2, 3, 4}, []int32{1, 2, 3, 4, 5})
	c.suspect(3, meta.DemotedFromLeading)
	c.suspect(4, meta.DemotedFromLeading)
	c.expect("1[1 3] 1[3 1] 3[3] 1[1 2 4] 1[1 2 5]")
}

func TestADemotedReplicaStaysWhileItIsNeeded(t *testing.T) {
	c := three(t, 2)
	c.suspect(3, meta.DemotedFromLeading)
	c.commit(meta.FenceBroker(c.im, 2, EpochOf(c.im, 2), &c.rules))
	c.join(3)
	c.pass(100)
	c.expect("1[1 3] 1[3 1] 1[3 1]")
	c.commit([]meta.Record{meta.BrokerFenceRecord{ID: 2, Epoch: EpochOf(c.im, 2)}}, nil)
	c.join(2)
	c.pass(100)
	c.expect("1[1 2] 1[2 1] 1[1 2]")
}

func TestNobodyIsDemotedIfSeveralAreLate(t *testing.T) {
	c := three(t, 2)
	c.judge.Note(c.im, c.suspicion(1, meta.DemotedFromLeading), c.now)
	for node := range int32(3) {
		c.suspect(3-node, meta.DemotedFromLeading)
	}
	c.expectSteps(0, 0, 0)
}

func TestTheBetterTwoServe(t *testing.T) {
	c := three(t, 2)
	c.suspect(3, meta.DemotedFromISRs)
	c.now += 2000
	c.suspect(3, meta.DemotedFromISRs)
	c.pass(2000)
	c.suspect(2, meta.DemotedFromISRs)
	c.expectSteps(0, 0, 1)
	c.delay(2, stopped)
	c.expectSteps(0, 1, 0)
	c.expect("1[1 2] 2[2 1] 3[3 1]")
	c.join(3)
	c.pass(100)
	c.expect("1[1 3] 2[2 3 1] 3[3 1]")
}

func TestADemotionEndsWhenTheSettingIsOff(t *testing.T) {
	c := three(t, 2)
	c.suspect(3, meta.DemotedFromLeading)
	c.commit(Order{Node: 2, Demote: true}.Decide(c.im, &c.rules))
	c.enabled = false
	c.pass(1)
	c.expectSteps(0, 0, 0)
	if !c.im.Demotion(2).ByOperator {
		t.Fatal("the order of the operator has ended, too")
	}
}

func TestARestartEndsADemotion(t *testing.T) {
	c := three(t, 2)
	old := c.suspicion(3, meta.DemotedFromLeading)
	c.report(old)
	c.commit([]meta.Record{meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 3}}}, nil)
	c.pass(1)
	c.report(old)
	c.expectSteps(0, 0, 0)
}

func TestSuspicionsThatChangeNothing(t *testing.T) {
	c := three(t, 2)
	long := c.suspicion(3, meta.DemotedFromISRs)
	long.Evidence = strings.Repeat("x", maxText+1)
	for _, s := range []*Suspicion{long, c.suspicion(3, 0), c.suspicion(3, 3), c.suspicion(9, 1)} {
		c.report(s)
	}
	c.commit([]meta.Record{meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.DemotionLevel - 1}}, nil)
	c.suspect(3, meta.DemotedFromISRs)
	if all := c.im.Demotions(); all != nil {
		t.Fatalf("the image has %+v", all)
	}
	for node, want := range map[int32]wire.Code{3: wire.UnsupportedVersion, 9: wire.BrokerIDNotRegistered} {
		if _, err := (Order{Node: node, Demote: true}).Decide(c.im, &c.rules); !errors.Is(err, want) {
			t.Errorf("an order for node %d gives %v, want %v", node, err, want)
		}
	}
}

func TestAnOperatorMovesOnlyLeaderships(t *testing.T) {
	c := three(t, 2)
	c.commit(Order{Node: 3, Demote: true}.Decide(c.im, &c.rules))
	c.pass(10 * forgetAfter)
	rs, _ := meta.BalanceLeaders(c.im, &c.rules)
	c.commit(rs, nil)
	c.expect("1[1 2 3] 2[2 3 1] 1[3 1 2]")

	topic := meta.NewTopic{Name: "new", Partitions: 6, ReplicationFactor: 3}
	rs, _ = meta.CreateTopics(c.im, []meta.NewTopic{topic}, &c.rules, func() uint64 { return 77 })
	c.commit(rs, nil)
	if slices.ContainsFunc(c.im.TopicByName("new").Partitions, func(p meta.Partition) bool { return p.Leader == 3 }) {
		t.Fatal("a demoted broker leads a new partition")
	}
	c.commit(meta.FenceBroker(c.im, 2, EpochOf(c.im, 2), &c.rules))
	c.expect("1[1 3] 1[3 1] 1[3 1]")
	c.commit(Order{Node: 3}.Decide(c.im, &c.rules))
	c.expect("1[1 3] 1[3 1] 3[3 1]")
}

func TestAnOperatorDemotesAndPromotesASeparateController(t *testing.T) {
	c := newCluster(t, 1, 1, []int32{1})
	addVoter := func(id int32) {
		c.commit([]meta.Record{
			meta.NodeRecord{Node: meta.Node{ID: id, Raft: uint64(id), Host: "h", Port: int(id), Votes: true}},
			meta.ControllerRegistrationRecord{Controller: meta.Controller{ID: id, Level: meta.DemotionLevel}},
		}, nil)
	}
	addVoter(7)
	if _, err := (Order{Node: 7, Demote: true}).Decide(c.im, &c.rules); !errors.Is(err, wire.InvalidRequest) {
		t.Fatalf("the demotion of the only voter gives %v", err)
	}
	addVoter(8)
	c.commit(Order{Node: 7, Demote: true}.Decide(c.im, &c.rules))
	c.pass(10 * forgetAfter)
	c.suspect(8, meta.DemotedFromLeading)
	for _, id := range []int32{7, 8} {
		if !c.im.Demotion(id).Active() {
			t.Fatalf("controller %d is not demoted", id)
		}
		c.commit(Order{Node: id}.Decide(c.im, &c.rules))
		if c.im.Demotion(id).Active() {
			t.Fatalf("controller %d stays demoted", id)
		}
	}
}

func TestAReassignmentCompletesWithADemotedReplica(t *testing.T) {
	c := newCluster(t, 4, 2, []int32{1, 2, 3})
	c.suspect(4, meta.DemotedFromLeading)
	rs, _ := meta.AlterPartitionReassignments(c.im, []meta.PartitionReassignment{{Topic: "t", Replicas: []int32{4, 2, 3}}}, true, &c.rules)
	c.commit(rs, nil)
	if !c.im.NeedsDemoted(c.im.TopicByID(topicID).Partition(0), 4, 2) {
		t.Fatal("the leader would never add the new replica")
	}
	c.join(4)
	c.pass(100)
	c.expect("2[2 3]")
}

func TestOneDecisionCoversTenThousandPartitions(t *testing.T) {
	c := newCluster(t, 3, 2, slices.Repeat([][]int32{{3, 1, 2}}, 10_000)...)
	c.suspect(3, meta.DemotedFromLeading)
	c.expect(strings.Join(slices.Repeat([]string{"1[1 2]"}, 10_000), " "))
}

// beat sends the heartbeats of ms, but none of the silent brokers.
func (c *cluster) beat(ms int64, silent ...int32) {
	c.Helper()
	for end := c.now + ms; c.now < end; c.now += 100 {
		for id := int32(1); id <= 3; id++ {
			if slices.Contains(silent, id) {
				continue
			}
			if s, found := c.judge.Heartbeat(c.im, &meta.Heartbeat{Broker: id, Epoch: EpochOf(c.im, id), SentAt: c.now}, c.now); found {
				c.report(&s)
			}
		}
	}
}

func TestOnlyRepeatedPausesOfOneBrokerMoveLeaders(t *testing.T) {
	c := three(t, 2)
	for range 10 {
		c.beat(2000)
		c.beat(200, 1, 2, 3)
		c.beat(2000)
		c.beat(200, 2, 3)
		c.beat(40_000)
		c.beat(200, 3)
	}
	c.beat(61_000)
	c.expectSteps(0, 0, 0)
	for range 3 {
		c.expectSteps(0, 0, 0)
		c.beat(200, 3)
		c.beat(2000)
	}
	c.expectSteps(0, 0, 2)

	c = three(t, 2)
	c.beat(2000)
	c.suspect(3, meta.DemotedFromISRs)
	for range 2 {
		c.expectSteps(0, 0, 1)
		c.beat(200, 3)
		c.beat(2000)
	}
	c.expectSteps(0, 0, 2)
}

// No leader reports a frozen broker that has nothing to copy, so its demotion ends.
func TestABrokerWithoutHeartbeatsIsSilentAtTheEndOfItsDemotion(t *testing.T) {
	c := three(t, 2)
	heartbeat := func(id int32) { c.judge.Heartbeat(c.im, &meta.Heartbeat{Broker: id, Epoch: EpochOf(c.im, id)}, c.now) }
	heartbeat(3)
	c.suspect(3, meta.DemotedFromISRs)
	c.pass(delayEndsAfter)
	heartbeat(2)
	if c.im.Demotion(3).Active() || !c.judge.IsSilent(3, c.now) || c.judge.IsSilent(2, c.now+100) {
		t.Errorf("%+v; silent: broker 3 %t, broker 2 %t", c.im.Demotion(3), c.judge.IsSilent(3, c.now), c.judge.IsSilent(2, c.now+100))
	}
}
