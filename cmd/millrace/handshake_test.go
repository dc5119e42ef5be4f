package main

import (
	"crypto/x509/pkix"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// Each failed handshake has a sentence with its cause, and a remedy.
func TestFailedHandshakesAreExplained(t *testing.T) {
	t.Parallel()
	own, other := certtest.NewNamedAuthority(t, "own"), certtest.NewNamedAuthority(t, "other")
	expired, err := own.Issue(pkix.Name{CommonName: "broker"}, []string{"localhost", "127.0.0.1"}, time.Now().AddDate(-11, 0, 0)) // valid for ten years
	if err != nil {
		t.Fatal(err)
	}
	listeners := []struct{ name, protocol, store string }{
		{"login", "SASL_SSL", own.Keystore("broker.pem", "broker", "localhost")},
		{"expired", "SSL", testfile.Temp(t, "expired.pem", expired)},
		{"elsewhere", "SSL", own.KeystoreFor("elsewhere.pem", pkix.Name{}, "kafka.example.com")},
		{"mutual", "SSL", own.Keystore("mutual.pem", "broker", "localhost")},
	}
	ca := own.File
	users := testfile.Temp(t, "users", "alice:secret")
	settings := []string{"sasl.enabled.mechanisms=SCRAM-SHA-512", "millrace.first.users.file=" + users, "listener.name.mutual.ssl.client.auth=required", "ssl.truststore.location=" + ca}
	var addresses, protocols []string
	for _, l := range listeners {
		addresses = append(addresses, strings.ToUpper(l.name)+"://127.0.0.1:0")
		protocols = append(protocols, strings.ToUpper(l.name)+":"+l.protocol)
		settings = append(settings, "listener.name."+l.name+".ssl.keystore.location="+l.store)
	}
	settings = append(settings, "listeners="+strings.Join(addresses, ","), "listener.security.protocol.map="+strings.Join(protocols, ","))
	server := startServer(t, t.TempDir(), settings...)
	at := map[string]string{}
	address := regexp.MustCompile(`([A-Z]+)://(127\.0\.0\.1:[1-9]\d*)`)
	wait.For(t, "the addresses in the banner, which follows the ports file", func() bool {
		for _, m := range address.FindAllStringSubmatch(server.Log(), -1) {
			at[m[1]] = m[2]
		}
		return len(at) >= len(listeners)
	})

	commands := withEnv(t, append(os.Environ(), connect.PasswordVariable+"=secret"))
	login := []string{"--tls-ca", ca, "--sasl-user", "alice"}
	certificate := own.KeystoreFor("client.pem", pkix.Name{CommonName: "client"})
	for _, c := range []struct {
		listener string
		flags    []string
		want     string // "": the command succeeds
		hint     string
	}{
		{"LOGIN", login, "", ""},
		{"MUTUAL", []string{"--tls-ca", ca, "--tls-cert", certificate, "--tls-key", certificate}, "", ""},
		{"EXPIRED", []string{"--tls-ca", ca}, "expired on", "new certificate"},
		{"ELSEWHERE", []string{"--tls-ca", ca}, "the certificate is for kafka.example.com, not for 127.0.0.1", "these names"},
		{"LOGIN", []string{"--tls-ca", other.File, "--sasl-user", "alice"}, `issued by "CN=own", which this command does not trust`, "--tls-ca"},
		{"MUTUAL", []string{"--tls-ca", ca}, "refused the certificate", "--tls-cert"},
		{"LOGIN", nil, "SASL_SSL with SCRAM-SHA-512, and this command connects without TLS", "--tls-ca"},
		{"LOGIN", []string{"--tls-ca", ca}, "does not log in", "--sasl-user"},
		{"LOGIN", append([]string{"--sasl-mechanism", "PLAIN"}, login...), "logs in with PLAIN", "--sasl-mechanism SCRAM-SHA-512"},
		{"LOGIN", []string{"--tls-ca", ca, "--sasl-user", "bob"}, `refused the login of user "bob"`, "password"},
		{"EXPIRED", login, "expired on", "new certificate"},
	} {
		_, said, code := commands.With(c.flags...).Run("", "topic", "list", "-b", at[c.listener])
		message, hint, _ := strings.Cut(said, "hint: ")
		if (code == 0) != (c.want == "") || !strings.Contains(message, c.want) || !strings.Contains(hint, c.hint) {
			t.Errorf("%s %v: exit code %d\n%s\nwant %q with the hint %q", c.listener, c.flags, code, said, c.want, c.hint)
		}
	}

	// The load generator has a client of its own.
	const load = "bench run --rate 100 --duration 1s --warmup 0s --idle-connections 3 --churn 5 --live off -b "
	out, said, _ := commands.With(login...).Run("", strings.Fields(load+at["LOGIN"])...) // the exit code depends on the load of this machine
	if !strings.Contains(out, "100 attempted = 100 acked + 0 failed; 100 consumed") {
		t.Errorf("bench run:\n%s%s", out, said)
	}
}
