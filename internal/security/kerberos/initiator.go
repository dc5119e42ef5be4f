package kerberos

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/errorcode"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
	"github.com/millrace/millrace/internal/security/sasl"
)

// An Initiator logs in at brokers as one principal. All its connections to a host share one ticket.
// Any goroutine may use it, and it starts none.
//
// A login asks the KDC for a new ticket when four fifths of the old one's life have passed, or when
// the broker did not accept the old one. The files are read again then, so a new keytab and a new
// kinit take effect. While the KDC fails, the old ticket serves until its end.
type Initiator struct {
	login krbconfig.Login
	now   func() time.Time

	asking chan struct{} // the channel has an element while a goroutine reads the files or asks the KDC
	// The holder of asking owns these two.
	kdc *transport  // nil until krb5.conf could be read
	tgt *credential // ticket-granting ticket from the keytab; may be nil

	lastAsked atomic.Pointer[kdcAddress] // nil until a request is sent

	mu    sync.Mutex
	hosts map[string]hostTicket
}

// hostTicket is the state of the ticket for one host.
type hostTicket struct {
	ticket *credential // may be nil
	// unconfirmed is the start of the first login since the last one that the broker has accepted,
	// or zero. A broker that has lost its old key refuses the ticket, and the KDC has a better one.
	unconfirmed time.Time
	err         error     // error of the last request to the KDC
	retryAt     time.Time // no request is sent before this time
}

const (
	ticketTimeout = 10 * time.Second // time limit for all requests that one ticket needs
	// retryPause follows a failed request. It is also the time that a broker has to accept a ticket.
	retryPause = 2 * time.Second
	// A login that has a valid ticket waits only briefly for a renewal, and rarely while the KDC fails.
	renewalTimeout = time.Second
	renewalPause   = 30 * time.Second
)

// Error is a failure on the client's side: of its files, of the KDC, or of the broker's proof.
type Error struct{ cause error }

func (e *Error) Error() string { return "Kerberos: " + e.cause.Error() }
func (e *Error) Unwrap() error { return e.cause }

// NewInitiator returns the initiator of a login. It reads no file and does not ask the KDC.
func NewInitiator(login krbconfig.Login) *Initiator {
	return &Initiator{login: login, now: time.Now, asking: make(chan struct{}, 1), hosts: map[string]hostTicket{}}
}

// Client returns the client's side of one login at the principal SERVICE/host. Its first step waits
// for the KDC if there is no ticket, at most for 10 seconds and until ctx ends. The client demands
// that the broker proves its identity, too. All its errors have the type *Error.
func (i *Initiator) Client(ctx context.Context, host string) sasl.Client {
	return &client{initiator: i, ctx: ctx, host: strings.ToLower(strings.TrimSuffix(host, "."))}
}

// stored returns the ticket for a host if it is still valid, and whether the KDC must be asked.
func (i *Initiator) stored(host string) (valid *credential, ask bool, err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	h, now := i.hosts[host], i.now()
	if h.ticket == nil || !now.Before(h.ticket.end) {
		return nil, h.err == nil || !now.Before(h.retryAt), h.err
	}
	refused := !h.unconfirmed.IsZero() && now.Sub(h.unconfirmed) > retryPause
	return h.ticket, (refused || now.After(h.ticket.renewAt)) && !now.Before(h.retryAt), nil
}

func (i *Initiator) update(host string, change func(*hostTicket)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	h := i.hosts[host]
	change(&h)
	i.hosts[host] = h
}

