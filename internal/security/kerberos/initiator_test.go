package kerberos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/adtype"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/errorcode"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
	"github.com/millrace/millrace/internal/testing/kerberostest"
	"github.com/millrace/millrace/internal/testing/wait"
)

func acceptorOf(login krbconfig.Login, rules ...string) Acceptor {
	return Acceptor{Service: NewService(login, slog.New(slog.DiscardHandler)), Rules: must(krbconfig.ParseRules(append(rules, "DEFAULT"))),
		Replays: new(ReplayCache), Now: time.Now}
}

// logIn runs one login, and returns the user and the messages of the client.
func logIn(i *Initiator, host string, a Acceptor) (user string, sent [][]byte, err error) {
	c := i.Client(context.Background(), host)
	for response, done := []byte(nil), false; ; {
		message, err := c.Step(response)
		if err != nil || c.Done() != done {
			return "", sent, errors.Join(err, errors.New("the client has not finished"))
		}
		if done {
			return a.Session().User, sent, nil
		}
		sent = append(sent, message)
		if response, done, err = a.Step(message); err != nil {
			return "", sent, err
		}
	}
}

func checkLogin(t *testing.T, i *Initiator, host string, a Acceptor, want string) {
	t.Helper()
	if user, _, err := logIn(i, host, a); user != want && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("got the user %q and the error %v, want %q", user, err, want)
	}
}

