package kerberos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/oiweiwei/gokrb5.fork/v9/crypto"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/errorcode"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/nametype"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/patype"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// This file has the two exchanges with a KDC (RFC 4120, sections 3.1 and 3.3). The library's client
// has no limit of time, and renews its tickets on a goroutine of its own.

// credential is a ticket with its session key. It is immutable.
type credential struct {
	client, server principal
	ticket         []byte // the encoded ticket
	key            types.EncryptionKey
	end            time.Time
	renewAt        time.Time // time at which four fifths of the ticket's life have passed
}

// ticketGranter returns the principal with which the KDC of a realm admits clients to a realm.
func ticketGranter(to, from string) principal {
	return principal{Names: []string{"krbtgt", to}, Realm: from}
}

// request returns an AP-REQ with the ticket.
func (c *credential) request(a types.Authenticator, usage uint32, options ...int) ([]byte, error) {
	encrypted, err := encrypt(a.Marshal, c.key, usage)
	if err != nil {
		return nil, err
	}
	request := apRequest{Version: protocolVersion, Kind: apRequestTag, Options: types.NewKrbFlags(), Authenticator: encrypted,
		Ticket: asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: 3, IsCompound: true, Bytes: c.ticket}}
	types.SetFlags(&request.Options, options)
	return encode(apRequestTag, request)
}

func (c *credential) authenticator(checksum types.Checksum, now time.Time) types.Authenticator {
	return types.Authenticator{AVNO: protocolVersion, CRealm: c.client.Realm, CName: nameOf(c.client), Cksum: checksum,
		CTime: now.UTC().Truncate(time.Second), Cusec: now.Nanosecond() / 1000, SeqNumber: int64(randomNumber())}
}

// askedLife is the life of a ticket in a request. The KDC shortens it to its own limit.
const askedLife = 24 * time.Hour

func newKDCRequest(kind int, server principal, etypes []int32) *kdcRequest {
	return &kdcRequest{Version: protocolVersion, Kind: kind, Body: kdcRequestBody{Options: types.NewKrbFlags(),
		Realm: server.Realm, Server: nameOf(server), Till: time.Now().UTC().Add(askedLife), Nonce: int64(randomNumber()), Types: etypes}}
}

// kdcError is the refusal of a KDC.
type kdcError struct {
	code int32
	data []byte // what the KDC wants for pre-authentication
	text string
}

func (e *kdcError) Error() string { return e.text }

// refusedWith returns the refusal in an error if it has the code, or else nil.
func refusedWith(err error, code int32) *kdcError {
	if refusal := (*kdcError)(nil); errors.As(err, &refusal) && refusal.code == code {
		return refusal
	}
	return nil
}

// ask sends a request for a ticket of the client, and decodes the response.
func (t *transport) ask(ctx context.Context, client principal, request *kdcRequest) (*kdcReply, error) {
	server, replyTag := principalOf(request.Body.Server, request.Body.Realm), tgsReplyTag
	if request.Kind == asRequestTag {
		replyTag = asReplyTag
	}
	b, err := encode(request.Kind, *request)
	if err == nil {
		b, err = t.send(ctx, server.Realm, b)
	}
	reply, refusal := new(kdcReply), new(errorReply)
	switch {
	case err != nil:
		return nil, err
	case decode(b, errorTag, refusal):
		return nil, &kdcError{code: refusal.Code, data: refusal.Data, text: explainRefusal(refusal, client, server)}
	case !decode(b, replyTag, reply):
		return nil, fmt.Errorf("the response of the KDC of the realm %q cannot be decoded", server.Realm)
	}
	return reply, nil
}

