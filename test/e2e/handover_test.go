package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The producers have no idempotence, so the log shows each retry of a stored record. The long session
// keeps a busy machine from causing a failover.
func TestPlannedLeaderChangesLoseAndDuplicateNothing(t *testing.T) {
	t.Parallel()
	program := binary.Path(t)
	c := brokertest.NewCluster(t, program, make([]string, 3), "broker.session.timeout.ms=600000")
	c.Start(0, 1, 2)
	admin := kadm.NewClient(c.Client(brokertest.FastRetries()...))
	tool := brokertest.Tool{T: t, Program: program}.With("-b", c.At.Clients[0])
	tool.Must(0, "topic create t -p 3 -r 3")
	c.AwaitInSync(admin, "t")

	var sent atomic.Int64
	var producers sync.WaitGroup
	running, stop := context.WithCancel(t.Context())
	defer stop()
	for i := range int32(6) {
		client := c.Client(append(brokertest.FastRetries(), kgo.DisableIdempotentWrite(), kgo.ProducerLinger(0),
			kgo.RequiredAcks([]kgo.Acks{kgo.LeaderAck(), kgo.AllISRAcks()}[i%2]), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		producers.Go(func() {
			for running.Err() == nil {
				r := &kgo.Record{Topic: "t", Partition: i % 3, Value: fmt.Append(nil, sent.Add(1))}
				if err := client.ProduceSync(t.Context(), r).FirstErr(); err != nil && t.Context().Err() == nil {
					t.Errorf("record %s: %v", r.Value, err)
				}
			}
		})
	}
	t.Cleanup(producers.Wait)
	for _, change := range []func(){
		func() { tool.Until(0, "cluster demote 2", "leads nothing") },
		func() { tool.Until(0, "cluster promote 2") },
		c.Nodes[2].Stop,
	} {
		before := sent.Load()
		wait.For(t, "more records", func() bool { return sent.Load() > before+300 })
		change()
	}
	stop()
	producers.Wait()

	wait.ForNoError(t, "each record once", func() error {
		values := strings.Fields(tool.Must(0, "consume t -e"))
		stored := int64(len(values))
		slices.Sort(values)
		if distinct := int64(len(slices.Compact(values))); stored != distinct || distinct != sent.Load() {
			return fmt.Errorf("%d records are acknowledged, %d stored and %d distinct", sent.Load(), stored, distinct)
		}
		return nil
	})
}
