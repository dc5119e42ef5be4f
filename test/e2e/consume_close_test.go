package e2e

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client/leave"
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
	leave.Close(kc, time.Hour, abort)
	if lifetime.Err() != context.Canceled {
		t.Errorf("Close has waited for the end of the client's context: %v", lifetime.Err())
	}
}

// A member that does not leave its group delays the next one until its session ends.
func TestCloseLeavesTheGroupAfterConnectionsWereReset(t *testing.T) {
	t.Parallel()
	node := start(t, t.TempDir(), 0, "group.initial.rebalance.delay.ms=0")
	brokertest.Produce(t, node.Client(kgo.AllowAutoTopicCreation()), &kgo.Record{Topic: "t"})
	lifetime, abort := context.WithTimeout(t.Context(), wait.Limit)
	defer abort()
	const deadSeed = "dead.test:9092"
	var resetUntil atomic.Int64
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == deadSeed {
			return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		}
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return resettable{conn, &resetUntil}, err
	}
	kc, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka, deadSeed), kgo.WithContext(lifetime), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
		kgo.DisableAutoCommit(), kgo.Dialer(dial))
	if err != nil {
		t.Fatal(err)
	}
	if err := kc.PollFetches(lifetime).Err(); err != nil {
		t.Fatal(err)
	}
	resetUntil.Store(time.Now().Add(1200 * time.Millisecond).UnixNano()) // longer than two pings
	leave.Close(kc, time.Hour, abort)
	groups, err := kadm.NewClient(node.Client()).DescribeGroups(bounded(t), "g")
	if err != nil || groups["g"].State != "Empty" {
		t.Errorf("the group is %s: %v", groups["g"].State, err)
	}
}

// resettable is a connection whose writes fail until a time, in nanoseconds since 1970.
type resettable struct {
	net.Conn
	until *atomic.Int64
}

func (c resettable) Write(p []byte) (int, error) {
	if time.Now().UnixNano() < c.until.Load() {
		return 0, &net.OpError{Op: "write", Err: os.NewSyscallError("write", syscall.ECONNRESET)}
	}
	return c.Conn.Write(p)
}
