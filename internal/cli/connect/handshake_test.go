package connect

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/client"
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
		if f := compare(test.security, "broker:9092", &client.Offer{Mechanisms: strings.Fields(test.offered)}); !strings.Contains(f.Hint, test.want) {
			t.Errorf("%s: the hint is %q, want %q", f.Message, f.Hint, test.want)
		}
	}
}
