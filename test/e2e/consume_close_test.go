package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client/membership"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

func TestCloseDoesNotWaitForAStoppedCluster(t *testing.T) {
	t.Parallel()
	node := start(t, t.TempDir(), 0, "group.initial.rebalance.delay.ms=0")
	brokertest.Produce(t, node.Client(kgo.AllowAutoTopicCreation()), &kgo.Record{Topic: "t"})
	lifetime, abort := context.WithTimeout(t.Context(), wait.Limit)
	defer abort()
	kc, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka), kgo.WithContext(lifetime), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
		kgo.DisableAutoCommit(), kgo.RequestRetries(1<<30), kgo.RetryTimeout(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := kc.PollFetches(lifetime).Err(); err != nil {
		t.Fatal(err)
	}
	node.Stop()
	membership.Close(kc, time.Hour, abort)
	if lifetime.Err() != context.Canceled {
		t.Errorf("Close has waited for the end of the client's context: %v", lifetime.Err())
	}
}
