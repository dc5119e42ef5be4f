package certs

import (
	"cmp"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"sync/atomic"

	"golang.org/x/crypto/scrypt"
)

// Limits of the work that a store or an encrypted key may ask for before its password can be checked.
// keytool and openssl write less than a hundredth of them, but a damaged file may have any number.
const (
	maxIterations = 10_000_000
	partsOfStore  = 4         // all parts of a store together get so many times the iterations
	maxMemory     = 256 << 20 // memory of scrypt, in bytes
	maxParallel   = 16        // parallelism of scrypt
)

var (
	oidPBKDF2 = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}
	oidScrypt = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 11591, 4, 11}
)

// fewerIterations replaces maxIterations unless it is 0.
var fewerIterations atomic.Int32

// LimitIterations lowers the limit of one derivation in the whole process, until restore is called.
// The fuzz targets use it, because one changed byte can ask for seconds of work.
func LimitIterations(n int32) (restore func()) {
	old := fewerIterations.Swap(n)
	return func() { fewerIterations.Store(old) }
}

func iterationLimit() int { return int(cmp.Or(fewerIterations.Load(), maxIterations)) }

func tooManyIterations(n int) error {
	return fmt.Errorf("it asks for %d iterations to check the password, and at most %d are made; the file may be damaged", n, iterationLimit())
}

// scrypt derives a key as in RFC 7914. Java cannot read such keys, but openssl writes them on request.
func (p *password) scrypt(a pkix.AlgorithmIdentifier, size int) ([]byte, error) {
	var s struct {
		Salt                  []byte
		Cost, Block, Parallel int
		Size                  int `asn1:"optional"`
	}
	if unmarshal(a.Parameters.FullBytes, &s) != nil || min(s.Cost, s.Block, s.Parallel) < 1 {
		return nil, errDamaged
	}
	// The table has Cost blocks of 128*Block bytes, and the buffers have Parallel+2 of them.
	if blocks := maxMemory / 128 / s.Block; s.Cost > blocks || s.Parallel > min(maxParallel, blocks-2) {
		return nil, fmt.Errorf("it asks for more than %d MiB of memory to check the password; the file may be damaged", maxMemory>>20)
	}
	if err := p.spend(s.Cost * s.Block * s.Parallel); err != nil {
		return nil, err
	}
	return scrypt.Key([]byte(p.text), s.Salt, s.Cost, s.Block, s.Parallel, size)
}
