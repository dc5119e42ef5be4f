package peer

import (
	"crypto/tls"
	"errors"
	"io"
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
		Login: func() sasl.Client { return &sasl.PlainClient{User: "node", Password: "secret"} },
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
	d := &Dialer{Login: func() sasl.Client { return &sasl.PlainClient{User: "node", Password: "secret"} }, Failed: func(err *SetupError) { failed = err }}
	conn, err := d.Dial(t.Context(), o.listener.Addr().String(), 50*time.Millisecond, nil)
	if conn != nil || failed == nil || !errors.Is(err, failed) {
		t.Errorf("%v, %v, reported: %v", conn, err, failed)
	}
}