func explainRefusal(e *errorReply, client, server principal) string {
	switch e.Code {
	case errorcode.KDC_ERR_C_PRINCIPAL_UNKNOWN:
		return "the KDC does not know the principal " + quoted(client)
	case errorcode.KDC_ERR_S_PRINCIPAL_UNKNOWN:
		return "the KDC does not know the principal " + quoted(server) + "; check the name of the service and the host name of the broker"
	case errorcode.KDC_ERR_CLIENT_REVOKED, errorcode.KDC_ERR_NAME_EXP, errorcode.KDC_ERR_KEY_EXPIRED:
		return "the KDC says that the principal " + quoted(client) + " is locked, or that it or its key has expired"
	case errorcode.KDC_ERR_ETYPE_NOSUPP:
		return fmt.Sprintf("the KDC has no fitting AES key for %s or %s, and only AES is supported", quoted(client), quoted(server))
	case errorcode.KRB_AP_ERR_SKEW, errorcode.KRB_AP_ERR_TKT_NYV, errorcode.KDC_ERR_NEVER_VALID:
		return "the clock of the KDC is " + skewText(e.Time, time.Now()) + " that of this machine; synchronize the clocks"
	case errorcode.KRB_AP_ERR_TKT_EXPIRED:
		return "the KDC says that the ticket of " + quoted(client) + " has expired; run kinit"
	}
	cause, detail := errorcode.Lookup(e.Code), strings.TrimRight(e.Text, "\x00")
	switch detail {
	case "":
	case "NO PREAUTH": // MIT's KDC has no code for it
		cause = "the service demands pre-authentication; set +requires_preauth for the principal of the client, too, and run kinit again"
	default:
		cause += fmt.Sprintf(": %.200q", detail)
	}
	return fmt.Sprintf("the KDC refused a ticket of %s for %s: %s", quoted(client), quoted(server), cause)
}

// credentialOf checks the decrypted part of a response.
func credentialOf(request *kdcRequest, reply *kdcReply, plain []byte) (*credential, error) {
	var part kdcReplyPart
	decoded := decode(plain, tgsReplyPartTag, &part) || decode(plain, asReplyPartTag, &part) // KDCs use both tags for both
	switch {
	case !decoded || part.Nonce != request.Body.Nonce || len(part.Server.NameString) == 0:
		return nil, errors.New("the response of the KDC does not belong to the request")
	case !isUsable(part.Key):
		return nil, fmt.Errorf("the KDC chose a session key of the type %s, and only AES is supported", typeName(part.Key.KeyType))
	}
	now := time.Now()
	return &credential{client: principalOf(reply.Client, reply.Realm), server: principalOf(part.Server, part.Realm), ticket: reply.Ticket.Bytes,
		key: part.Key, end: part.EndTime, renewAt: now.Add(part.EndTime.Sub(now) / 5 * 4)}, nil
}

// logIn gets a ticket-granting ticket with the keys from a keytab.
func (t *transport) logIn(ctx context.Context, k *keys, keytab string) (*credential, error) {
	client, server := k.principal, ticketGranter(k.principal.Realm, k.principal.Realm)
	// The KDC encrypts its response with the first type that it can. The others may serve for the
	// session key.
	var own, others []int32
	for _, etype := range aesTypes {
		if _, has := k.newest(etype); has {
			own = append(own, etype)
		} else {
			others = append(others, etype)
		}
	}
	etypes := slices.Concat(own, others)
	request := newKDCRequest(asRequestTag, server, etypes)
	request.Body.Client = types.PrincipalName{NameType: nametype.KRB_NT_PRINCIPAL, NameString: client.Names}
	response, err := t.ask(ctx, client, request)
	if refusal := refusedWith(err, errorcode.KDC_ERR_PREAUTH_REQUIRED); refusal != nil {
		if request.Proof, err = encryptedTimestamp(k, append(typesOfKDC(refusal.data), etypes...)); err == nil {
			response, err = t.ask(ctx, client, request)
		}
	}
	if refusedWith(err, errorcode.KDC_ERR_PREAUTH_FAILED) != nil || refusedWith(err, errorcode.KRB_AP_ERR_BAD_INTEGRITY) != nil {
		return nil, fmt.Errorf("the KDC has another key for %s than version %d in the keytab %s; export the current key",
			quoted(client), k.entries[0].KVNO, keytab)
	}
	if err != nil {
		return nil, err
	}
	plain, ok := k.decrypt(response.Part, keyusage.AS_REP_ENCPART)
	if !ok {
		return nil, fmt.Errorf("the keytab %s does not fit: the response of the KDC for %s is encrypted with %s",
			keytab, quoted(client), k.whyNoKey(response.Part))
	}
	return credentialOf(request, response, plain)
}

