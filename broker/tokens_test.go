package broker

import (
	"crypto/ed25519"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/millrace/millrace/internal/config"
)

func TestProviderWithdrawsItsOnlyKey(t *testing.T) {
	t.Parallel()
	public, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	one, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: public, KeyID: "1"}}})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "keys.json")
	k := &tokenKeys{url: "file:" + file, refresh: time.Hour, log: slog.New(slog.DiscardHandler), ctx: t.Context(), fetches: new(sync.WaitGroup)}
	now := time.Now()
	for _, step := range []struct {
		text  string
		empty bool
	}{
		{string(one), false},
		{`{"error":"busy"}`, false}, // not a key set, so the key stays
		{`{"keys":[]}`, true},
		{string(one), false},
	} {
		if err := os.WriteFile(file, []byte(step.text), 0o600); err != nil {
			t.Fatal(err)
		}
		now = now.Add(time.Minute) // a file is read again long before the time for a provider
		k.current(now)
		k.fetches.Wait()
		if k.keys.Empty() != step.empty {
			t.Errorf("after %s the set is empty: %v", step.text, !step.empty)
		}
	}
}

func TestTruststoreInTheJAASLineAppliesToTheProvider(t *testing.T) {
	t.Parallel()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"keys":[]}`) }))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	defer s.Close()
	other := newAuthority(t)
	own := other.write("provider.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
	for file, trusted := range map[string]bool{own: true, other.file: false} {
		c, err := config.Load("", loginSettings("sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url="+s.URL,
			"sasl.oauthbearer.expected.issuer=id", "sasl.oauthbearer.expected.audience=kafka", "listener.name.login.oauthbearer.sasl.jaas.config="+
				`org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ssl.truststore.location="`+file+`";`))
		if err != nil {
			t.Fatal(err)
		}
		n := &Node{log: slog.New(slog.DiscardHandler), logins: newLogins()}
		l, err := n.newSASLListener(config.ScopeOf(c, "LOGIN"))
		if err != nil {
			t.Fatal(err)
		}
		n.logins.fetches.Wait()
		n.logins.end()
		if read := l.keys.keys != nil; read != trusted {
			t.Errorf("with %s the keys are read: %v", file, read)
		}
	}
}
