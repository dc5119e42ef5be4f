package migrate

import (
	"context"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

func TestATrimmedPartitionIsCopiedBesideAnUnreachableLeader(t *testing.T) {
	k := kafkatest.Start(t, kafkatest.Brokers(3))
	k.CreateTopic("t", 2)
	k.MoveLeader("t", 0, 1)
	k.MoveLeader("t", 1, 2)
	k.Produce("t", kafkatest.Record{Value: "deleted"}, kafkatest.Record{Value: "kept"})
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	trimmed, err := kadm.NewClient(connect(t, k.Addrs()[0])).DeleteRecords(ctx, kadm.Offsets{"t": {0: {Topic: "t", At: 1}}})
	must(t, err)
	must(t, trimmed.Error())

	withoutBroker2 := func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == k.Addrs()[1] {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	m, err := OpenMirror(ctx, MirrorOptions{Source: connect(t, k.Addrs()[0], kgo.Dialer(withoutBroker2)), Timeout: time.Minute,
		Dir: t.TempDir(), Topics: []string{"t"}, Log: slog.New(slog.DiscardHandler), Note: func(string) {}})
	must(t, err)
	ended := make(chan error)
	go func() { ended <- m.Run(ctx, false) }()
	defer func() {
		cancel()
		<-ended
		must(t, m.Close())
	}()
	wait.For(t, "the record of the reachable leader", func() bool {
		records, _, _ := m.Progress()
		return records > 0
	})
}
