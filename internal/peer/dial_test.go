package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/security/sasl"
)

// A node that does not speak TLS yet is reached without it. It gets neither a login nor a password.
func TestAnOlderNodeGetsNoPasswordInClearText(t *testing.T) {
	o := newOther(t, "127.0.0.1:0")
	received := make(chan string, 1)
	go func() {
		first, err := o.listener.Accept()
		if err != nil {
			return
		}
		_ = first.Close() // as after a frame that makes no sense
		second, err := o.listener.Accept()
		if err != nil {
			return
		}
		defer second.Close()
		all, _ := io.ReadAll(second)
		received <- string(all)
	}()
	d := &Dialer{
		TLS:   func(string) *tls.Config { return &tls.Config{InsecureSkipVerify: true} },
		Login: plainLogin,
		Plain: func() bool { return true },
	}
	conn, err := d.Dial(t.Context(), o.listener.Addr().String(), 10*time.Second, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(conn, "frame"); err != nil {
		t.Error(err)
	}
	_ = conn.Close()
	if got := <-received; got != "frame" {
		t.Errorf("the node receives %q", got)
	}
}

// A node that accepts connections and never answers does not hold up the caller.
func TestALoginHasATimeLimit(t *testing.T) {
	o := newOther(t, "127.0.0.1:0")
	var failed *SetupError
	d := &Dialer{Login: plainLogin, Failed: func(err *SetupError) { failed = err }}
	conn, err := d.Dial(t.Context(), o.listener.Addr().String(), 50*time.Millisecond, nil)
	if conn != nil || failed == nil || !errors.Is(err, failed) {
		t.Errorf("%v, %v, reported: %v", conn, err, failed)
	}
}

func plainLogin(context.Context, string) (sasl.Client, error) {
	return &sasl.PlainClient{User: "node", Password: "secret"}, nil
}

// A refused connection means that a node has died, and a closed one that it has no logins yet.
func TestErrorsOfAKDCAreNotThoseOfTheNode(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, cause := range []error{syscall.ECONNREFUSED, io.EOF} {
		var failed *SetupError
		d := &Dialer{Plain: func() bool { return true }, Failed: func(err *SetupError) { failed = err },
			Login: func(context.Context, string) (sasl.Client, error) { return nil, cause }}
		if _, err := d.Dial(t.Context(), l.Addr().String(), time.Minute, nil); err == nil || errors.Is(err, cause) || failed == nil {
			t.Errorf("%v: %v, reported as %v", cause, err, failed)
		}
	}
}
