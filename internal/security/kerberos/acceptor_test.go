package kerberos

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/asn1tools"
	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/asnAppTag"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/jcmturner/gofork/encoding/asn1"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
	"github.com/millrace/millrace/internal/security/sasl"
)

// These tests make their own tickets, so they need no KDC and can choose each field.

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func named(text string) principal { return must(krbconfig.ParsePrincipal(text)) }

// testKey returns a key of printable bytes, so that a message which quotes it is easy to find.
func testKey(etype int32, letter string) types.EncryptionKey {
	return types.EncryptionKey{KeyType: etype, KeyValue: []byte(strings.Repeat("KEY"+letter, max(keySize(etype), 16)/4))}
}

func keytabEntry(owner string, version uint32, key types.EncryptionKey) keytab.Entry {
	p := named(owner)
	return keytab.Entry{Principal: keytab.Principal{NumComponents: int16(len(p.Names)), Realm: p.Realm, Components: p.Names},
		Timestamp: noon, KVNO8: uint8(version), KVNO: version, Key: key}
}

func keytabOf(entries ...keytab.Entry) []byte {
	return must((&keytab.Keytab{Version: 2, Entries: entries}).Marshal())
}

func write(t testing.TB, path string, content []byte) string {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// forged has the fields of a first message.
type forged struct {
	target        principal
	key           types.EncryptionKey
	version       int
	ticket        messages.EncTicketPart
	authenticator types.Authenticator
	damage        func(*messages.APReq)
}

func validRequest() *forged {
	alice := named("alice@A")
	return &forged{target: named("kafka/host@A"), key: testKey(18, "a"), version: 2,
		ticket: messages.EncTicketPart{Flags: types.NewKrbFlags(), Key: testKey(18, "s"), CRealm: "A", CName: nameOf(alice),
			AuthTime: noon.Add(-time.Hour), EndTime: noon.Add(time.Hour)},
		authenticator: (&credential{client: alice}).authenticator(types.Checksum{CksumType: gssChecksumType, Checksum: make([]byte, gssChecksumSize)}, noon)}
}

func (f *forged) ticketContent() []byte {
	return asn1tools.AddASNAppTag(must(asn1.Marshal(f.ticket)), asnAppTag.EncTicketPart)
}

func (f *forged) message() []byte {
	content := func() ([]byte, error) {
		return f.ticketContent(), nil
	}
	request := messages.APReq{PVNO: 5, MsgType: 14, APOptions: types.NewKrbFlags(),
		Ticket:                 messages.Ticket{TktVNO: 5, Realm: f.target.Realm, SName: nameOf(f.target), EncPart: must(encrypt(content, f.key, keyusage.KDC_REP_TICKET))},
		EncryptedAuthenticator: must(encrypt(f.authenticator.Marshal, f.ticket.Key, keyusage.AP_REQ_AUTHENTICATOR))}
	request.Ticket.EncPart.KVNO = f.version
	if f.damage != nil {
		f.damage(&request)
	}
	return frame(kindRequest, must(request.Marshal()))
}

// testBroker is a listener with the principal kafka/host@A. Its keytab also has another service.
type testBroker struct {
	Acceptor
	keytab string
	log    bytes.Buffer
}

func newTestBroker(t testing.TB) *testBroker {
	b := &testBroker{keytab: write(t, filepath.Join(t.TempDir(), "kafka.keytab"),
		keytabOf(keytabEntry("HTTP/host@A", 2, testKey(18, "h")), keytabEntry("kafka/host@A", 2, testKey(18, "a"))))}
	b.Acceptor = Acceptor{Rules: must(krbconfig.ParseRules([]string{"DEFAULT"})), Replays: new(ReplayCache), Now: func() time.Time { return noon },
		Service: NewService(krbconfig.Login{Principal: named("kafka/host"), Keytab: b.keytab}, slog.New(slog.NewTextHandler(&b.log, nil)))}
	if err := b.Service.Load(); err != nil {
		t.Fatal(err)
	}
	return b
}

// first gives a first message to a new login.
func (b *testBroker) first(message []byte) (*Acceptor, []byte, error) {
	a := b.Acceptor
	response, _, err := a.Step(message)
	return &a, response, err
}

// checkError checks that an error has a text, and that it has no key.
func checkError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
		t.Errorf("got the error %v, want %q", err, want)
	}
	checkNoKey(t, fmt.Sprintf("%v %#v", err, err))
}

