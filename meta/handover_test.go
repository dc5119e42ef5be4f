package meta

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/wire"
)

func (c *compared) expectHandover(want string) {
	c.t.Helper()
	p := c.partition()
	if got := fmt.Sprint(p.Leader, p.Replicas, p.ISR, p.Handover); got != want {
		c.t.Fatalf("leader, replicas, ISR and handover are %s, want %s", got, want)
	}
}

// askForISR sends the request of the leader of p.
func (c *compared) askForISR(p *Partition, handsOver bool, isr ...int32) wire.Code {
	c.t.Helper()
	ask := ISRChange{TopicID: comparedTopic, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, HandsOver: handsOver}
	for _, id := range isr {
		ask.ISR = append(ask.ISR, Member{id, c.im.Broker(id).Epoch})
	}
	rs, results, err := AlterPartition(c.im, p.Leader, c.im.Broker(p.Leader).Epoch, []ISRChange{ask}, &c.rules)
	c.apply(rs, err)
	return results[0].Code
}

// reassignTo cancels the reassignment if there are no replicas.
func (c *compared) reassignTo(replicas ...int32) {
	rs, _ := AlterPartitionReassignments(c.im, []PartitionReassignment{{Topic: "t", Replicas: replicas, Cancel: replicas == nil}}, false, &c.rules)
	c.apply(rs, nil)
}

func (c *compared) electPreferred() {
	rs, _ := BalanceLeaders(c.im, &c.rules)
	c.apply(rs, nil)
}

func TestEachPlannedLeaderChangeWaitsForTheLeader(t *testing.T) {
	for _, x := range []struct {
		name                     string
		plan                     func(c *compared)
		marked, complete, failed string
	}{
		{"demotion", func(c *compared) {
			c.apply([]Record{Demotion{Node: 1, Step: DemotedFromLeading}}, nil)
			c.apply(EnforceDemotions(c.im, &c.rules), nil)
		}, "1 [1 2 3] [1 2 3] away", "2 [1 2 3] [2 3] none", "1 [1 2 3] [1 2 3] none"},
		{"preferred election", func(c *compared) {
			c.reassignTo(3, 2, 1)
			c.electPreferred()
		}, "1 [3 2 1] [1 2 3] preferred", "3 [3 2 1] [1 2 3] none", "1 [3 2 1] [1 2 3] none"},
		{"reassignment", func(c *compared) {
			c.reassignTo(2, 3)
		}, "1 [2 3 1] [1 2 3] away", "2 [2 3] [2 3] none", "1 [2 3 1] [1 2 3] away"},
		{"full disk", func(c *compared) {
			c.rules.Full = FullDisks{1: {{1}}}
			rs, _ := RelieveFullDisks(c.im, &c.rules)
			c.apply(rs, nil)
		}, "1 [1 2 3] [1 2 3] away", "2 [1 2 3] [1 2 3] none", "1 [1 2 3] [1 2 3] none"},
		{"clean stop", func(c *compared) {
			rs, _, err := BrokerHeartbeat(c.im, c.sessions, &Heartbeat{Broker: 1, Epoch: c.im.Broker(1).Epoch, WantShutdown: true}, &c.rules)
			c.apply(rs, err)
		}, "1 [1 2 3] [1 2 3] away", "2 [1 2 3] [2 3] none", "2 [1 2 3] [2 3] none"},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := newCompared(t, HandoverLevel, 2)
			x.plan(c)
			c.expectHandover(x.marked)
			marked, seen := c.im, c.partition()
			c.askForISR(seen, true, 1, 2, 3)
			c.expectHandover(x.complete)

			c.im = marked
			var deadlines Handovers
			for _, now := range []int64{0, HandoverTimeoutMs - 1, HandoverTimeoutMs} {
				c.expectHandover(x.marked)
				c.apply(deadlines.Review(c.im, now, &c.rules), nil)
			}
			c.apply(deadlines.Review(c.im, HandoverTimeoutMs, &c.rules), nil)
			c.askForISR(seen, true, 1, 2, 3) // too late: the leader may have appended again
			c.expectHandover(x.failed)

			c.im = marked
			c.apply(FenceBroker(c.im, 1, c.im.Broker(1).Epoch, &c.rules))
			if p := c.partition(); p.Leader <= 1 || p.Handover != NoHandover {
				t.Fatalf("a failure of the leader leaves %+v", p)
			}

			c = newCompared(t, HandoverLevel-1, 2) // release 0.5.0 could not read the mark
			x.plan(c)
			c.expectHandover(x.complete)
		})
	}
}

func TestANewReplicaHandsOverWhenItsReassignmentIsCancelled(t *testing.T) {
	c := newCompared(t, HandoverLevel, 1)
	c.reassignTo(1)
	c.reassignTo(2, 3)
	if code := c.askForISR(c.partition(), true, 2); code != wire.InvalidRequest {
		t.Fatalf("a handover without a mark gets %v", code)
	}
	c.askForISR(c.partition(), false, 1, 2)
	c.electPreferred()
	c.askForISR(c.partition(), true, 1, 2)
	c.reassignTo()
	c.expectHandover("2 [2 3 1] [2 1] away")
	c.askForISR(c.partition(), true, 1, 2)
	c.expectHandover("1 [1] [1] none")
}
