package membership

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestASlowLinkOrAFailedLookupDoesNotMeanThatTheCoordinatorIsDown(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener.Close()
	_, refused := net.Dial("tcp", listener.Addr().String())
	_, timedOut := net.DialTimeout("tcp", listener.Addr().String(), time.Nanosecond)
	unresolved := &net.OpError{Op: "dial", Err: &net.DNSError{Err: "server misbehaving"}}
	for err, want := range map[error]bool{
		refused:                      true,
		kerr.CoordinatorNotAvailable: true,
		unresolved:                   false,
		timedOut:                     false,
		context.DeadlineExceeded:     false,
		io.EOF:                       false,
	} {
		if !CoordinatorLost(err) || CoordinatorDown(err) != want {
			t.Errorf("%v: lost is %v, and down is %v", err, CoordinatorLost(err), CoordinatorDown(err))
		}
	}
}