func checkNoKey(t *testing.T, text string) {
	t.Helper()
	if strings.Contains(text, "KEY") || strings.Contains(strings.ToLower(text), hex.EncodeToString([]byte("KEY"))) || strings.Contains(text, "75 69 89") {
		t.Errorf("a key is in %q", text)
	}
}

func TestFirstMessages(t *testing.T) {
	client := func(name string) func(*forged) {
		return func(f *forged) {
			p := named(name)
			f.ticket.CName = nameOf(p)
			f.ticket.CRealm = p.Realm
			f.authenticator.CName = nameOf(p)
			f.authenticator.CRealm = p.Realm
		}
	}
	for _, c := range []struct {
		name      string
		change    func(*forged)
		want      string
		transient bool
	}{
		{name: "valid", change: func(*forged) {}},
		{name: "right key with a wrong version", change: func(f *forged) { f.version = 9 }},
		{name: "another name for the same key", change: func(f *forged) { f.target = named("KAFKA/alias@A") }},
		{name: "a PAC that cannot be decoded", change: func(f *forged) {
			f.ticket.AuthorizationData = types.AuthorizationData{{ADType: 1, ADData: must(asn1.Marshal(types.AuthorizationData{{ADType: 128, ADData: []byte{1}}}))}}
		}},
		{name: "name in another case", change: func(f *forged) { f.authenticator.CName = nameOf(named("ALICE")) }},
		{name: "clock at the limit", change: func(f *forged) { f.authenticator.CTime = noon.Add(-defaultSkew) }},
		{name: "ended within the skew", change: func(f *forged) { f.ticket.EndTime = noon.Add(-defaultSkew) }},

		{"other service of the keytab", func(f *forged) { f.target, f.key = named("HTTP/host@A"), testKey(18, "h") },
			`the ticket is for "HTTP/host@A", but the principal of this listener is "kafka/host@A"`, false},
		{"other service under our name", func(f *forged) { f.key = testKey(18, "h") }, "comes from another KDC", false},
		{"newer key", func(f *forged) { f.key, f.version = testKey(18, "b"), 3 }, "key version 3, but the keytab has version 2; export", false},
		{"older key", func(f *forged) { f.key, f.version = testKey(18, "b"), 1 }, "key version 1, but the keytab has version 2; keep old keys", false},
		{"missing type", func(f *forged) { f.key = testKey(17, "a") }, "aes128-cts-hmac-sha1-96, but the keytab has only aes256", false},
		{"RC4 ticket", func(f *forged) { f.key = testKey(23, "a") }, "arcfour-hmac (RC4), and only AES", false},
		{"RC4 session key", func(f *forged) { f.ticket.Key = testKey(23, "s") }, "session key of the ticket has the type arcfour", false},
		{"RC4 subkey", func(f *forged) { f.authenticator.SubKey = testKey(23, "u") }, "subkey", false},
		{"short ticket", func(f *forged) { f.damage = func(r *messages.APReq) { r.Ticket.EncPart.Cipher = []byte{1} } }, "cannot decrypt", false},
		{"short authenticator", func(f *forged) { f.damage = func(r *messages.APReq) { r.EncryptedAuthenticator.Cipher = nil } }, "does not belong", false},
		{"content beside the ciphertext", func(f *forged) {
			f.damage = func(r *messages.APReq) {
				r.Ticket.DecryptedEncPart, r.Ticket.EncPart.Cipher = f.ticket, make([]byte, 99)
			}
		}, "cannot decrypt", false},
		{"other realm in the authenticator", func(f *forged) { f.ticket.CRealm = "B" }, `names "alice@A", but the ticket belongs to "alice@B"`, false},
		{"empty realm in the authenticator", func(f *forged) { f.authenticator.CRealm = "" }, "the authenticator names", false},
		{"realm in another case", func(f *forged) { f.authenticator.CRealm = "a" }, "the authenticator names", false},
		{"other name in the authenticator", func(f *forged) { f.authenticator.CName = nameOf(named("admin")) }, `names "admin@A"`, false},
		{"short checksum", func(f *forged) { f.authenticator.Cksum.Checksum = []byte{1} }, "RFC 4121", false},
		{"trusted realm without a rule", client("alice@B"), `"alice@B" has no user: no rule`, false},
		{"slow clock", func(f *forged) { f.authenticator.CTime = noon.Add(-6 * time.Minute) }, "is 6m0s behind that of the broker (allowed 5m0s)", false},
		{"fast clock", func(f *forged) { f.authenticator.CTime = noon.Add(time.Hour) }, "is 1h0m0s ahead of that of the broker", false},
		{"expired", func(f *forged) { f.ticket.EndTime = noon.Add(-6 * time.Minute) }, "expired at 2026-01-02 11:54:00 UTC", false},
		{"not valid yet", func(f *forged) { f.ticket.StartTime = noon.Add(6 * time.Minute) }, "not valid before 2026-01-02 12:06:00 UTC", true},
		{"not validated", func(f *forged) { types.SetFlag(&f.ticket.Flags, flags.Invalid) }, "postdated", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := validRequest()
			c.change(f)
			a, _, err := newTestBroker(t).first(f.message())
			checkError(t, err, c.want)
			refusal := new(sasl.Refusal)
			errors.As(err, &refusal)
			if refusal.Transient != c.transient || strings.Contains(refusal.Client, "kafka.keytab") {
				t.Errorf("the refusal is %+v", *refusal)
			}
			if err == nil && a.Session().User != "alice" {
				t.Errorf("the user is %q", a.Session().User)
			}
			if _, done, again := a.Step(nil); err != nil && (done || again == nil) {
				t.Error("the login goes on after its failure")
			}
		})
	}
}

