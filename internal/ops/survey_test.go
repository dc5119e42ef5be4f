package ops

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client"
)

func TestAFinalTimeoutDoesNotHideARefusedAddress(t *testing.T) {
	var dials atomic.Int32
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		if dials.Add(1) <= 6 {
			return nil, &net.OpError{Op: "dial", Addr: &net.TCPAddr{}, Err: syscall.ECONNREFUSED}
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	kc, err := kgo.NewClient(kgo.Dialer(dial), kgo.RequestRetries(0))
	if err != nil {
		t.Fatal(err)
	}
	defer kc.Close()
	err = withCurrent(t.Context(), &client.Cluster{Client: kadm.NewClient(kc), Raw: kc, Timeout: time.Second}, nil)
	if !client.Is(err, client.Unreachable) {
		t.Errorf("after %d dials: %v", dials.Load(), err)
	}
}
