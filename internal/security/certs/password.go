package certs

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/rc4"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"hash"
	"slices"
)

// Stores and keys are encrypted with a key that is derived from a password. This file reads the
// schemes of keytool and openssl: PBES1 and PBES2 of RFC 8018, those of RFC 7292, and that of JCEKS.
// The weak ones are only read, from files of the operator. The libraries for Go do not export the
// decryption of single parts of a store, which is needed to tell trusted certificates from others.

var errPassword = errors.New("the password is wrong")

// unsupported is an algorithm that cannot be read.
type unsupported asn1.ObjectIdentifier

func (u unsupported) Error() string {
	return fmt.Sprintf("its algorithm %.60s is not supported; write it again with the defaults of keytool or openssl", asn1.ObjectIdentifier(u).String())
}

// password opens the parts of one file.
type password struct {
	text string
	// bmp is the text for the schemes of RFC 7292: UTF-16 with a final zero.
	bmp   []byte
	spent int // iterations so far
}

func newPassword(text string) *password {
	return &password{text: text, bmp: append(utf16Bytes(text), 0, 0)}
}

// spend counts the iterations of a derivation against the limits.
func (p *password) spend(iterations int) error {
	if iterations < 1 {
		return errDamaged
	}
	if iterations > iterationLimit() {
		return tooManyIterations(iterations)
	}
	p.spent += iterations
	if limit := partsOfStore * iterationLimit(); p.spent > limit {
		return fmt.Errorf("its parts ask for more than %d iterations together; the file may be damaged", limit)
	}
	return nil
}

// scheme is a cipher with the derivation of its key.
type scheme struct {
	derive  func(p *password, salt []byte, iterations, keySize int) (key, iv []byte)
	keySize int
	block   func(key []byte) (cipher.Block, error) // nil: RC4
}

// schemes has those whose parameters are a salt and a number of iterations.
var schemes = map[string]scheme{
	"1.2.840.113549.1.12.1.1": {deriveOfPKCS12, 16, nil},
	"1.2.840.113549.1.12.1.2": {deriveOfPKCS12, 5, nil},
	"1.2.840.113549.1.12.1.3": {deriveOfPKCS12, 24, des.NewTripleDESCipher},
	"1.2.840.113549.1.12.1.4": {deriveOfPKCS12, 16, newTwoKeyDES},
	"1.2.840.113549.1.12.1.5": {deriveOfPKCS12, 16, newRC2},
	"1.2.840.113549.1.12.1.6": {deriveOfPKCS12, 5, newRC2},
	"1.2.840.113549.1.5.3":    {pbkdf1(md5.New), 8, des.NewCipher},
	"1.2.840.113549.1.5.6":    {pbkdf1(md5.New), 8, newRC2},
	"1.2.840.113549.1.5.10":   {pbkdf1(sha1.New), 8, des.NewCipher},
	"1.2.840.113549.1.5.11":   {pbkdf1(sha1.New), 8, newRC2},
	"1.3.6.1.4.1.42.2.19.1":   {deriveOfJCEKS, 24, des.NewTripleDESCipher},
}

const oidPBES2 = "1.2.840.113549.1.5.13"

// ciphers has those of PBES2.
var ciphers = map[string]scheme{
	"2.16.840.1.101.3.4.1.2":  {keySize: 16, block: aes.NewCipher},
	"2.16.840.1.101.3.4.1.22": {keySize: 24, block: aes.NewCipher},
	"2.16.840.1.101.3.4.1.42": {keySize: 32, block: aes.NewCipher},
	"1.2.840.113549.3.7":      {keySize: 24, block: des.NewTripleDESCipher},
	// These name AES-GCM. The Go library youmark/pkcs8 writes keys in CBC mode under these names.
	"2.16.840.1.101.3.4.1.6":  {keySize: 16, block: aes.NewCipher},
	"2.16.840.1.101.3.4.1.26": {keySize: 24, block: aes.NewCipher},
	"2.16.840.1.101.3.4.1.46": {keySize: 32, block: aes.NewCipher},
}

