package kerberos

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
)

// The first message comes from a client without the keys, so it must be refused. The contents of
// ticket and authenticator are then encrypted with the right keys, to reach the decoders behind the
// cipher. They may pass, but only as the principal in the ticket.
func FuzzKerberosLogin(f *testing.F) {
	valid, foreign := validRequest(), validRequest()
	foreign.key = testKey(18, "f")
	f.Add(foreign.message(), valid.ticketContent(), must(valid.authenticator.Marshal()))
	foreign.damage = func(r *messages.APReq) { r.Ticket.EncPart.Cipher = []byte{1} }
	valid.authenticator.SubKey, valid.authenticator.Cksum.Checksum[atGSSFlags] = testKey(20, "u"), 2
	f.Add(foreign.message(), valid.ticketContent(), must(valid.authenticator.Marshal()))

	keytab := write(f, filepath.Join(f.TempDir(), "keytab"), keytabOf(keytabEntry("kafka/host@A", 2, valid.key)))
	service, rules := NewService(krbconfig.Login{Keytab: keytab}, slog.New(slog.DiscardHandler)), must(krbconfig.ParseRules([]string{"DEFAULT"}))
	blind.Fuzz(f, func(t testing.TB, message, ticket, authenticator []byte) {
		first := func(message []byte) (user string, accepted bool) {
			a := Acceptor{Service: service, Rules: rules, Replays: new(ReplayCache), Now: func() time.Time { return noon }}
			_, done, err := a.Step(message)
			if done || (err != nil && len(err.Error()) > 5000) {
				t.Fatalf("done is %v, with the error %v", done, err)
			}
			return a.user, err == nil
		}
		if user, accepted := first(message); accepted {
			t.Fatalf("%x is accepted for %q", message, user)
		}
		request := validRequest()
		request.damage = func(r *messages.APReq) {
			r.Ticket.EncPart = must(encrypt(func() ([]byte, error) { return ticket, nil }, request.key, keyusage.KDC_REP_TICKET))
			r.EncryptedAuthenticator = must(encrypt(func() ([]byte, error) { return authenticator, nil }, request.ticket.Key, keyusage.AP_REQ_AUTHENTICATOR))
		}
		var content ticketContent
		if user, accepted := first(request.message()); accepted && (!decode(ticket, ticketContentTag, &content) || content.Realm != "A" || content.Client.NameString[0] != user) {
			t.Fatalf("the ticket of %s is accepted for %q", content.client(), user)
		}
		_ = (&securityContext{key: request.ticket.Key}).verify(message, false) // must not panic
	})
}

// Any bytes are read or refused without a panic, as a keytab and as a ticket cache.
func FuzzKerberosFiles(f *testing.F) {
	f.Add(keytabOf(keytabEntry("kafka/host@A", 2, testKey(18, "a")), keytabEntry("alice@A", 300, testKey(23, "b"))))
	const alice, granter = "\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00\x01A\x00\x00\x00\x01a",
		"\x00\x00\x00\x02\x00\x00\x00\x02\x00\x00\x00\x01A\x00\x00\x00\x06krbtgt\x00\x00\x00\x01A"
	f.Add(append([]byte("\x05\x04\x00\x00"+alice+alice+granter), make([]byte, 6+21+16)...))
	blind.Fuzz(f, func(t testing.TB, content []byte) {
		if k, err := parseKeytab("file", content, principal{}, ""); err == nil && (k.principal.IsZero() || !isUsable(k.entries[0].Key)) {
			t.Fatalf("%x gives keys that cannot be used", content)
		}
		if owner, tgt, ok := parseCache(content); ok && tgt != nil && !tgt.client.Equal(owner) {
			t.Fatalf("%x gives the ticket of another principal", content)
		}
	})
}
