package console

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/testing/pushtest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/web"
)

func TestOtherSitesReadAndChangeNothing(t *testing.T) {
	p := start(t, "millrace.console.hosts=Proxy.example:8443")
	p.expect(200, "", "topics", object{"name": "secret"})
	for name, c := range map[string]struct {
		status int
		alter  func(*http.Request)
	}{
		"rebound name": {421, func(r *http.Request) { r.Host = "rebound.example:9644" }},
		"no name":      {421, func(r *http.Request) { r.Host = "" }},
		"other site":   {403, func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") }},
		"other port":   {403, func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "same-site") }},
		"old browser":  {403, func(r *http.Request) { r.Header.Set("Origin", "http://127.0.0.1:8080") }},
	} {
		for route, body := range map[string]any{"topics?filter=s": nil, "overview": nil, "topics": object{"name": "planted"}, "records": object{"topic": "secret"}} {
			if w := p.with(c.alter).do(route, body); w.Code != c.status || strings.Contains(w.Body.String(), "secret") {
				t.Errorf("%s, %s: status %d, %s", name, route, w.Code, w.Body)
			}
		}
	}
	p.with(func(r *http.Request) { r.Header.Set("Content-Type", "text/plain") }).expect(400, "application/json", "topics", object{"name": "planted"})
	p.expect(400, "limit of the console", "topics", object{"name": strings.Repeat("x", largestBody)})
	if got := ask[list[topicRow]](p.with(func(r *http.Request) { r.Host = "proxy.example" }), "topics", nil); len(got.Rows) != 1 {
		t.Errorf("topics: %+v", got.Rows)
	}
	// A link from another site opens the page.
	w := p.with(func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") }).do("/", nil)
	if w.Code != 200 || !strings.Contains(w.Header().Get("Content-Security-Policy"), "frame-ancestors 'none'") {
		t.Errorf("the page: status %d, headers %v", w.Code, w.Header())
	}
}

func TestConsoleIsOffBeyondLoopback(t *testing.T) {
	open := []string{"millrace.admin.listener=:9644", "millrace.allow.insecure=true"}
	p := start(t, open...)
	p.expect(403, "KAFKA_MILLRACE_CONSOLE=insecure", "/", nil)
	p.expect(403, "is off", "topics", nil)
	start(t, append(open, "millrace.console=insecure")...).with(fromElsewhere(false)).expect(200, "rows", "topics", nil)
	start(t, "millrace.console=off").expect(403, "millrace.console is off", "topics", nil)
	start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.expected.audience=a", "sasl.oauthbearer.expected.issuer=i",
		"sasl.oauthbearer.jwks.endpoint.url=file://"+filepath.Join(t.TempDir(), "keys.json")).expect(403, "needs a password", "topics", nil)
}

func fromElsewhere(encrypted bool) func(*http.Request) {
	return func(r *http.Request) {
		r.RemoteAddr = "192.0.2.7:50000"
		if encrypted {
			r.TLS = &tls.ConnectionState{}
		}
	}
}

func (p page) login(user, password string) page {
	p.t.Helper()
	w := p.do("login", object{"user": user, "password": password})
	if p.cookies = w.Result().Cookies(); w.Code != 200 || len(p.cookies) != 1 || !p.cookies[0].HttpOnly || p.cookies[0].SameSite != http.SameSiteStrictMode {
		p.t.Fatalf("login of %s: status %d, %s, cookies %v", user, w.Code, w.Body, p.cookies)
	}
	return p
}

