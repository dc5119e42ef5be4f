//go:build compat

package compat

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

func TestLinkMovesJavaGroups(t *testing.T) {
	settings := []string{"offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0"}
	startCluster := func(t *testing.T) []*server {
		c := brokertest.NewCluster(t, millrace, make([]string, 3), settings...)
		brokertest.StartAll(c.Nodes...)
		return c.Nodes
	}
	t.Run("from Kafka", func(t *testing.T) { moveJavaGroups(t, startKafkaSource(t), startCluster(t)[0]) })
	t.Run("from Millrace", func(t *testing.T) { moveJavaGroups(t, startCluster(t), startCluster(t)[0]) })
}

// moveJavaGroups moves a group of each protocol. A Java consumer validates the leader epoch of its
// committed offset, so the source first goes through some elections.
func moveJavaGroups(t *testing.T, source []*server, target *server) {
	const leaderEpoch = 7
	protocols := []string{"classic", "consumer"} // each is also the name of a group
	there := brokertest.Tool{T: t, Program: millrace}.With("-b", source[0].Kafka)
	here := brokertest.Tool{T: t, Program: millrace}.With("-b", target.Kafka)
	admin := kadm.NewClient(source[0].Client(brokertest.FastRetries()...))
	there.Must(0, "topic create orders -p 1 -r 1")
	raiseLeaderEpoch(t, source, admin, "orders", leaderEpoch)

	numbers := func(from, to int) (lines string) {
		for i := from; i < to; i++ {
			lines += fmt.Sprintln(i)
		}
		return lines
	}
	consume := func(at *server, from, to int) {
		t.Helper()
		for _, protocol := range protocols {
			var out bytes.Buffer
			run(t, 2*time.Minute, nil, &out, java(kafkaJars, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", at.Kafka,
				"--topic", "orders", "--group", protocol, "--command-property", "group.protocol="+protocol, "--from-beginning", "--max-messages", itoa(to-from))...)
			if out.String() != numbers(from, to) {
				t.Fatalf("the group %s has read %q, want the records from %d to %d", protocol, out.String(), from, to-1)
			}
		}
	}
	here.Must(0, "link create old --from "+source[0].Kafka)
	there.Succeed(numbers(0, 40), "produce", "orders")
	consume(source[0], 0, 40)
	admin = kadm.NewClient(source[0].Client()) // the restarts have closed the connections of the first one
	for _, group := range protocols {
		if offsets, err := admin.FetchOffsets(t.Context(), group); err != nil || offsets["orders"][0].LeaderEpoch < leaderEpoch {
			t.Fatalf("the group %s has committed %+v at the source: %v", group, offsets, err)
		}
	}
	there.Succeed(numbers(40, 70), "produce", "orders")
	here.Must(0, "link wait old")
	consume(target, 40, 70)

	there.Succeed(numbers(70, 100), "produce", "orders")
	there.Must(0, "group seek classic --topic orders --to 5 --yes")
	there.Must(0, "group seek consumer --topic orders --to 95 --yes")
	here.Must(0, "link wait old")
	here.Until(0, "link status old", protocols...)
	consume(target, 70, 100)
}

// raiseLeaderEpoch restarts the only replica of a topic's first partition until it has an epoch.
func raiseLeaderEpoch(t *testing.T, nodes []*server, admin *kadm.Client, topic string, leaderEpoch int32) {
	for range leaderEpoch + 1 {
		var p kadm.PartitionDetail
		wait.For(t, "a leader of "+topic, func() bool {
			topics, _ := admin.ListTopics(t.Context(), topic) // without a response there is no leader
			p = topics[topic].Partitions[0]
			return p.Leader > 0
		})
		if p.LeaderEpoch >= leaderEpoch {
			return
		}
		nodes[p.Leader-1].Restart()
	}
	t.Fatal("restarts do not raise the leader epoch")
}
