package e2e

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The commands log in with a delegation token after a kill, and after a restore with the same key.
func TestDelegationTokensSurviveAKillAndARestore(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	first := filepath.Join(root, "first")
	restored := filepath.Join(root, "restored")
	backup := filepath.Join(root, "backup")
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

func TestUserDeleteNamesTokensAndEndsThemOnRequest(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := newBroker(t, "--secure", "--data-dir", dir).
		Set("listeners=SASL_SSL://127.0.0.1:0", "millrace.admin.listener=off", "delegation.token.secret.key=a key").StartAndAwait()
	ca := filepath.Join(dir, "millrace-secure-ca.pem")
	password := strings.TrimSpace(strings.TrimPrefix(testfile.Read(t, dir, "millrace-secure-users"), "admin:"))
	as := func(user, password, more string) brokertest.Tool {
		return commands(t, "-b", b.Kafka, "--tls-ca", ca, "--command-config", testfile.Temp(t, "login.properties", fmt.Sprintf(
			"security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"+
				"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q%s;\n", user, password, more)))
	}
	admin := as("admin", password, "")
	tokenOf := func(user string) (kadm.DelegationToken, *kgo.Client) {
		admin.Succeed("a long secret\n", "user", "add", user, "--password-file", "/dev/stdin")
		client := b.Client(kgo.DialTLSConfig(&tls.Config{RootCAs: certtest.Roots(t, ca)}), kgo.SASL(scram.Auth{User: user, Pass: "a long secret"}.AsSha512Mechanism()))
		token, err := kadm.NewClient(client).CreateDelegationToken(bounded(t), kadm.CreateDelegationToken{})
		if err != nil {
			t.Fatal(err)
		}
		return token, client
	}
	with := func(token kadm.DelegationToken) brokertest.Tool {
		return as(token.TokenID, base64.StdEncoding.EncodeToString(token.HMAC), ` tokenauth="true"`)
	}
	alice, _ := tokenOf("alice")
	bob, ofBob := tokenOf("bob")

	revoke := &kmsg.ExpireDelegationTokenRequest{HMAC: []byte(alice.TokenID), ExpiryPeriodMillis: delegation.RevokePeriod}
	if r, err := revoke.RequestWith(bounded(t), ofBob); err != nil || r.ErrorCode != kerr.DelegationTokenAuthorizationFailed.Code {
		t.Errorf("bob ends the token of alice: %+v, %v", r, err)
	}
	list := &kmsg.DescribeDelegationTokenRequest{Owners: []kmsg.DescribeDelegationTokenRequestOwner{{PrincipalType: delegation.HolderType, PrincipalName: "alice"}}}
	if r, err := list.RequestWith(bounded(t), ofBob); err != nil || r.ErrorCode != kerr.DelegationTokenAuthorizationFailed.Code {
		t.Errorf("bob lists the tokens of alice: %+v, %v", r, err)
	}

	admin.Must(0, "user delete alice --yes", "deleted alice", alice.TokenID, "--end-tokens")
	admin.Must(0, "user delete alice --if-exists --end-tokens --dry-run", "would end the delegation token "+alice.TokenID)
	with(alice).Must(0, "topic list")
	admin.Must(0, "user delete alice --if-exists --end-tokens --yes", "ended the delegation token "+alice.TokenID)
	with(alice).Must(6, "topic list", "refused the delegation token")
	with(bob).Must(0, "topic list")
	admin.Must(0, "user delete bob --end-tokens --yes -o json", bob.TokenID, `"ended": true`)
	with(bob).Must(6, "topic list", "refused the delegation token")
}