func TestLastMessages(t *testing.T) {
	subkey := testKey(17, "u")
	token := func(key types.EncryptionKey, flags byte, usage uint32, payload string) []byte {
		w := gssapi.WrapToken{Flags: flags, EC: 12, Payload: []byte(payload)}
		if err := w.SetCheckSum(key, usage); err != nil {
			t.Fatal(err)
		}
		return must(w.Marshal())
	}
	plain := token(subkey, 0, 24, "\x01\x00\x00\x00")
	rotated := slices.Concat(plain[:6], []byte{0, 12}, plain[8:16], plain[20:], plain[16:20])
	for name, c := range map[string]struct {
		message []byte
		want    string
	}{
		"plain":            {plain, ""},
		"rotated":          {rotated, ""},
		"authorization id": {token(subkey, 0, 24, "\x01\x00\x00\x00admin"), ""},
		"session key":      {token(testKey(18, "s"), 0, 24, "\x01\x00\x00\x00"), "signature"},
		"reflected":        {token(subkey, sentByAcceptor, 22, "\x01\x00\x00\x00"), "not a wrap token"},
		"encrypted":        {token(subkey, sealed, 24, "\x01\x00\x00\x00"), "encrypted"},
		"security layer":   {token(subkey, 0, 24, "\x04\x00\x10\x00"), "security layer"},
		"only a header":    {plain[:16], "not a wrap token"},
		"empty":            {nil, "not a wrap token"},
	} {
		t.Run(name, func(t *testing.T) {
			f := validRequest()
			f.authenticator.SubKey = subkey
			a, offer, err := newTestBroker(t).first(f.message())
			if err != nil || (&securityContext{key: subkey}).verify(offer, true) != nil || binary.BigEndian.Uint64(offer[8:]) != uint64(f.authenticator.SeqNumber) {
				t.Fatalf("the offer is %x, %v", offer, err)
			}
			_, done, err := a.Step(c.message)
			checkError(t, err, c.want)
			if done != (c.want == "") || a.Session().User != "alice" {
				t.Errorf("done is %v, for the user %q", done, a.Session().User)
			}
		})
	}
}

// Of many copies of one request exactly one passes. Requests that differ only in their random bytes
// all pass, which Kafka does not promise (KAFKA-7119).
func TestReplaysAndParallelLogins(t *testing.T) {
	b, f := newTestBroker(t), validRequest()
	recorded := f.message()
	results := make([]error, 100)
	var wg sync.WaitGroup
	for i := range results {
		message := recorded
		if i%2 == 1 {
			message = f.message()
		}
		wg.Go(func() { _, _, results[i] = b.first(message) })
	}
	wg.Wait()
	replays := 0
	for i, err := range results {
		if refusal := (*sasl.Refusal)(nil); i%2 == 0 && errors.As(err, &refusal) && refusal.Transient && strings.Contains(refusal.Reason, "replay") {
			replays++
		} else if err != nil {
			t.Errorf("login %d: %v", i, err)
		}
	}
	if replays != 49 {
		t.Errorf("%d of 50 copies were refused", replays)
	}
}

