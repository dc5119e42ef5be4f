package kerberos

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
	"github.com/millrace/millrace/internal/security/sasl"
)

// An Acceptor is the broker's side of one login. Its first step may read the keytab, so an event
// loop must not call it.
//
// The user comes from the principal in the decrypted ticket, and from nothing else. The
// authorization data of a ticket, such as the PAC of Active Directory, is not decoded. Addresses in
// a ticket are not checked, as in Java.
type Acceptor struct {
	Service *Service
	Rules   krbconfig.Rules
	Replays *ReplayCache
	Now     func() time.Time

	awaits  step
	context securityContext
	user    string
}

// step is the message that a side expects next.
type step int

const (
	firstMessage step = iota
	mutualReply       // the AP-REP, or the empty response to it
	wrapToken
	lastResponse // only the client waits for it
	finished
)

// Session returns the user. As in Kafka, a session does not end with its ticket.
func (a *Acceptor) Session() sasl.Session { return sasl.Session{User: a.user} }

// Step takes the next message of the client. The response to the last one is nil.
func (a *Acceptor) Step(message []byte) (response []byte, done bool, err error) {
	awaited := a.awaits
	a.awaits = finished // unless the step succeeds
	switch {
	case awaited == firstMessage:
		response, err = a.accept(message)
	case awaited == mutualReply && len(message) == 0:
		response, err = a.offer()
	case awaited == wrapToken:
		err = a.context.verify(message, false)
		done = err == nil
	default:
		err = errors.New("the client sent a message that the mechanism does not expect")
	}
	return response, done, err
}

func (a *Acceptor) offer() ([]byte, error) {
	a.awaits = wrapToken
	return a.context.sign(true)
}

// explained returns a refusal whose cause the client learns, too. The cause names no file.
func explained(format string, args ...any) *sasl.Refusal {
	cause := fmt.Sprintf(format, args...)
	return &sasl.Refusal{Reason: cause, Client: "Authentication failed: " + cause}
}

// accept checks the AP-REQ (RFC 4120, section 3.2.3).
func (a *Acceptor) accept(message []byte) ([]byte, error) {
	var request apRequest
	var outer sealedTicket
	if inner, ok := unframe(kindRequest, message); !ok || !decode(inner, apRequestTag, &request) || !decode(request.Ticket.Bytes, ticketTag, &outer) {
		return nil, errors.New("the first message is not an AP-REQ of Kerberos 5 in the frame of GSS-API")
	}
	state, ticket, err := a.decryptTicket(&outer)
	if err != nil {
		return nil, err
	}
	client := ticket.client()
	authenticator, err := decryptAuthenticator(request.Authenticator, ticket)
	if err != nil {
		return nil, err
	}
	now, made := a.Now(), authenticator.CTime.Add(time.Duration(authenticator.Cusec)*time.Microsecond)
	if err := checkTimes(ticket, made, now, state.skew); err != nil {
		return nil, err
	}
	if a.user, err = a.Rules.User(client, state.defaultRealm); err != nil {
		return nil, &sasl.Refusal{Reason: fmt.Sprintf("the principal %s has no user: %v", quoted(client), err),
			Client: fmt.Sprintf("Authentication failed: sasl.kerberos.principal.to.local.rules of the broker gives no user for %s", quoted(client))}
	}
	if !a.Replays.add(client.String(), request.Authenticator.Cipher, made, now, state.skew) {
		return nil, &sasl.Refusal{Reason: fmt.Sprintf("the request of %s is a replay of an earlier one", quoted(client)), Transient: true}
	}
	a.context = securityContext{key: ticket.Key, sequence: uint32(authenticator.SeqNumber)}
	if len(authenticator.SubKey.KeyValue) > 0 {
		a.context.key = authenticator.SubKey
	}
	if binary.LittleEndian.Uint32(authenticator.Cksum.Checksum[atGSSFlags:])&gssapi.ContextFlagMutual == 0 {
		return a.offer()
	}
	return a.reply(authenticator, ticket.Key)
}