// ticketFor returns a ticket for a host. The requests to the KDC run on their own goroutine, which
// ends after ticketTimeout at the latest. They outlive the login that began them, because a node gives
// each attempt to connect less time than a slow KDC may need.
func (i *Initiator) ticketFor(caller context.Context, host string) (*credential, error) {
	old, ask, err := i.stored(host)
	if !ask {
		return old, err
	}
	timeout, pause := ticketTimeout, retryPause
	if old != nil {
		timeout, pause = renewalTimeout, min(renewalPause, old.end.Sub(i.now())/2)
	}
	ctx, cancel := context.WithTimeout(caller, timeout)
	defer cancel()
	type result struct {
		ticket *credential
		err    error
	}
	fetched := make(chan result, 1)
	select {
	case i.asking <- struct{}{}:
		go func() {
			defer func() { <-i.asking }()
			ticket, err := i.renew(host, pause)
			fetched <- result{ticket, err}
		}()
	case <-ctx.Done():
	}
	select {
	case r := <-fetched:
		return r.ticket, r.err
	case <-ctx.Done():
	}
	if old == nil {
		return nil, i.unfinished(ctx.Err())
	}
	i.update(host, func(h *hostTicket) { // Further logins do not wait for this renewal.
		if h.ticket == old {
			h.retryAt = i.now().Add(pause)
		}
	})
	return old, nil
}

// renew fetches and stores the ticket for a host, unless another login has done so meanwhile. After
// a failure it returns the earlier ticket if that is valid, and the KDC is not asked again for the
// time of pause. Its caller holds asking.
func (i *Initiator) renew(host string, pause time.Duration) (*credential, error) {
	old, ask, err := i.stored(host)
	if !ask {
		return old, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), ticketTimeout)
	defer cancel()
	ticket, err := i.fetch(ctx, host)
	if err == nil {
		// Near the end of a cached ticket-granting ticket, each new ticket is due at once.
		i.update(host, func(h *hostTicket) { *h = hostTicket{ticket: ticket, retryAt: i.now().Add(retryPause)} })
		return ticket, nil
	}
	i.update(host, func(h *hostTicket) { h.err, h.retryAt = err, i.now().Add(pause) })
	if old != nil {
		return old, nil
	}
	return nil, err
}

// unfinished returns the error of a login that cannot wait any longer for the KDC.
func (i *Initiator) unfinished(cause error) error {
	if last := i.lastAsked.Load(); last != nil {
		return fmt.Errorf("%w of the realm %q responds over TCP: %s has sent no response yet: %w", ErrNoKDC, last.realm, last.address, cause)
	}
	return fmt.Errorf("%w has been found yet: %w", ErrNoKDC, cause)
}

// fetch asks the KDC for a ticket. Its caller holds asking.
func (i *Initiator) fetch(ctx context.Context, host string) (*credential, error) {
	if i.kdc == nil {
		conf, err := readKrb5Conf(i.login.Environment)
		if err != nil {
			return nil, err
		}
		i.kdc = &transport{conf: conf, failed: map[string]time.Time{}, lastAsked: &i.lastAsked}
	}
	tgt, err := i.grantingTicket(ctx)
	if err != nil {
		return nil, err
	}
	ticketAt := func(host string) (*credential, error) {
		return i.kdc.serviceTicket(ctx, tgt, principal{Names: []string{cmp.Or(i.login.Service, "kafka"), host}, Realm: i.kdc.conf.realmOf(host)})
	}
	ticket, err := ticketAt(host)
	if refusedWith(err, errorcode.KDC_ERR_S_PRINCIPAL_UNKNOWN) == nil {
		if refusal := (*kdcError)(nil); errors.As(err, &refusal) {
			i.tgt = nil // the KDC may have a new key
		}
		return ticket, err
	}
	if net.ParseIP(host) != nil { // Java and MIT's library also use the name of an address
		if names, _ := net.DefaultResolver.LookupAddr(ctx, host); len(names) > 0 {
			return ticketAt(strings.ToLower(strings.TrimSuffix(names[0], ".")))
		}
	}
	return nil, err
}

