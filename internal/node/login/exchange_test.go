package login

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/netio"
)

// whoami answers each admitted request with the principal of its connection.
type whoami struct{ ls *Listeners }

func (w whoami) Opened(c *netio.Conn) {
	st := new(State)
	c.Context = st
	w.ls.Opened(c, st)
}

func (w whoami) Frame(c *netio.Conn, r *netio.Reply) {
	if st := c.Context.(*State); w.ls.Admit(c, st, r) {
		r.Buf = append(r.Buf, st.Principal.String()...)
		r.Send()
	}
}

func (w whoami) Closed(c *netio.Conn, _ error) { w.ls.Closed(c.Context.(*State)) }

func TestOnlyAuthenticatedConnectionsAreAdmitted(t *testing.T) {
	c, err := config.Load("", []string{"listeners=SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`})
	if err != nil {
		t.Fatal(err)
	}
	ls, err := Open(Options{Config: c, Log: slog.New(slog.DiscardHandler), NowOn: func(*netio.Conn) int64 { return 1 },
		API: func(int16) (string, int16, int16) { return "any", 0, 1 }})
	if err != nil {
		t.Fatal(err)
	}
	defer ls.Close()
	server, err := netio.Listen(netio.Options{Shared: true,
		Listeners: []netio.Listener{{Name: "SASL_PLAINTEXT", Host: "127.0.0.1"}, {Name: "PLAINTEXT", Host: "127.0.0.1"}}}, whoami{ls})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	// ask authenticates if there is a password, and returns the answer to a request.
	ask := func(listener string, password sasl.Secret) string {
		conn, err := net.Dial("tcp", server.Addr(listener).String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		if password != "" {
			if err := sasl.Login(conn, &sasl.PlainClient{User: "alice", Password: password}); err != nil {
				return err.Error()
			}
		}
		metadata := []byte{0, 0, 0, 10, 0, 3, 0, 0, 0, 0, 0, 1, 255, 255} // size and header
		if _, err := conn.Write(metadata); err != nil {
			t.Fatal(err)
		}
		var size [4]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			return err.Error()
		}
		answer := make([]byte, size[3])
		if _, err := io.ReadFull(conn, answer); err != nil {
			t.Fatal(err)
		}
		return string(answer)
	}
	for _, test := range []struct{ listener, password, want string }{
		{"PLAINTEXT", "", "User:ANONYMOUS"},
		{"SASL_PLAINTEXT", "secret", "User:alice"},
		{"SASL_PLAINTEXT", "wrong", "Invalid username or password"},
		{"SASL_PLAINTEXT", "", "EOF"},
	} {
		if got := ask(test.listener, sasl.Secret(test.password)); !strings.Contains(got, test.want) {
			t.Errorf("%s with the password %q: got %s, want %s", test.listener, test.password, got, test.want)
		}
	}
}
