package client

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type failingBroker struct {
	err      error
	requests int
}

func (b *failingBroker) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	b.requests++
	return nil, b.err
}

func TestOnlyABrokenConnectionRepeatsARequest(t *testing.T) {
	refused := &net.OpError{Op: "dial", Addr: &net.TCPAddr{}, Err: syscall.ECONNREFUSED}
	for err, want := range map[error]int{nil: 1, io.EOF: 3, refused: 1, context.DeadlineExceeded: 1, kerr.SaslAuthenticationFailed: 1} {
		b := &failingBroker{err: err}
		if _, got := Retrying(b).Request(t.Context(), kmsg.NewPtrMetadataRequest()); !errors.Is(got, err) || b.requests != want {
			t.Errorf("%v: %d requests and %v, want %d", err, b.requests, got, want)
		}
	}
}