// grantingTicket returns the ticket-granting ticket from the ticket cache, or else by the keytab.
func (i *Initiator) grantingTicket(ctx context.Context) (*credential, error) {
	if i.login.UseCache || i.login.Keytab == "" {
		if tgt, err := readCache(i.login, i.kdc.conf, i.now()); err == nil || i.login.Keytab == "" {
			return tgt, err
		}
	}
	if i.tgt != nil && i.now().Before(i.tgt.renewAt) {
		return i.tgt, nil
	}
	content, err := readFile(i.login.Keytab)
	if err != nil {
		return nil, err
	}
	k, err := parseKeytab(i.login.Keytab, content, i.login.Principal, i.kdc.conf.defaultRealm)
	if err != nil {
		return nil, err
	}
	i.tgt, err = i.kdc.logIn(ctx, k, i.login.Keytab)
	if err != nil {
		return nil, err
	}
	// As in Kafka, the least time does not apply if the ticket would end before it has passed.
	if earliest := i.now().Add(i.login.MinRelogin); earliest.After(i.tgt.renewAt) && earliest.Before(i.tgt.end) {
		i.tgt.renewAt = earliest
	}
	return i.tgt, nil
}

// client is the client's side of one login.
type client struct {
	initiator *Initiator
	ctx       context.Context
	host      string

	awaits  step
	ticket  *credential
	sent    types.Authenticator
	context securityContext
}

func (c *client) Mechanism() string { return sasl.GSSAPI }
func (c *client) Done() bool        { return c.awaits == finished }

func (c *client) Step(message []byte) (response []byte, err error) {
	switch c.awaits {
	case firstMessage:
		response, err = c.request()
	case mutualReply:
		response, err = []byte{}, c.checkReply(message)
	case wrapToken:
		if err = c.context.verify(message, true); err == nil {
			response, err = c.context.sign(false)
		}
	case finished:
		return nil, nil
	}
	if err != nil {
		return nil, &Error{err}
	}
	c.awaits++
	return response, nil
}

func (c *client) request() (_ []byte, err error) {
	i := c.initiator
	if c.ticket, err = i.ticketFor(c.ctx, c.host); err != nil {
		return nil, err
	}
	now := i.now()
	i.update(c.host, func(h *hostTicket) {
		if h.unconfirmed.IsZero() {
			h.unconfirmed = now
		}
	})
	checksum := make([]byte, gssChecksumSize)
	checksum[0] = 16
	binary.LittleEndian.PutUint32(checksum[atGSSFlags:], gssapi.ContextFlagMutual|gssapi.ContextFlagSequence|gssapi.ContextFlagInteg)
	c.sent = c.ticket.authenticator(types.Checksum{CksumType: gssChecksumType, Checksum: checksum}, now)
	request, err := c.ticket.request(c.sent, keyusage.AP_REQ_AUTHENTICATOR, flags.APOptionMutualRequired)
	return frame(kindRequest, request), err
}

// checkReply checks the AP-REP, with which the broker proves that it has the key of its principal.
func (c *client) checkReply(message []byte) error {
	var reply apReply
	var part apReplyPart
	inner, ok := unframe(kindReply, message)
	if ok = ok && decode(inner, apReplyTag, &reply); ok {
		inner, ok = decrypt(reply.Part, c.ticket.key, keyusage.AP_REP_ENCPART)
	}
	if !ok || !decode(inner, apReplyPartTag, &part) || !part.Time.Equal(c.sent.CTime) || part.Microseconds != c.sent.Cusec {
		return fmt.Errorf("the broker has not proved that it is %s", quoted(c.ticket.server))
	}
	c.context = securityContext{key: c.ticket.key, sequence: uint32(c.sent.SeqNumber)}
	if len(part.Subkey.KeyValue) > 0 {
		if !isUsable(part.Subkey) {
			return fmt.Errorf("the subkey of the broker has the type %s, and only AES is supported", typeName(part.Subkey.KeyType))
		}
		c.context.key, c.context.acceptorSubkey = part.Subkey, true
	}
	c.initiator.update(c.host, func(h *hostTicket) { h.unconfirmed = time.Time{} })
	return nil
}
