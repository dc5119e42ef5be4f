package fuzz

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
)

func FuzzJKSStore(f *testing.F) {
	for _, name := range []string{"keytool.jks", "trust.jks"} {
		b, err := os.ReadFile("../internal/security/certs/testdata/" + name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b, "secret")
		f.Add(b, "")
		f.Add(b[:len(b)/2], "secret")
	}
	blind.Fuzz(f, JKSStore)
}

func FuzzKeyStore(f *testing.F) {
	files, err := filepath.Glob("../internal/security/certs/testdata/*")
	if err != nil || len(files) == 0 {
		f.Fatal(files, err)
	}
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b, "secret")
		// Without a password a wrong MAC does not end the reading, so changed bytes reach the bags.
		if filepath.Ext(name) == ".p12" {
			f.Add(b, "")
		}
		// Only the first key of a text is decrypted, so each encryption needs a text of its own.
		if filepath.Base(name) == "keys-encrypted.pem" {
			for _, key := range bytes.Split(b, []byte("# "))[1:] {
				// The default of scrypt needs 16 MiB, so key-scrypt-cheap.pem takes its place.
				if !bytes.Contains(key, []byte("-scrypt")) {
					f.Add(key, "secret")
				}
			}
		}
	}
	blind.Fuzz(f, KeyStore)
}

func FuzzPrincipalRules(f *testing.F) {
	const subject = "CN=Duke,OU=ServiceUsers,O=Org,C=US"
	for _, rules := range []string{"DEFAULT", "", "RULE:^CN=(.*?),.*$/$1/L,DEFAULT", "RULE:.*/x/", `RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/U,RULE:a\/b/\$${n}/`, "RULE:(.)*/$1$1/", "RULE:[a-z]*/x/ , RULE:x/y/"} {
		f.Add(rules, subject)
	}
	blind.Fuzz(f, PrincipalRules)
}

// A store may ask for far more work than the budget of a target allows. That is no fault of the reader.
func TestKeyStoreSkipsCostlyDerivations(t *testing.T) {
	text, err := os.ReadFile("../internal/security/certs/testdata/keys-encrypted.pem")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range bytes.Split(text, []byte("# "))[1:] {
		KeyStore(t, key, "secret")
	}
}