// hmacs has the hashes by the names of their HMACs. The name is optional in PBKDF2.
var hmacs = map[string]func() hash.Hash{
	"":                    sha1.New,
	"1.2.840.113549.2.7":  sha1.New,
	"1.2.840.113549.2.8":  sha256.New224,
	"1.2.840.113549.2.9":  sha256.New,
	"1.2.840.113549.2.10": sha512.New384,
	"1.2.840.113549.2.11": sha512.New,
	"1.2.840.113549.2.12": sha512.New512_224,
	"1.2.840.113549.2.13": sha512.New512_256,
}

func newTwoKeyDES(key []byte) (cipher.Block, error) {
	return des.NewTripleDESCipher(slices.Concat(key, key[:8]))
}

// decrypt returns the plain text. A wrong password is not always noticed: the text is random then.
func (p *password) decrypt(a pkix.AlgorithmIdentifier, sealed []byte) ([]byte, error) {
	s, key, iv, err := p.keyFor(a)
	if err != nil {
		return nil, err
	}
	plain := make([]byte, len(sealed))
	if s.block == nil {
		stream, err := rc4.NewCipher(key)
		if err == nil {
			stream.XORKeyStream(plain, sealed)
		}
		return plain, err
	}
	block, err := s.block(key)
	if err != nil || len(iv) != block.BlockSize() || len(sealed) == 0 || len(sealed)%len(iv) != 0 {
		return nil, errDamaged
	}
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, sealed)
	padding := int(plain[len(plain)-1])
	if padding == 0 || padding > len(iv) || !bytes.HasSuffix(plain, bytes.Repeat([]byte{byte(padding)}, padding)) {
		return nil, errPassword
	}
	return plain[:len(plain)-padding], nil
}

// keyFor returns the cipher of an algorithm with its key.
func (p *password) keyFor(a pkix.AlgorithmIdentifier) (s scheme, key, iv []byte, err error) {
	if a.Algorithm.String() == oidPBES2 {
		var both struct{ Derivation, Cipher pkix.AlgorithmIdentifier }
		if err := unmarshal(a.Parameters.FullBytes, &both); err != nil {
			return s, nil, nil, err
		}
		if s = ciphers[both.Cipher.Algorithm.String()]; s.block == nil {
			return s, nil, nil, unsupported(both.Cipher.Algorithm)
		}
		derive := p.pbkdf2
		if both.Derivation.Algorithm.Equal(oidScrypt) {
			derive = p.scrypt
		}
		key, err = derive(both.Derivation, s.keySize)
		return s, key, both.Cipher.Parameters.Bytes, err
	}
	if s = schemes[a.Algorithm.String()]; s.derive == nil {
		return s, nil, nil, unsupported(a.Algorithm)
	}
	var parameters struct {
		Salt       []byte
		Iterations int
	}
	if err = unmarshal(a.Parameters.FullBytes, &parameters); err == nil {
		err = p.spend(parameters.Iterations)
	}
	if err == nil {
		key, iv = s.derive(p, parameters.Salt, parameters.Iterations, s.keySize)
	}
	return s, key, iv, err
}

// pbkdf2 derives a key. With the size 0 it is the key of a MAC, whose size is in the parameters.
func (p *password) pbkdf2(a pkix.AlgorithmIdentifier, size int) ([]byte, error) {
	if !a.Algorithm.Equal(oidPBKDF2) {
		return nil, unsupported(a.Algorithm)
	}
	var parameters struct {
		Salt       []byte
		Iterations int
		Size       int                      `asn1:"optional"`
		HMAC       pkix.AlgorithmIdentifier `asn1:"optional"`
	}
	if err := unmarshal(a.Parameters.FullBytes, &parameters); err != nil {
		return nil, err
	}
	h := hmacs[parameters.HMAC.Algorithm.String()]
	if h == nil {
		return nil, unsupported(parameters.HMAC.Algorithm)
	}
	if size == 0 && (parameters.Size < sha1.Size || parameters.Size > sha512.Size) { // a short key can be guessed
		return nil, errDamaged
	}
	if err := p.spend(parameters.Iterations); err != nil {
		return nil, err
	}
	return pbkdf2.Key(h, p.text, parameters.Salt, parameters.Iterations, cmp.Or(size, parameters.Size))
}