func TestLoginsWithAKDC(t *testing.T) {
	t.Parallel()
	kdc := kerberostest.Start(t)
	broker := acceptorOf(kdc.Login("kafka/localhost", kdc.Keytab("kafka/localhost")))
	users := kdc.Keytab("alice", "bob/admin")
	cache := kdc.Kinit("alice", users)
	t.Run("parallel logins share one ticket", func(t *testing.T) {
		i, before := NewInitiator(kdc.Login("alice", users)), strings.Count(kdc.Log(), "TGS_REQ")
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() { checkLogin(t, i, "LocalHost.", broker, "alice") })
		}
		wg.Wait()
		if n := strings.Count(kdc.Log(), "TGS_REQ") - before; n != 1 {
			t.Errorf("the KDC got %d requests for the ticket", n)
		}
		var ticket messages.Ticket
		err := errors.Join(ticket.Unmarshal(i.hosts["localhost"].ticket.ticket), ticket.Decrypt(broker.Service.current.Load().keys.entries[0].Key))
		if err != nil || !slices.ContainsFunc(ticket.DecryptedEncPart.AuthorizationData, func(e types.AuthorizationDataEntry) bool {
			var inner types.AuthorizationData
			return inner.Unmarshal(e.ADData) == nil && len(inner) > 0 && inner[0].ADType == adtype.ADWin2KPAC
		}) {
			t.Errorf("the ticket has no PAC: %v", err)
		}
	})
	t.Run("a recorded login fails at a node that has not seen it", func(t *testing.T) {
		_, sent, err := logIn(NewInitiator(kdc.Login("alice", users)), "localhost", broker)
		restarted := broker
		restarted.Replays = new(ReplayCache)
		for _, message := range sent {
			_, _, err = restarted.Step(message)
		}
		checkError(t, err, "signature")
	})
	t.Run("a broker must prove its identity", func(t *testing.T) {
		i, a := NewInitiator(kdc.Login("alice", users)), broker
		reply, _, _ := a.Step(must(i.Client(t.Context(), "localhost").Step(nil)))
		c := i.Client(t.Context(), "localhost")
		must(c.Step(nil))
		_, err := c.Step(reply) // of the other login
		checkError(t, err, "has not proved")
	})
	cut := write(t, filepath.Join(t.TempDir(), "cut"), must(os.ReadFile(cache))[:200])
	for name, c := range map[string]struct {
		change func(*krbconfig.Login)
		want   string
	}{
		"first principal":  {func(l *krbconfig.Login) { l.Principal = principal{} }, "alice"},
		"second principal": {func(l *krbconfig.Login) { l.Principal = named("bob/admin@" + kdc.Realm) }, "bob"},
		"cache":            {func(l *krbconfig.Login) { l.Keytab, l.Environment.Cache = "", "FILE:"+cache }, "alice"},
		"cache before keytab": {func(l *krbconfig.Login) {
			l.Keytab = "missing"
			l.UseCache = true
			l.Cache = cache
		}, "alice"},
		"keytab after cache": {func(l *krbconfig.Login) { l.UseCache = true }, "alice"},
		"no cache":           {func(l *krbconfig.Login) { l.Keytab = "" }, "default.cache; run kinit"},
		"cut cache":          {func(l *krbconfig.Login) { l.Keytab, l.Cache = "", cut }, "is incomplete"},
		"foreign cache": {func(l *krbconfig.Login) {
			l.Keytab = ""
			l.Cache = cache
			l.Principal = named("bob")
		}, `belongs to "alice@`},
		"keyring":         {func(l *krbconfig.Login) { l.Keytab, l.Cache = "", "KEYRING:persistent:0" }, "only files can be read"},
		"unknown service": {func(l *krbconfig.Login) { l.Service = "other" }, `does not know the principal "other/localhost@EXAMPLE.TEST"`},
		"unknown user": {func(l *krbconfig.Login) {
			l.Principal, l.Keytab = named("eve"), write(t, filepath.Join(t.TempDir(), "k"), keytabOf(keytabEntry("eve@"+kdc.Realm, 1, testKey(18, "e"))))
		}, `does not know the principal "eve@`},
		"wrong key": {func(l *krbconfig.Login) {
			l.Keytab = write(t, filepath.Join(t.TempDir(), "k"), keytabOf(keytabEntry("alice@"+kdc.Realm, 7, testKey(18, "e"))))
		}, "has another key for \"alice@EXAMPLE.TEST\" than version 7"},
		"unknown realm": {func(l *krbconfig.Login) {
			l.Principal, l.Keytab = named("eve@B"), write(t, filepath.Join(t.TempDir(), "k"), keytabOf(keytabEntry("eve@B", 1, testKey(18, "e"))))
		}, `no KDC is known for the realm "B"`},
	} {
		t.Run(name, func(t *testing.T) {
			login := kdc.Login("alice", users)
			c.change(&login)
			checkLogin(t, NewInitiator(login), "localhost", broker, c.want)
		})
	}
	t.Run("a directory with the caches of two principals", func(t *testing.T) {
		dir := t.TempDir()
		write(t, filepath.Join(dir, "tkt"), must(os.ReadFile(cache)))
		write(t, filepath.Join(dir, "tktB"), must(os.ReadFile(kdc.Kinit("bob/admin", users))))
		write(t, filepath.Join(dir, "primary"), []byte("tktB\n"))
		as := func(p principal) *Initiator {
			return NewInitiator(krbconfig.Login{Principal: p, Cache: "DIR:" + dir, Environment: krbconfig.Environment{Files: kdc.Conf}})
		}
		checkLogin(t, as(principal{}), "localhost", broker, "bob")
		checkLogin(t, as(named("eve")), "localhost", broker, `tktB belongs to "bob/admin@`)
		if user, _, err := logIn(as(named("alice")), "localhost", broker); user != "alice" {
			t.Errorf("got the user %q and the error %v", user, err)
		}
	})
	t.Run("only the service demands pre-authentication", func(t *testing.T) {
		keytab := kdc.Keytab("carol")
		kdc.Admin("modprinc -requires_preauth carol")
		checkLogin(t, NewInitiator(kdc.Login("carol", keytab)), "localhost", broker, "set +requires_preauth for the principal of the client")
	})
	t.Run("a realm on one line", func(t *testing.T) {
		login := kdc.Login("alice", users)
		login.Environment.Files = write(t, filepath.Join(t.TempDir(), "krb5.conf"),
			fmt.Appendf(nil, "[libdefaults]\ndefault_realm = %s\ndns_lookup_kdc = no\n[realms]\n%[1]s = { kdc = %s }\n", kdc.Realm, kdc.Address))
		checkLogin(t, NewInitiator(login), "localhost", broker, "their own lines")
	})
	t.Run("expired cache", func(t *testing.T) {
		i := NewInitiator(krbconfig.Login{Cache: cache, Environment: krbconfig.Environment{Files: kdc.Conf}})
		i.now = func() time.Time { return time.Now().Add(25 * time.Hour) }
		checkLogin(t, i, "localhost", broker, "UTC; run kinit")
	})
	t.Run("each type of AES", func(t *testing.T) {
		for _, etype := range aesTypes {
			name, path := typeName(etype), filepath.Join(t.TempDir(), "keytab")
			own := "kafka/" + name
			kdc.Admin("addprinc -randkey "+own, "setstr "+own+" session_enctypes "+name, "ktadd -e "+name+":normal -k "+path+" "+own)
			i := NewInitiator(kdc.Login(own, path))
			checkLogin(t, i, name, acceptorOf(kdc.Login(own, path)), "kafka")
			if !t.Failed() && i.hosts[name].ticket.key.KeyType != etype {
				t.Errorf("the session key does not have the type %s", name)
			}
		}
	})
}