// decryptTicket decrypts a ticket with the keys of the service's own principal, whatever name the
// ticket shows. That name is not protected, and Active Directory gives one key several names.
func (a *Acceptor) decryptTicket(t *sealedTicket) (*serviceState, *ticketContent, error) {
	state := a.Service.current.Load()
	var plain []byte
	var ok bool
	if state != nil {
		plain, ok = state.keys.decrypt(t.Content, keyusage.KDC_REP_TICKET)
	}
	if !ok { // the keytab may have a new key
		a.Service.Refresh()
		if newer := a.Service.current.Load(); newer != state {
			state = newer
			plain, ok = state.keys.decrypt(t.Content, keyusage.KDC_REP_TICKET)
		}
	}
	ticket, target := new(ticketContent), principalOf(t.Server, t.Realm)
	switch {
	case state == nil:
		return nil, nil, explained("the broker cannot use its keytab")
	case !ok && !strings.EqualFold(target.String(), state.keys.principal.String()):
		return nil, nil, explained("the ticket is for %s, but the principal of this listener is %s", quoted(target), quoted(state.keys.principal))
	case !ok:
		refusal := explained("the broker cannot decrypt the ticket for %s: it is encrypted with %s", quoted(target), state.keys.whyNoKey(t.Content))
		refusal.Reason += " (" + a.Service.login.Keytab + ")"
		return nil, nil, refusal
	case !decode(plain, ticketContentTag, ticket):
		return nil, nil, errors.New("the content of the ticket cannot be decoded")
	case !isUsable(ticket.Key):
		return nil, nil, explained("the session key of the ticket has the type %s, and only AES is supported", typeName(ticket.Key.KeyType))
	}
	return state, ticket, nil
}

// decryptAuthenticator returns the authenticator, which proves that the client has the session key.
func decryptAuthenticator(data types.EncryptedData, ticket *ticketContent) (*types.Authenticator, error) {
	a, client := new(types.Authenticator), ticket.client()
	plain, ok := decrypt(data, ticket.Key, keyusage.AP_REQ_AUTHENTICATOR)
	switch {
	case !ok || !decodes(a.Unmarshal, plain):
		return nil, fmt.Errorf("the authenticator does not belong to the ticket of %s", quoted(client))
	case a.CRealm != client.Realm || !slices.EqualFunc(a.CName.NameString, client.Names, strings.EqualFold):
		return nil, fmt.Errorf("the authenticator names %s, but the ticket belongs to %s", quoted(principalOf(a.CName, a.CRealm)), quoted(client))
	case a.Cksum.CksumType != gssChecksumType || len(a.Cksum.Checksum) < gssChecksumSize || a.Cusec < 0 || a.Cusec > 999_999:
		return nil, fmt.Errorf("the authenticator of %s does not have the form of RFC 4121", quoted(client))
	case len(a.SubKey.KeyValue) > 0 && !isUsable(a.SubKey):
		return nil, explained("the subkey of %s has the type %s, and only AES is supported", quoted(client), typeName(a.SubKey.KeyType))
	}
	return a, nil
}

// checkTimes compares the clock with the time at which the client made its authenticator, and with
// the times of the ticket.
func checkTimes(ticket *ticketContent, made, now time.Time, skew time.Duration) error {
	client, start := quoted(ticket.client()), ticket.StartTime
	if start.IsZero() {
		start = ticket.AuthTime
	}
	switch {
	case made.Sub(now).Abs() > skew:
		return explained("the clock of the client %s is %s that of the broker (allowed %s); synchronize the clocks", client, skewText(made, now), skew)
	case now.Sub(ticket.EndTime) > skew:
		return explained("the ticket of %s expired at %s; get a new one", client, timeText(ticket.EndTime))
	case start.Sub(now) > skew:
		return &sasl.Refusal{Transient: true,
			Reason: fmt.Sprintf("the ticket of %s is not valid before %s; compare the clocks of the KDC and the broker", client, timeText(start))}
	case ticket.Flags.At(flags.Invalid) == 1:
		return &sasl.Refusal{Transient: true, Reason: fmt.Sprintf("the ticket of %s is postdated, and the KDC has not validated it", client)}
	}
	return nil
}

// reply returns the AP-REP. It has a new key for the wrap tokens, so that a recorded login fails
// also at a node whose replay cache does not know it.
func (a *Acceptor) reply(authenticator *types.Authenticator, sessionKey types.EncryptionKey) ([]byte, error) {
	subkey := types.EncryptionKey{KeyType: a.context.key.KeyType, KeyValue: make([]byte, len(a.context.key.KeyValue))}
	rand.Read(subkey.KeyValue)
	a.context = securityContext{key: subkey, acceptorSubkey: true, sequence: randomNumber()}
	part := apReplyPart{Time: authenticator.CTime, Microseconds: authenticator.Cusec, Subkey: subkey, Sequence: int64(a.context.sequence)}
	encrypted, err := encrypt(func() ([]byte, error) { return encode(apReplyPartTag, part) }, sessionKey, keyusage.AP_REP_ENCPART)
	if err != nil {
		return nil, err
	}
	reply, err := encode(apReplyTag, apReply{Version: protocolVersion, Kind: apReplyTag, Part: encrypted})
	if err != nil {
		return nil, err
	}
	a.awaits = mutualReply
	return frame(kindReply, reply), nil
}
