//go:build compat

package compat

import (
	"context"
	"errors"
	"flag"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

var (
	peer      = flag.Bool("kafka", false, "run the tests of transactions with Apache Kafka, which shows that they expect what Kafka does")
	txnNodes  = flag.Int("txn.nodes", 1, "brokers in the tests of transactions: 1 or 3")
	txnFaults = flag.Duration("txn.faults", 0, "pause between two faults in TestExactlyOnce, which restart and kill one broker after the other; 0 means none")
)

// quickAborts makes a coordinator look for late transactions five times a second instead of every
// ten seconds.
const quickAborts = "transaction.abort.timed.out.transaction.cleanup.interval.ms=200"

// txnBrokers are the brokers in a test of transactions. They keep their addresses.
type txnBrokers struct {
	t     *testing.T
	nodes []*server
	addr  string // addresses of all brokers, with commas between them
	admin *kadm.Client
}

// startTransactional starts the brokers for a test of transactions.
func startTransactional(t *testing.T, more ...string) *txnBrokers {
	t.Helper()
	b, settings := &txnBrokers{t: t}, []string{quickAborts, "group.initial.rebalance.delay.ms=0", "group.streams.initial.rebalance.delay.ms=0",
		// A new coordinator starts all sessions again, so a killed member must expire between two faults.
		"group.consumer.min.session.timeout.ms=6000", "group.consumer.session.timeout.ms=6000",
		"group.streams.min.session.timeout.ms=6000", "group.streams.session.timeout.ms=6000"}
	settings = append(settings, more...)
	switch {
	case *txnNodes > 1:
		c := newTrio(t, *peer, append(settings, "min.insync.replicas=2")...)
		c.found()
		b.nodes, b.addr = c.nodes[:], strings.Join(c.addresses, ",")
	case *peer:
		b.nodes = []*server{startKafka(t, t.TempDir(), settings...)}
		b.addr = b.nodes[0].Kafka
	default:
		at := brokertest.Addresses(t, 1)
		b.nodes = []*server{brokertest.NewNode(t, millrace, "--data-dir", t.TempDir()).Set(at.Settings(0)...).Set(settings...).StartAndAwait()}
		b.addr = at.Clients[0]
	}
	if *peer {
		warmUp(t, b.addr)
	}
	b.admin = kadm.NewClient(connect(t, b.addr))
	return b
}

// restart restarts all brokers, one after the other.
func (b *txnBrokers) restart() {
	b.t.Helper()
	for _, s := range b.nodes {
		if err := b.interrupt(b.t.Context(), s, false); err != nil {
			b.t.Fatal(err)
		}
	}
}

// interrupt stops or kills a broker, starts it again, and waits until all replicas are in sync.
func (b *txnBrokers) interrupt(ctx context.Context, s *server, kill bool) error {
	if kill {
		s.Kill()
	} else if err := s.Process.Stop(time.Minute); err != nil {
		return err
	}
	return errors.Join(brokerproc.StartAll(ctx, 3*time.Minute, s.Process), s.Process.Await(ctx, 3*time.Minute, func() bool { return allInSync(ctx, b.admin) }))
}

// allInSync reports whether each partition of each topic has a leader and all its replicas in sync.
func allInSync(ctx context.Context, admin *kadm.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	topics, err := admin.ListTopicsWithInternal(ctx)
	behind := err != nil || topics.Error() != nil
	topics.EachPartition(func(p kadm.PartitionDetail) {
		behind = behind || p.Err != nil || p.Leader < 0 || len(p.ISR) < len(p.Replicas)
	})
	return !behind
}

// disturb interrupts the brokers until the end of the test: first it restarts each of them, then it
// kills each of them, and so on.
func (b *txnBrokers) disturb() {
	if *txnFaults == 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background()) // that of the test ends before its cleanups
	var ended sync.WaitGroup
	ended.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-ctx.Done():
				b.t.Logf("%d faults of brokers", n)
				return
			case <-time.After(*txnFaults):
			}
			if err := b.interrupt(ctx, b.nodes[n%len(b.nodes)], n/len(b.nodes)%2 == 1); err != nil && ctx.Err() == nil {
				b.t.Error(err)
				return
			}
		}
	})
	b.t.Cleanup(func() { cancel(); ended.Wait() })
}
