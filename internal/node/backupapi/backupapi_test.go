package backupapi

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/meta"
)

// Only a super user gets the keys of users and the passwords in settings.
func TestSecretsAreLeftOutWithoutASuperUser(t *testing.T) {
	broker := meta.Resource{Type: meta.BrokerResource, Name: "1"}
	im, err := meta.Empty().Apply(append(meta.Bootstrap("c"),
		meta.ScramSecretRecord{Secret: []byte("secret of the cluster")},
		meta.TokenRecord{Token: meta.Token{ID: "secret of a token"}},
		meta.ScramCredentialRecord{User: "alice", Credential: meta.ScramCredential{Mechanism: 1, Iterations: 4096, StoredKey: []byte("secret of alice")}},
		meta.ConfigRecord{Resource: broker, Name: "listener.name.ssl.ssl.keystore.password", Value: "secret of the keystore"},
		meta.ConfigRecord{Resource: broker, Name: "plugin.token", Value: "secret of a plugin"},
		meta.ConfigRecord{Resource: broker, Name: "log.retention.ms", Value: "123456"},
	), 0)
	if err != nil {
		t.Fatal(err)
	}
	for secrets, want := range map[bool]int{true: 5, false: 0} {
		b := AppendResponse(nil, im, -1, secrets)
		if n := bytes.Count(b, []byte("secret of")); n != want || (b[10] == 0) != secrets || !bytes.Contains(b, []byte("123456")) {
			t.Errorf("secrets %v: the response has %d of them: %q", secrets, n, b)
		}
	}
	if b := AppendResponse(nil, im, im.Index(), true); len(b) != responseHead {
		t.Errorf("a client that has the image gets %d bytes", len(b))
	}
}