func TestAReplayIsKnownWhileItsTimeCanPass(t *testing.T) {
	var c ReplayCache
	made := noon.Add(defaultSkew) // by a client whose clock is fast
	for minutes := range 11 {
		if isNew := c.add("alice", []byte("a"), made, noon.Add(time.Duration(minutes)*time.Minute), defaultSkew); isNew != (minutes == 0) {
			t.Errorf("after %d minutes the authenticator is new: %v", minutes, isNew)
		}
	}
	c.Sweep(noon.Add(12 * time.Minute))
	if len(c.clients) != 0 || c.entries != 0 {
		t.Errorf("%d entries of %d clients are left", c.entries, len(c.clients))
	}
}

func TestAFullReplayCacheAdmitsNoReplayAndLocksNobodyOut(t *testing.T) {
	c := ReplayCache{limit: 10}
	add := func(client string, i int) bool {
		return c.add(client, fmt.Append(nil, client, i), noon.Add(time.Duration(i)*time.Millisecond), noon, defaultSkew)
	}
	for i := range 100 {
		if !add("busy", i) || c.entries > 10 {
			t.Fatalf("login %d was refused, or left %d entries", i, c.entries)
		}
	}
	for i := range 100 {
		if add("busy", i) {
			t.Errorf("the replay of login %d has passed", i)
		}
	}
	if !add("alice", 0) {
		t.Error("another principal is refused")
	}
}

func TestKeytabsChangeWithoutARestart(t *testing.T) {
	b := newTestBroker(t)
	old := validRequest()
	next := validRequest()
	next.key, next.version = testKey(18, "b"), 3
	check := func(f *forged, want string) {
		t.Helper()
		_, _, err := b.first(f.message())
		checkError(t, err, want)
	}
	both := keytabOf(keytabEntry("kafka/host@A", 2, old.key), keytabEntry("kafka/host@A", 3, next.key))
	only := keytabOf(keytabEntry("kafka/host@A", 3, next.key))
	for size := range len(only) { // a copy that is still being written
		write(t, b.keytab, only[:size])
		if b.Service.Refresh() || !b.Service.Failed() {
			t.Fatalf("the first %d bytes were taken for a keytab", size)
		}
	}
	check(old, "")
	write(t, b.keytab, both)
	check(next, "") // the login reads the file
	check(old, "")
	write(t, b.keytab, only)
	b.Service.Refresh()
	check(old, "key version 2, but the keytab has version 3")
	log := b.log.String()
	checkNoKey(t, log)
	if b.Service.Failed() || strings.Count(log, "the old keys stay in use") != 1 || strings.Count(log, "took over") != 2 {
		t.Errorf("the log is:\n%s", log)
	}
}

func TestKeytabsThatCannotBeUsed(t *testing.T) {
	dir := t.TempDir()
	for want, path := range map[string]string{
		"no such file":       filepath.Join(dir, "missing"),
		"not a regular file": dir,
		"is not a keytab":    write(t, filepath.Join(dir, "text"), []byte("BQIAAABK KEY")),
		`no key of "kafka/host@A", only keys of "kafka/other@A"`: write(t, filepath.Join(dir, "other"), keytabOf(keytabEntry("kafka/other@A", 1, testKey(18, "a")))),
		"only the types arcfour-hmac (RC4)":                      write(t, filepath.Join(dir, "rc4"), keytabOf(keytabEntry("kafka/host@A", 1, testKey(23, "a")))),
	} {
		err := NewService(krbconfig.Login{Principal: named("kafka/host@A"), Keytab: path}, nil).Load()
		checkError(t, err, want)
		checkError(t, err, path)
	}
}

func BenchmarkFirstMessage(b *testing.B) {
	broker, message := newTestBroker(b), validRequest().message()
	for b.Loop() {
		broker.Replays = new(ReplayCache)
		if _, _, err := broker.first(message); err != nil {
			b.Fatal(err)
		}
	}
}
