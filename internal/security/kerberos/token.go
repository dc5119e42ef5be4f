package kerberos

import (
	"bytes"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/oiweiwei/gokrb5.fork/v9/asn1tools"
	"github.com/oiweiwei/gokrb5.fork/v9/crypto"
	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// AP-REQ and AP-REP travel in the frame of GSS-API (RFC 4121, section 4.1):
//
//	0x60 | length in DER | object identifier of Kerberos 5 | kind (2 bytes) | message
const (
	kerberosOID = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"
	kindRequest = "\x01\x00"
	kindReply   = "\x02\x00"
)

func frame(kind string, message []byte) []byte {
	return asn1tools.AddASNAppTag(append([]byte(kerberosOID+kind), message...), 0)
}

// unframe returns the message in a frame of the given kind.
func unframe(kind string, token []byte) (message []byte, ok bool) {
	if len(token) == 0 || token[0] != 0x60 {
		return nil, false
	}
	var outer asn1.RawValue
	if _, err := asn1.Unmarshal(token, &outer); err != nil {
		return nil, false
	}
	return bytes.CutPrefix(outer.Bytes, []byte(kerberosOID+kind))
}

// IsFirstMessage reports whether bytes look like the first message of a client.
func IsFirstMessage(b []byte) bool {
	_, ok := unframe(kindRequest, b)
	return ok
}

// The checksum field of an authenticator has the flags of GSS-API (RFC 4121, section 4.1.1), with
// numbers in little endian:
//
//	16 (4 bytes) | hash of the channel bindings (16) | flags (4) | perhaps delegated credentials
const (
	gssChecksumType = 0x8003
	gssChecksumSize = 24
	atGSSFlags      = 20
)

// The last two messages are wrap tokens (RFC 4121, section 4.2.6.2) that are signed and not
// encrypted. Their content is that of RFC 4752:
//
//	security layers (1 byte) | largest message of a layer (3) | from the client: authorization id
//
// Kafka's protocol has no security layer. TLS protects a connection.
const noSecurityLayer = 1

// Flags of a wrap token.
const (
	sentByAcceptor     = 1
	sealed             = 2
	withAcceptorSubkey = 4
)

// securityContext signs and verifies the wrap tokens of one side.
type securityContext struct {
	key            types.EncryptionKey
	acceptorSubkey bool   // the key comes from the AP-REP
	sequence       uint32 // sequence number of the one token that this side sends
}

func (c *securityContext) flagsAndUsage(fromAcceptor bool) (flags byte, usage uint32) {
	if c.acceptorSubkey {
		flags = withAcceptorSubkey
	}
	if fromAcceptor {
		return flags | sentByAcceptor, keyusage.GSSAPI_ACCEPTOR_SEAL
	}
	return flags, keyusage.GSSAPI_INITIATOR_SEAL
}

var errCipher = errors.New("the Kerberos library cannot encrypt or encode a message")

// sign returns the token that offers or takes no security layer.
func (c *securityContext) sign(fromAcceptor bool) ([]byte, error) {
	flags, usage := c.flagsAndUsage(fromAcceptor)
	token := gssapi.WrapToken{Flags: flags, SndSeqNum: uint64(c.sequence), Payload: []byte{noSecurityLayer, 0, 0, 0}}
	if token.SetCheckSum(c.key, usage) != nil {
		return nil, errCipher
	}
	token.EC = uint16(len(token.CheckSum))
	return token.Marshal()
}

// verify checks the token of the other side. It ignores the sequence number, which franz-go and
// sarama do not set, and the authorization id, which Kafka ignores, too.
func (c *securityContext) verify(message []byte, fromAcceptor bool) error {
	var token gssapi.WrapToken
	if len(message) <= gssapi.HdrLen || token.Unmarshal(unrotated(message), fromAcceptor) != nil {
		return errors.New("the message is not a wrap token of RFC 4121")
	}
	if token.Flags&sealed != 0 {
		return errors.New("the wrap token is encrypted, which RFC 4752 does not allow")
	}
	_, usage := c.flagsAndUsage(fromAcceptor)
	if ok, _ := token.Verify(c.key, usage); !ok {
		return errors.New("the signature of the wrap token is wrong")
	}
	if len(token.Payload) < 4 || token.Payload[0]&noSecurityLayer == 0 {
		return errors.New("the other side demands a security layer of SASL, which Kafka's protocol does not have; use SASL_SSL")
	}
	return nil
}

// unrotated undoes the rotation of the bytes after the header, which Windows applies.
func unrotated(token []byte) []byte {
	header, data := token[:gssapi.HdrLen], token[gssapi.HdrLen:]
	count := int(binary.BigEndian.Uint16(header[6:])) % len(data)
	return slices.Concat(header, data[count:], data[:count])
}

// encrypt encrypts the result of an encoder of the library.
func encrypt(marshal func() ([]byte, error), key types.EncryptionKey, usage uint32) (types.EncryptedData, error) {
	plain, err := marshal()
	if err != nil {
		return types.EncryptedData{}, errCipher
	}
	data, err := crypto.GetEncryptedData(plain, key, usage, 0)
	if err != nil {
		return data, errCipher
	}
	return data, nil
}
