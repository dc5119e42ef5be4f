package e2e

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The commands log in with a delegation token after a kill, and after a restore with the same key.
func TestDelegationTokensSurviveAKillAndARestore(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	first, restored, backup := filepath.Join(root, "first"), filepath.Join(root, "restored"), filepath.Join(root, "backup")
	serve := func(dir, key string) *broker {
		return newBroker(t, "--secure", "--data-dir", dir).
			Set("listeners=SASL_SSL://127.0.0.1:0", "millrace.admin.listener=off", "delegation.token.secret.key="+key).StartAndAwait()
	}
	b := serve(first, "first key")
	ca := filepath.Join(first, "millrace-secure-ca.pem")
	password := strings.TrimSpace(strings.TrimPrefix(testfile.Read(t, first, "millrace-secure-users"), "admin:"))
	admin := kadm.NewClient(b.Client(kgo.DialTLSConfig(&tls.Config{RootCAs: certtest.Roots(t, ca)}),
		kgo.SASL(scram.Auth{User: "admin", Pass: password}.AsSha512Mechanism())))
	token, err := admin.CreateDelegationToken(bounded(t), kadm.CreateDelegationToken{})
	if err != nil {
		t.Fatal(err)
	}
	secret := base64.StdEncoding.EncodeToString(token.HMAC)
	properties := testfile.Temp(t, "token.properties", fmt.Sprintf("security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n"+
		"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q tokenauth=\"true\";\n", token.TokenID, secret))
	withToken := func(b *broker, code int, line string, texts ...string) {
		t.Helper()
		said := commands(t).Must(code, fmt.Sprintf("%s -b %s --command-config %s --tls-ca %s", line, b.Kafka, properties, ca), texts...)
		if strings.Contains(said, secret) || strings.Contains(said, token.TokenID) {
			t.Errorf("%s prints the token: %s", line, said)
		}
	}
	b.KillAndRestart()
	withToken(b, 0, "topic create orders")
	withToken(b, 0, "backup "+backup+" --authority "+filepath.Join(first, "millrace-secure-authority.pem"))
	b.Stop()

	commands(t).Must(0, "restore "+backup+" --data-dir "+restored)
	b = serve(restored, "another key")
	withToken(b, 6, "topic list", "refused the delegation token")
	b.Stop()
	withToken(serve(restored, "first key"), 0, "topic list", "orders")
}
