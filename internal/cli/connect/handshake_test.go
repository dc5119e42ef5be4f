package connect

import (
	"context"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/security/clientlogin"
)

func TestTheHintFitsTheSecretOfTheCommand(t *testing.T) {
	password := &client.Security{Login: true, Mechanism: "SCRAM-SHA-256"}
	token := &client.Security{Login: true, Mechanism: "SCRAM-SHA-256", Delegated: true}
	for _, test := range []struct {
		security      *client.Security
		offered, want string
	}{
		{password, "GSSAPI SCRAM-SHA-512", "use --sasl-mechanism SCRAM-SHA-512"},
		{password, "OAUTHBEARER PLAIN", "use --sasl-mechanism PLAIN"},
		{password, "GSSAPI", "after kinit"},
		{token, "GSSAPI PLAIN SCRAM-SHA-512", "use --sasl-mechanism SCRAM-SHA-512"},
		{token, "GSSAPI PLAIN", "needs a listener with SCRAM"},
		{new(client.Security), "GSSAPI SCRAM-SHA-512", "--sasl-user USER, or --sasl-mechanism GSSAPI"},
	} {
		if f := compare(test.security, "broker:9092", &clientlogin.Offer{Mechanisms: strings.Fields(test.offered)}); !strings.Contains(f.Hint, test.want) {
			t.Errorf("%s: the hint is %q, want %q", f.Message, f.Hint, test.want)
		}
	}
}

// The client dials again when a frozen broker has used up the time.
func TestALookUpAfterTheDeadlineIsNoUnknownHost(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	_, err := new(net.Dialer).DialContext(ctx, "tcp", "localhost:0")
	if f := cli.Explain(Unreachable([]string{"localhost:0"}, err)); f.Exit != cli.ExitTimeout {
		t.Errorf("%v gives %+v", err, f)
	}
	if message := client.Classify(err).Message; !strings.Contains(message, "no response from ") {
		t.Errorf("%v gives %q", err, message)
	}
}

func TestTheHintAfterAResetNamesOtherNodes(t *testing.T) {
	for _, cause := range []error{syscall.ECONNRESET, syscall.EPIPE} {
		f := cli.Explain(Unreachable([]string{"broker:9092"}, &net.OpError{Op: "read", Err: cause}))
		if f.Code != "unreachable" || !strings.Contains(f.Hint, "name other nodes with -b") {
			t.Errorf("%v gives %+v", cause, f)
		}
	}
}