func TestTicketsAreRenewedAndOutliveTheKDC(t *testing.T) {
	t.Parallel()
	kdc := kerberostest.Start(t)
	keytab := kdc.Keytab("kafka/localhost")
	kdc.Admin("modprinc -maxlife 100m kafka/localhost")
	i, broker := NewInitiator(kdc.Login("alice", kdc.Keytab("alice"))), acceptorOf(kdc.Login("kafka/localhost", keytab))
	var passed time.Duration
	i.now = func() time.Time { return time.Now().Add(passed) }
	broker.Now = i.now
	at := func(after time.Duration, want string, requests int) {
		t.Helper()
		passed = after
		checkLogin(t, i, "localhost", broker, want)
		if strings.Count(kdc.Log(), "TGS_REQ") != requests {
			t.Errorf("after %s the KDC has not got %d requests:\n%s", after, requests, kdc.Log())
		}
	}
	at(0, "alice", 1)
	at(70*time.Minute, "alice", 1)

	// The broker loses its old key.
	if err := os.Remove(keytab); err != nil {
		t.Fatal(err)
	}
	kdc.Rotate("kafka/localhost", keytab)
	broker.Service.Refresh()
	at(71*time.Minute, "key version 1, but the keytab has version 2", 1)
	at(72*time.Minute, "alice", 2)

	at(90*time.Minute, "alice", 3)
	kdc.Stop()
	at(95*time.Minute, "alice", 3)
	at(110*time.Minute, `no KDC of the realm "EXAMPLE.TEST" responds`, 3)
}

func TestLoginAcrossRealms(t *testing.T) {
	t.Parallel()
	home, far := kerberostest.StartRealm(t, "USERS.TEST"), kerberostest.Start(t)
	for _, kdc := range []*kerberostest.KDC{home, far} {
		kdc.Admin("addprinc -pw trust krbtgt/EXAMPLE.TEST@USERS.TEST")
	}
	login, service := home.Login("alice", home.Keytab("alice")), far.Login("kafka/b1.example.test", far.Keytab("kafka/b1.example.test"))
	login.Environment.Files += ":" + far.Conf + ":" + write(t, filepath.Join(t.TempDir(), "more"), []byte("[domain_realm]\n.example.test = EXAMPLE.TEST\n"))
	i := NewInitiator(login)
	checkLogin(t, i, "b1.example.test", acceptorOf(service), `"alice@USERS.TEST" has no user`)
	checkLogin(t, i, "b1.example.test", acceptorOf(service, `RULE:[1:$1@$0](.*@USERS\.TEST)s/@.*/-guest/`), "alice-guest")
}

// fakeKDC returns a login whose first KDC responds with these bytes, and then stays silent.
func fakeKDC(t *testing.T, response string) krbconfig.Login {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			fmt.Fprint(conn, response)
			<-t.Context().Done()
		}
	}()
	return krbconfig.Login{Keytab: write(t, filepath.Join(t.TempDir(), "k"), keytabOf(keytabEntry("alice@A", 1, testKey(18, "a")))),
		Environment: krbconfig.Environment{Realm: "A", KDCs: l.Addr().String()}}
}

