package broker

import (
	"crypto/ed25519"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

func TestProviderWithdrawsItsOnlyKey(t *testing.T) {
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
