// Package kerberos has both sides of the SASL mechanism GSSAPI (RFC 4752) with Kerberos 5. The
// library gokrb5 supplies the ciphers and the encodings. A login has these messages:
//
//	client                                    broker
//	AP-REQ: ticket and authenticator    -->
//	                                    <--   AP-REP, only if the client asks for mutual authentication
//	an empty message, after an AP-REP   -->
//	                                    <--   signed: the broker offers no security layer
//	signed: the client takes none       -->
//
// An Acceptor is the broker's side. It needs only the keys of a Service, and never asks a KDC. An
// Initiator is the client's side, and gets its tickets from the KDC.
//
// Only the AES encryption types are supported. No error of this package contains a key or a ticket.
// The errors of the library may, so they are never passed on.
package kerberos

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/crypto"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/nametype"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
)

type principal = krbconfig.Principal

func principalOf(name types.PrincipalName, realm string) principal {
	return principal{Names: name.NameString, Realm: realm}
}

func nameOf(p principal) types.PrincipalName {
	if len(p.Names) > 1 {
		return types.PrincipalName{NameType: nametype.KRB_NT_SRV_INST, NameString: p.Names}
	}
	return types.PrincipalName{NameType: nametype.KRB_NT_PRINCIPAL, NameString: p.Names}
}

// quoted returns a principal that the other side has chosen, for a message.
func quoted(p principal) string { return fmt.Sprintf("%.200q", p.String()) }

func timeText(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// skewText says how the clock of the other side differs from the own one.
func skewText(other, own time.Time) string {
	if other.Before(own) {
		return own.Sub(other).Round(time.Second).String() + " behind"
	}
	return other.Sub(own).Round(time.Second).String() + " ahead of"
}

// aesTypes are the supported encryption types, in the order of preference.
var aesTypes = []int32{etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA1_96, etypeID.AES256_CTS_HMAC_SHA384_192, etypeID.AES128_CTS_HMAC_SHA256_128}

// keySize returns the bytes in a key of an encryption type, or 0 if the type is not supported.
func keySize(etype int32) int {
	switch etype {
	case etypeID.AES128_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA256_128:
		return 16
	case etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES256_CTS_HMAC_SHA384_192:
		return 32
	}
	return 0
}

func isUsable(key types.EncryptionKey) bool {
	return len(key.KeyValue) > 0 && len(key.KeyValue) == keySize(key.KeyType)
}

// typeName returns the name of an encryption type as klist -e shows it.
func typeName(etype int32) string {
	switch etype {
	case etypeID.AES128_CTS_HMAC_SHA1_96:
		return "aes128-cts-hmac-sha1-96"
	case etypeID.AES256_CTS_HMAC_SHA1_96:
		return "aes256-cts-hmac-sha1-96"
	case etypeID.AES128_CTS_HMAC_SHA256_128:
		return "aes128-cts-hmac-sha256-128"
	case etypeID.AES256_CTS_HMAC_SHA384_192:
		return "aes256-cts-hmac-sha384-192"
	case etypeID.RC4_HMAC:
		return "arcfour-hmac (RC4)"
	case etypeID.DES3_CBC_SHA1_KD:
		return "des3-cbc-sha1"
	}
	return "number " + strconv.Itoa(int(etype))
}

// minCiphertext is the size of the confounder and of the longest checksum. The library panics on a
// ciphertext that is shorter than its checksum. Each real message is longer than this.
const minCiphertext = 16 + 24

// decrypt decrypts data and checks its integrity.
func decrypt(data types.EncryptedData, key types.EncryptionKey, usage uint32) (plain []byte, ok bool) {
	if !isUsable(key) || data.EType != key.KeyType || len(data.Cipher) < minCiphertext {
		return nil, false
	}
	plain, err := crypto.DecryptEncPart(data, key, usage)
	return plain, err == nil
}

// decodes reports whether a decoder of the library accepts the bytes. It drops the error, which may
// quote them, and survives a panic, because the decoders do not check each length.
func decodes(unmarshal func([]byte) error, b []byte) (ok bool) {
	defer func() { _ = recover() }()
	return unmarshal(b) == nil
}

// randomNumber returns a sequence number or a nonce. It has 30 bits, because some implementations
// read it as a signed number. It is not 0, which the library would omit.
func randomNumber() uint32 {
	var b [4]byte
	rand.Read(b[:])
	return max(binary.BigEndian.Uint32(b[:])>>2, 1)
}

// maxFile is the size of the largest keytab or ticket cache, in bytes.
const maxFile = 16 << 20

// readFile reads a keytab or a ticket cache. Its errors name the file.
func readFile(path string) ([]byte, error) {
	// These files are read more than once, and opening a pipe without a writer would block.
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New(path + " is not a regular file")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if len(b) > maxFile {
		return nil, fmt.Errorf("%s has more than %d MiB", path, maxFile>>20)
	}
	return b, err
}