func TestAKDCThatMisbehaves(t *testing.T) {
	t.Parallel()
	for response, want := range map[string]string{"HTTP/1.1 400": "so it is not a KDC", "\x00\x00\x00\x01x": "cannot be decoded", "": "no KDC of the realm"} {
		ctx := t.Context()
		if response == "" {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, 50*time.Millisecond)
			defer cancel()
		}
		_, err := NewInitiator(fakeKDC(t, response)).Client(ctx, "localhost").Step(nil)
		checkError(t, err, want)
		if !errors.As(err, new(*Error)) {
			t.Errorf("the error has the type %T", err)
		}
	}
}

// The first request reaches the KDC only after the login that began it has given up.
func TestARequestToTheKDCOutlivesItsLogin(t *testing.T) {
	t.Parallel()
	kdc := kerberostest.Start(t)
	login := kdc.Login("kafka/localhost", kdc.Keytab("kafka/localhost"))
	slow := must(net.Listen("tcp", "127.0.0.1:0"))
	defer slow.Close()
	login.Environment.KDCs = slow.Addr().String()
	i := NewInitiator(login)
	ctx, giveUp := context.WithCancel(t.Context())
	gaveUp := make(chan struct{})
	go func() {
		for {
			conn, err := slow.Accept()
			if err != nil {
				return
			}
			giveUp()
			<-gaveUp
			if upstream, err := net.Dial("tcp", kdc.Address); err == nil {
				go io.Copy(conn, upstream)
				io.Copy(upstream, conn)
				upstream.Close()
			}
			conn.Close()
		}
	}()
	_, err := i.Client(ctx, "localhost").Step(nil)
	close(gaveUp)
	checkError(t, err, slow.Addr().String()+" has sent no response yet")
	wait.ForNoError(t, "a login that does not wait for the KDC", func() error {
		_, err := i.Client(ctx, "localhost").Step(nil)
		return err
	})
}

func TestTheNextKDCTakesOver(t *testing.T) {
	t.Parallel()
	kdc := kerberostest.Start(t)
	keytab := kdc.Keytab("kafka/localhost")
	login := kdc.Login("kafka/localhost", keytab)
	broken := fakeKDC(t, "HTTP/1.1 400").Environment.KDCs
	login.Environment.KDCs = broken + ":" + kdc.Address
	i := NewInitiator(login)
	checkLogin(t, i, "localhost", acceptorOf(login), "kafka")
	if len(i.kdc.failed) != 1 || i.kdc.failed[broken].IsZero() {
		t.Errorf("these KDCs have failed: %v", i.kdc.failed)
	}
}

func TestARefusalHasTheTextOfTheKDC(t *testing.T) {
	t.Parallel()
	got := explainRefusal(&errorReply{Code: errorcode.KDC_ERR_POLICY, Text: "NOT\nALLOWED\x00"}, named("alice@A"), named("kafka/b@A"))
	if !strings.Contains(got, "KDC_ERR_POLICY") || !strings.HasSuffix(got, `: "NOT\nALLOWED"`) {
		t.Error(got)
	}
}

func TestAValidGrantingTicketIsKeptForTheLeastTime(t *testing.T) {
	t.Parallel()
	kdc := kerberostest.Start(t)
	broker := acceptorOf(kdc.Login("kafka/localhost", kdc.Keytab("kafka/localhost")))
	login := kdc.Login("alice", kdc.Keytab("alice"))
	left := func(least time.Duration) (untilRenewal, untilEnd time.Duration) {
		login.MinRelogin = least
		i, began := NewInitiator(login), time.Now()
		checkLogin(t, i, "localhost", broker, "alice")
		return i.tgt.renewAt.Sub(began), i.tgt.end.Sub(began)
	}
	usual, life := left(0)
	least := (usual + life) / 2
	if got, _ := left(least); got < least {
		t.Errorf("the next login is due after %v, want at least %v", got, least)
	}
	if got, end := left(2 * life); got >= end {
		t.Errorf("the next login is due after %v, but the ticket ends after %v", got, end)
	}
}