// rehash hashes first, and then each sum followed by again, until there were that many iterations.
func rehash(h hash.Hash, first, again []byte, iterations int) (sum []byte) {
	h.Reset()
	_, _ = h.Write(first) // a hash never fails
	sum = h.Sum(nil)
	for range iterations - 1 {
		h.Reset()
		_, _ = h.Write(sum)
		_, _ = h.Write(again)
		sum = h.Sum(sum[:0])
	}
	return sum
}

// pbkdf1 returns the derivation of PBES1 (RFC 8018, section 6.1).
func pbkdf1(h func() hash.Hash) func(*password, []byte, int, int) (key, iv []byte) {
	return func(p *password, salt []byte, iterations, _ int) (key, iv []byte) {
		sum := rehash(h(), append([]byte(p.text), salt...), nil, iterations)
		return sum[:8], sum[8:16]
	}
}

// deriveOfJCEKS is the derivation of Java's PBEWithMD5AndTripleDES: each half of the salt gives 16
// bytes. It leaves out Java's rule for equal halves, which one random salt in 2^32 has.
func deriveOfJCEKS(p *password, salt []byte, iterations, _ int) (key, iv []byte) {
	text := []byte(p.text)
	for _, half := range [][]byte{salt[:len(salt)/2], salt[len(salt)/2:]} {
		key = append(key, rehash(md5.New(), slices.Concat(half, text), text, iterations)...)
	}
	return key[:24], key[24:]
}

// Purposes of the bytes that pkcs12Bytes derives.
const (
	forKey = 1
	forIV  = 2
	forMAC = 3
)

func deriveOfPKCS12(p *password, salt []byte, iterations, keySize int) (key, iv []byte) {
	return p.pkcs12Bytes(sha1.New(), forKey, salt, iterations, keySize), p.pkcs12Bytes(sha1.New(), forIV, salt, iterations, 8)
}

// pkcs12Bytes is the derivation of RFC 7292, appendix B.2.
func (p *password) pkcs12Bytes(h hash.Hash, purpose byte, salt []byte, iterations, size int) (derived []byte) {
	v := h.BlockSize()
	fill := func(b []byte) []byte { // repeats b up to a multiple of v bytes
		filled := make([]byte, (len(b)+v-1)/v*v)
		for i := range filled {
			filled[i] = b[i%len(b)]
		}
		return filled
	}
	input := slices.Concat(fill([]byte{purpose}), fill(salt), fill(p.bmp))
	for len(derived) < size {
		sum := rehash(h, input, nil, iterations)
		derived = append(derived, sum...)
		addend := fill(sum)
		for block := range slices.Chunk(input[v:], v) { // block += addend + 1
			carry := 1
			for i := v - 1; i >= 0; i-- {
				carry += int(block[i]) + int(addend[i])
				block[i], carry = byte(carry), carry>>8
			}
		}
	}
	return derived[:size]
}

// encryptedKey is EncryptedPrivateKeyInfo of PKCS#8.
type encryptedKey struct {
	Algorithm pkix.AlgorithmIdentifier
	Data      []byte
}

// openKey decrypts a private key in PKCS#8.
func (p *password) openKey(der []byte) (any, error) {
	var sealed encryptedKey
	if err := unmarshal(der, &sealed); err != nil {
		return nil, err
	}
	plain, err := p.decrypt(sealed.Algorithm, sealed.Data)
	if err != nil {
		return nil, err
	}
	if _, err := asn1.Unmarshal(plain, new(plainKey)); err != nil {
		return nil, errPassword
	}
	return parseKey(plain)
}

// plainKey is the start of PrivateKeyInfo of PKCS#8.
type plainKey struct {
	Version   int
	Algorithm pkix.AlgorithmIdentifier
}
