package certs

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"strings"
	"testing"
)

// A damaged file may ask for any number of iterations. It must not keep a start waiting.
func TestCostlyPasswordsAreRefused(t *testing.T) {
	der := func(v any) []byte {
		t.Helper()
		b, err := asn1.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	algorithm := func(id asn1.ObjectIdentifier, parameters any) pkix.AlgorithmIdentifier {
		return pkix.AlgorithmIdentifier{Algorithm: id, Parameters: asn1.RawValue{FullBytes: der(parameters)}}
	}
	type pbkdf2 struct {
		Salt       []byte
		Iterations int64
	}
	type scrypt struct {
		Salt                  []byte
		Cost, Block, Parallel int
	}
	aes := algorithm(asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 1, 42}, make([]byte, 16))
	damagedKey := func(derivation, aes pkix.AlgorithmIdentifier, size int) []byte {
		scheme := algorithm(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 13}, struct{ A, B pkix.AlgorithmIdentifier }{derivation, aes})
		sealed := der(struct {
			A pkix.AlgorithmIdentifier
			B []byte
		}{scheme, make([]byte, size)})
		return pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: sealed})
	}
	key := func(derivation pkix.AlgorithmIdentifier) []byte { return damagedKey(derivation, aes, 64) }
	cheap := algorithm(oidScrypt, scrypt{[]byte("salt"), 2, 1, 1})
	type sum struct {
		Mac struct {
			Algorithm pkix.AlgorithmIdentifier
			Digest    []byte
		}
		Salt       []byte
		Iterations int64
	}
	store := struct {
		Version int
		Content struct {
			ID   asn1.ObjectIdentifier
			Data asn1.RawValue
		}
		Sum sum
	}{Version: 3}
	store.Content.ID = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 1}
	store.Content.Data = asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: 0, IsCompound: true, Bytes: der(der([]int{}))}
	store.Sum = sum{Salt: []byte("salt"), Iterations: 1 << 31}
	store.Sum.Mac.Algorithm = pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 3, 14, 3, 2, 26}, Parameters: asn1.NullRawValue}
	store.Sum.Mac.Digest = make([]byte, 20)
	for name, test := range map[string]struct {
		store []byte
		want  string
	}{
		"PKCS12": {der(store), "2147483648 iterations"},
		"PBKDF2": {key(algorithm(oidPBKDF2, pbkdf2{[]byte("salt"), 1 << 31})), "2147483648 iterations"},
		"scrypt": {key(algorithm(oidScrypt, scrypt{[]byte("salt"), 1 << 24, 8, 1})), "more than 256 MiB"},

		"scrypt with large blocks":      {key(algorithm(oidScrypt, scrypt{[]byte("salt"), 2, 1 << 18, 16})), "more than 256 MiB"},
		"scrypt with a short IV":        {damagedKey(cheap, algorithm(aes.Algorithm, make([]byte, 15)), 64), "damaged"},
		"scrypt with a part of a block": {damagedKey(cheap, aes, 63), "damaged"},
	} {
		s := Stores{KeyStorePassword: "secret"}
		if _, err := s.Identities(test.store); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
