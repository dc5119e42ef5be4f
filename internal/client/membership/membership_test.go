package membership

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestNetworkErrorsMeanThatTheCoordinatorIsLost(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener.Close()
	_, refused := net.Dial("tcp", listener.Addr().String())
	_, timedOut := net.DialTimeout("tcp", listener.Addr().String(), time.Nanosecond)
	unresolved := &net.OpError{Op: "dial", Err: &net.DNSError{Err: "server misbehaving"}}
	for _, err := range []error{refused, kerr.CoordinatorNotAvailable, unresolved, timedOut, context.DeadlineExceeded, io.EOF} {
		if !CoordinatorLost(err) {
			t.Errorf("%v does not count as a lost coordinator", err)
		}
	}
}
