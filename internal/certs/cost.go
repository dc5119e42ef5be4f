package certs

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
)

// Limits of the work that a store or an encrypted key may ask for before its password can be checked.
// keytool and openssl write less than a hundredth of them, but a damaged file may have any number.
const (
	maxIterations        = 10_000_000
	maxIterationsOfStore = 4 * maxIterations // of all its parts together
	maxMemory            = 256 << 20         // of scrypt, in bytes
)

var (
	oidPBKDF2 = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}
	oidScrypt = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 11591, 4, 11}
)

// checkKeyCost checks an encrypted key in PKCS#8. A key that cannot be parsed is left to the decoder.
func checkKeyCost(der []byte) error {
	var key encryptedKey
	if _, err := asn1.Unmarshal(der, &key); err != nil {
		return nil
	}
	return checkDerivation(key.Algorithm)
}

func tooManyIterations(n int) error {
	return fmt.Errorf("it asks for %d iterations to check the password, and at most %d are made; the file may be damaged", n, maxIterations)
}

// checkDerivation checks how an algorithm of PKCS#5 derives its key from the password.
func checkDerivation(a pkix.AlgorithmIdentifier) error {
	var scheme struct{ Derivation, Cipher pkix.AlgorithmIdentifier }
	if _, err := asn1.Unmarshal(a.Parameters.FullBytes, &scheme); err != nil {
		return nil
	}
	parameters := scheme.Derivation.Parameters.FullBytes
	switch d := scheme.Derivation.Algorithm; {
	case d.Equal(oidPBKDF2):
		var p struct {
			Salt       []byte
			Iterations int
			Length     int                      `asn1:"optional"`
			Hash       pkix.AlgorithmIdentifier `asn1:"optional"`
		}
		if _, err := asn1.Unmarshal(parameters, &p); err == nil && p.Iterations > maxIterations {
			return tooManyIterations(p.Iterations)
		}
	case d.Equal(oidScrypt):
		var p struct {
			Salt                  []byte
			Cost, Block, Parallel int
			Length                int `asn1:"optional"`
		}
		if _, err := asn1.Unmarshal(parameters, &p); err == nil && (p.Block < 1 || p.Cost > maxMemory/128/p.Block || p.Parallel > 16) {
			return fmt.Errorf("it asks for more than %d MiB of memory to check the password; the file may be damaged", maxMemory>>20)
		}
	}
	return nil
}
