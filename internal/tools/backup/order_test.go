package backup

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
	"github.com/millrace/millrace/wire"
)

// attach returns a node for the requests to a cluster.
func attach(t *testing.T, k *kafkatest.Cluster) *node {
	n := &node{t: t, address: k.Addr()}
	n.client = n.connect()
	n.Client = kadm.NewClient(n.client)
	return n
}

// idAt returns a transactional id whose coordinator is a node.
func (n *node) idAt(coordinator int32) (id string) {
	count := 0
	wait.For(n.t, "a transactional id", func() bool {
		count++
		id = fmt.Sprint("id", count)
		found := n.FindTxnCoordinators(n.t.Context(), id)[id]
		return found.Err == nil && found.NodeID == coordinator
	})
	return id
}

// Each record is committed to mid by way of node 1, and then to out by way of node 2. The requests
// for offsets reach node 2 late.
func TestATransactionIsNotRestoredWithoutTheEarlierOnes(t *testing.T) {
	t.Parallel()
	for protocol, versions := range map[string]*kversion.Versions{"newer": kversion.Stable(), "older": kversion.V3_6_0()} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			k := kafkatest.Start(t, kafkatest.Brokers(2), kafkatest.Properties("transaction.state.log.num.partitions=4"))
			n := attach(t, k)
			dir := t.TempDir()
			topics := []string{"mid", "out"}
			var producers []*kgo.Client
			for i, topic := range topics {
				k.CreateTopic(topic, 1)
				k.MoveLeader(topic, 0, i+1)
				producers = append(producers, n.connect(kgo.TransactionalID(n.idAt(int32(i+1))), kgo.MaxVersions(versions), kgo.ProducerLinger(0)))
			}
			load, stop := context.WithCancel(t.Context())
			var pipeline sync.WaitGroup
			defer pipeline.Wait()
			defer stop()
			passed := make(chan struct{})
			pipeline.Go(func() {
				for load.Err() == nil {
					for i, p := range producers {
						err := begin(t.Context(), p, &kgo.Record{Topic: topics[i], Key: []byte(topics[i])})
						if err == nil {
							err = p.EndTransaction(t.Context(), kgo.TryCommit)
						}
						if err != nil {
							t.Error(err)
							return
						}
					}
					select {
					case passed <- struct{}{}:
					default:
					}
				}
			})
			k.WaitForCommittedRecords("out", 1)
			// A request is late by two commits. A pause of the coordinators shortens that.
			late := func(frame []byte) {
				limit := time.After(100 * time.Millisecond)
				for i := 0; i < 3 && (frame[5] == byte(wire.KeyListOffsets) || frame[5] == byte(wire.KeyOffsetForLeaderEpoch)); i++ {
					select {
					case <-passed:
					case <-limit:
						return
					}
				}
			}
			s, _, err := n.save(t.Context(), dir, func(o *Options) {
				o.Source = n.connect(kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
					conn, err := o.Connect(ctx, address)
					if address == k.Addrs()[1] {
						conn = hookedConn{conn, late}
					}
					return conn, err
				}))
			})
			must(t, err)
			if !s.Complete || len(s.Lacks) > 0 {
				t.Fatalf("the backup lacks %q", s.Lacks)
			}
			stop()
			data := filepath.Join(t.TempDir(), "data")
			must(t, restoreTo(t, dir, data))
			got := serve(t, data).read()
			if mid, out := strings.Count(got, ":mid="), strings.Count(got, ":out="); out == 0 || (mid != out && mid != out+1) {
				t.Errorf("mid has %d records, and out has %d", mid, out)
			}
		})
	}
}