func TestEachCallHasTheRightsOfItsUser(t *testing.T) {
	authority, err := certs.NewAuthority("authority", time.Now())
	check(t, err)
	key, err := authority.Issue(pkix.Name{CommonName: "node"}, []string{"127.0.0.9"}, time.Now()) // not the address of the listener
	check(t, err)
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "node.pem"), key, 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "users"), []byte("admin:one\nalice:two\n"), 0o600))
	nobody := start(t, "listeners=SASL_SSL://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256", "ssl.keystore.location="+filepath.Join(dir, "node.pem"),
		"millrace.first.users.file="+filepath.Join(dir, "users"), "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:admin", "millrace.slow.request.ms=1")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority.Public())
	raw := nobody.client(kgo.DialTLSConfig(&tls.Config{RootCAs: roots, ServerName: "127.0.0.9"}), kgo.SASL(scram.Auth{User: "admin", Pass: "one"}.AsSha256Mechanism()),
		kgo.ClientID("secret-client"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	cluster := kadm.NewClient(raw)
	_, err = cluster.CreateTopics(t.Context(), 1, 1, nil, "secret", "listed", "open")
	check(t, err)
	for _, rule := range []*kadm.ACLBuilder{kadm.NewACLs().Topics("open").Operations(kadm.OpRead), kadm.NewACLs().Topics("listed").Operations(kadm.OpDescribe)} {
		_, err = cluster.CreateACLs(t.Context(), rule.ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:alice"))
		check(t, err)
	}

	reads := []string{"overview", "topics?internal=1", "groups", "latency", "clients", "events", "transactions", "access"}
	for _, route := range reads {
		nobody.expect(401, "log in", route, nil)
	}
	nobody.expect(401, "password is wrong", "login", object{"user": "admin", "password": "two"})
	nobody.with(fromElsewhere(false)).expect(403, "https://", "login", object{"user": "admin", "password": "one"})
	admin, alice := nobody.login("admin", "one"), nobody.with(fromElsewhere(true)).login("alice", "two")
	if !alice.cookies[0].Secure {
		t.Error("the cookie of a login with TLS is not Secure")
	}
	for _, topic := range []string{"secret", "listed", "open"} {
		admin.expect(200, "", "send", object{"topic": topic, "value": "content"})
	}
	var offsets kadm.Offsets
	offsets.AddOffset("open", 0, 1, -1)
	wait.ForNoError(t, "a commit", func() error { return cluster.CommitAllOffsets(t.Context(), "secret-group", offsets) })
	_, err = cluster.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("secret-client")}},
		Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 50_000}}}})
	check(t, err)
	check(t, raw.ProduceSync(t.Context(), &kgo.Record{Topic: "secret", Value: make([]byte, 600_000)}).FirstErr())
	wait.For(t, "the throttled request on the page", func() bool {
		return strings.Contains(admin.do("latency?cause=quota", nil).Body.String(), "secret-client")
	})

	pushtest.Subscribe(t, raw, "all", "metrics=*")
	check(t, raw.ProduceSync(t.Context(), &kgo.Record{Topic: "secret"}).FirstErr())
	wait.For(t, "the client on the page", func() bool {
		return strings.Contains(admin.do("clients?filter=SECRET", nil).Body.String(), "secret-client")
	})

	for _, route := range reads {
		if route != "transactions" {
			admin.expect(200, "secret", route, nil)
		}
		if body := alice.do(route, nil).Body.String(); strings.Contains(body, "secret") || strings.Contains(body, "User:admin") {
			t.Errorf("alice sees at %s: %s", route, body)
		}
	}
	alice.expect(200, "listed", "topics", nil)
	// A search that is continued has connections of its own.
	alice.expect(200, `"text":"content"`, "records", object{"topic": "open", "text": "tent", "cursor": object{"0": 1}})
	alice.expect(403, "authorization_failed", "records", object{"topic": "listed", "text": "tent", "cursor": object{"0": 1}})
	alice.expect(200, "content", "records", object{"topic": "open"})
	for route, body := range map[string]any{
		"records": object{"topic": "listed"}, "record?topic=listed&partition=0&offset=0": nil, "download?topic=listed&partition=0&offset=0": nil,
		"topic?topic=secret": nil, "settings?topic=open": nil, "group?group=secret-group": nil, "reset?group=secret-group&to=start": nil,
		"send": object{"topic": "open"}, "topics": object{"name": "new"}, "settings": object{"topic": "open", "name": "retention.ms", "value": "1"},
		"reset": resetPlan{Group: "secret-group", Moves: []move{{Topic: "open", From: 1}}},
	} {
		alice.expect(403, "authorization_failed", route, body)
	}

	// The brokers cannot apply an ACL to the address of a browser.
	_, err = cluster.CreateACLs(t.Context(), kadm.NewACLs().Topics("open").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:alice").DenyHosts("192.0.2.7"))
	check(t, err)
	alice.expect(403, "names a host", "records", object{"topic": "open"})
	alice.with(nil).expect(200, "content", "records", object{"topic": "open"})

	_, err = cluster.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "three"}})
	check(t, err)
	alice.with(nil).expect(401, "session has ended", "latency", nil)
	admin.expect(200, "", "logout", object{})
	admin.expect(401, "log in", "topics", nil)
}

func TestOldSessionsOfAUserEnd(t *testing.T) {
	var all sessions
	now := time.Now()
	expired := all.add(&session{user: &web.User{Name: "carol"}, used: now.Add(-2 * sessionIdle)})
	other := all.add(&session{user: &web.User{Name: "bob"}, used: now})
	var tokens []string
	for i := range sessionsPerUser + 1 {
		tokens = append(tokens, all.add(&session{user: &web.User{Name: "alice"}, used: now.Add(time.Duration(i))}))
	}
	if all.find(expired) != nil || all.find(tokens[0]) != nil || all.find(tokens[1]) == nil || all.find(other) == nil {
		t.Errorf("%d sessions are left, and not the expected ones", len(all.byToken))
	}
}

func TestPageIsSmallAndInsertsNoMarkup(t *testing.T) {
	forbidden, size := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|dangerouslySet|document\.write|https?://|(src|href)="/`), 0
	files := loadAssets()
	for url, a := range files {
		size += len(a.gzipped)
		if found := forbidden.Find(a.plain); found != nil && !strings.Contains(url, "/lib/") && !strings.HasSuffix(url, ".svg") {
			t.Errorf("%s contains %s", url, found)
		}
	}
	t.Logf("%d files, %d bytes compressed", len(files), size)
	if size > 150_000 || files["/console/app.js"].plain == nil {
		t.Error("the page must have its script, and at most 150 kB")
	}
}