// typesOfKDC returns the encryption types that a KDC names in its demand for pre-authentication.
func typesOfKDC(data []byte) (etypes []int32) {
	var methods types.PADataSequence
	if !decodes(methods.Unmarshal, data) {
		return nil
	}
	for _, m := range methods {
		var info types.ETypeInfo2
		if m.PADataType == patype.PA_ETYPE_INFO2 && decodes(info.Unmarshal, m.PADataValue) {
			for _, entry := range info {
				etypes = append(etypes, entry.EType)
			}
		}
	}
	return etypes
}

// encryptedTimestamp returns the pre-authentication with the first of the types that has a key.
func encryptedTimestamp(k *keys, etypes []int32) (types.PADataSequence, error) {
	for _, etype := range etypes {
		if key, ok := k.newest(etype); ok {
			encrypted, err := encrypt(types.GetPAEncTSEncAsnMarshalled, key, keyusage.AS_REQ_PA_ENC_TIMESTAMP)
			if err != nil {
				return nil, err
			}
			value, err := encrypted.Marshal()
			return types.PADataSequence{{PADataType: patype.PA_ENC_TIMESTAMP, PADataValue: value}}, err
		}
	}
	return nil, errCipher
}

// maxRealms is the length of the longest path of trust from the client's realm to the broker's.
const maxRealms = 8

// serviceTicket gets a ticket for a service. Without a realm in service, the KDC of the client may
// refer it to another realm (RFC 6806).
func (t *transport) serviceTicket(ctx context.Context, tgt *credential, service principal) (*credential, error) {
	for range maxRealms {
		realm := tgt.server.Names[len(tgt.server.Names)-1]
		want := principal{Names: service.Names, Realm: realm}
		if service.Realm != "" && service.Realm != realm {
			want = ticketGranter(service.Realm, realm)
		}
		got, err := t.exchangeTicket(ctx, tgt, want)
		if err != nil || got.server.Names[0] != "krbtgt" {
			return got, err
		}
		tgt = got
	}
	return nil, fmt.Errorf("the KDCs refer the request for %s through more than %d realms", quoted(service), maxRealms)
}

// exchangeTicket shows a ticket-granting ticket to the KDC of the server's realm.
func (t *transport) exchangeTicket(ctx context.Context, tgt *credential, server principal) (*credential, error) {
	request := newKDCRequest(tgsRequestTag, server, aesTypes)
	types.SetFlag(&request.Body.Options, flags.Canonicalize)
	if server.Names[0] != "krbtgt" {
		request.Body.Server.NameType = nametype.KRB_NT_SRV_HST // MIT's KDC refers only such names
	}
	body, err := asn1.Marshal(request.Body)
	cipher, unknown := crypto.GetEtype(tgt.key.KeyType)
	if err != nil || unknown != nil {
		return nil, errCipher
	}
	sum, err := cipher.GetChecksumHash(tgt.key.KeyValue, body, keyusage.TGS_REQ_PA_TGS_REQ_AP_REQ_AUTHENTICATOR_CHKSUM)
	if err != nil {
		return nil, errCipher
	}
	authenticator := tgt.authenticator(types.Checksum{CksumType: cipher.GetHashID(), Checksum: sum}, time.Now())
	proof, err := tgt.request(authenticator, keyusage.TGS_REQ_PA_TGS_REQ_AP_REQ_AUTHENTICATOR)
	if err != nil {
		return nil, err
	}
	request.Proof = types.PADataSequence{{PADataType: patype.PA_TGS_REQ, PADataValue: proof}}
	response, err := t.ask(ctx, tgt.client, request)
	if err != nil {
		return nil, err
	}
	plain, _ := decrypt(response.Part, tgt.key, keyusage.TGS_REP_ENCPART_SESSION_KEY) // credentialOf refuses nil
	return credentialOf(request, response, plain)
}
