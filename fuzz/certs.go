package fuzz

import (
	"crypto/sha1" // the format prescribes SHA-1
	"encoding/binary"
	"slices"
	"unicode/utf16"

	"github.com/millrace/millrace/internal/security/certs"
)

// keytoolIterations is the number of iterations that keytool writes today. A store with more would
// exceed the budget of a target without a fault of the reader.
const keytoolIterations = 10_000

// JKSStore reads any bytes as a Java keystore. The sum at the end is made right, because the fuzzer
// cannot guess it. The store then has the same entries with and without the password.
func JKSStore(t T, store []byte, password string) {
	defer certs.LimitIterations(keytoolIterations)()
	defer budget(t, len(store)+len(password), 4<<20)()
	if _, err := certs.ParseJKS(store, password); err == nil && password != "" && len(store) < sha1.Size {
		t.Fatal("a store without a sum is accepted")
	}
	if len(store) < sha1.Size {
		return
	}
	secret := []byte{}
	for _, unit := range utf16.Encode([]rune(password)) {
		secret = binary.BigEndian.AppendUint16(secret, unit)
	}
	body := store[:len(store)-sha1.Size]
	sum := sha1.Sum(slices.Concat(secret, []byte("Mighty Aphrodite"), body))
	store = slices.Concat(body, sum[:])
	with, err := certs.ParseJKS(store, password)
	without, err2 := certs.ParseJKS(store, "")
	if (err == nil) != (err2 == nil) {
		t.Fatalf("with the password %v, without %v", err, err2)
	}
	if err != nil {
		return
	}
	if len(with.Keys) != len(without.Keys) || len(with.Trusted) != len(without.Trusted) {
		t.Fatalf("%d keys and %d certificates with the password, %d and %d without", len(with.Keys), len(with.Trusted), len(without.Keys), len(without.Trusted))
	}
	if list, err := with.Identities(password); err == nil && (len(list) == 0 || len(list) > len(with.Keys)) {
		t.Fatalf("%d of %d keys were decrypted", len(list), len(with.Keys))
	}
}

// KeyStore reads any bytes as a keystore and as a truststore, whatever their format is. Each key must
// have its certificate. Errors must be short, because they go into the log.
func KeyStore(t T, store []byte, password string) {
	defer certs.LimitIterations(keytoolIterations)()
	defer budget(t, len(store)+len(password), 16<<20)()
	s := certs.Stores{KeyStorePassword: password}
	list, err := s.Identities(store)
	for _, one := range list {
		if err == nil && (one.Leaf == nil || one.PrivateKey == nil || len(one.Certificate) == 0) {
			t.Fatal("a key has no certificate")
		}
	}
	trusted, err2 := certs.Trusted(store, password)
	if err2 == nil && len(trusted) == 0 {
		t.Fatal("a truststore without certificates is accepted")
	}
	for _, err := range []error{err, err2} {
		if err != nil && len(err.Error()) > 1000 {
			t.Fatalf("the error has %d bytes", len(err.Error()))
		}
	}
}

// PrincipalRules applies any rules to any subject of a certificate. A last rule DEFAULT names
// everybody, and changes no name that the other rules give.
func PrincipalRules(t T, rules, subject string) {
	defer budget(t, len(rules)+len(subject), 256<<20)()
	some, err := certs.ParseRules(rules)
	if err != nil {
		return
	}
	all, err := certs.ParseRules(rules + ",DEFAULT")
	if err != nil {
		t.Fatalf("%q is valid, but not with another rule behind: %v", rules, err)
	}
	name, ok := some.Name(subject)
	last, always := all.Name(subject)
	if !always || (ok && name != last) || (!ok && last != subject) {
		t.Fatalf("%q: %q is %q (%v), and with DEFAULT %q (%v)", rules, subject, name, ok, last, always)
	}
}
