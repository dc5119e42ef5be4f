package join

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
)

var (
	start = time.Now()
	here  = netip.MustParseAddr("127.0.0.1")
)

// newIssuer returns the issuer of a new cluster with the first user alice.
func newIssuer(t *testing.T) (*Issuer, *certs.Authority) {
	t.Helper()
	a, err := certs.NewAuthority("authority", start)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := a.Secret()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "a[b]*") // a pattern for files
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	i := &Issuer{Authority: filepath.Join(dir, "authority.pem"), Users: filepath.Join(dir, "users"), Invitations: filepath.Join(dir, "join-"), Node: pkix.Name{CommonName: "node"}}
	for path, text := range map[string][]byte{i.Authority: secret, i.Users: []byte("alice:secret")} {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return i, a
}

// serve answers new nodes as a broker does. It counts the bytes that come after the handshakes. With
// config the server is another one.
func serve(t *testing.T, i *Issuer, a *certs.Authority, config *tls.Config) (address string, received *bytes.Buffer) {
	t.Helper()
	text, err := a.Issue(pkix.Name{CommonName: "node"}, []string{"example.com"}, start)
	if err != nil {
		t.Fatal(err)
	}
	identity, err := tls.X509KeyPair(text, text)
	if err != nil {
		t.Fatal(err)
	}
	if config == nil {
		config = certs.Newcomers(&tls.Config{}, Protocol)
	}
	config.Certificates = []tls.Certificate{identity}
	l, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		t.Fatal(err)
	}
	received, done := new(bytes.Buffer), make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			var size [4]byte
			if _, err := io.ReadFull(io.TeeReader(conn, received), size[:]); err == nil {
				message := make([]byte, binary.BigEndian.Uint32(size[:]))
				_, _ = io.ReadFull(io.TeeReader(conn, received), message)
				if reply, _, err := i.Respond(message, here, start); err == nil {
					_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(reply))), reply...))
				}
			}
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() { _ = l.Close(); <-done })
	return l.Addr().String(), received
}

// A new node gets a certificate of the authority, which is valid for its names and for the address
// from which it came. Its private key does not leave it.
func TestANewNodeGetsItsCertificate(t *testing.T) {
	i, a := newIssuer(t)
	address, received := serve(t, i, a, nil)
	token, err := i.Invite([]string{"127.0.0.1:1", address}, []int32{2}, start) // nothing listens on port 1
	if err != nil {
		t.Fatal(err)
	}
	one, err := Ask(t.Context(), token, []string{"b.example.com", "10.0.0.2"})
	if err != nil {
		t.Fatal(err)
	}
	identity, err := tls.X509KeyPair(one.Node, one.Node)
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{"b.example.com", "10.0.0.2", "127.0.0.1"} {
		if err := identity.Leaf.VerifyHostname(host); err != nil {
			t.Error(err)
		}
	}
	if string(one.Trusted) != string(a.Public()) || string(one.Users) != "alice:secret" || identity.Leaf.IsCA || identity.Leaf.Subject.String() != "CN=node" {
		t.Errorf("got %s, users %s, subject %s", one.Trusted, one.Users, identity.Leaf.Subject)
	}
	if bytes.Contains(received.Bytes(), []byte("PRIVATE")) || received.Len() == 0 {
		t.Error("the request has a private key")
	}
}

// The secret of a token goes only to a server of its cluster that admits new nodes.
func TestOtherServersDoNotGetTheSecret(t *testing.T) {
	i, a := newIssuer(t)
	other, err := certs.NewAuthority("authority", start)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name   string
		of     *certs.Authority
		config *tls.Config
		want   error
	}{
		{"another cluster", other, nil, errOther},
		{"a node without the protocol", a, &tls.Config{ClientAuth: tls.RequireAnyClientCert}, errLater},
	} {
		address, received := serve(t, i, test.of, test.config)
		token, err := i.Invite([]string{address}, []int32{2}, start)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Ask(t.Context(), token, nil); !errors.Is(err, test.want) || !strings.Contains(err.Error(), address) {
			t.Errorf("%s: %v", test.name, err)
		}
		if received.Len() > 0 {
			t.Errorf("%s gets %d bytes", test.name, received.Len())
		}
	}
}

// A server that accepts and never answers does not hold the new node forever.
func TestASilentServerEndsTheWait(t *testing.T) {
	i, _ := newIssuer(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	token, err := i.Invite([]string{silent.Addr().String()}, []int32{2}, start)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := Ask(ctx, token, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}

// The answer to a token that admits nobody has the reason and the remedy.
func TestRefusedTokens(t *testing.T) {
	i, a := newIssuer(t)
	from := func(t *Token) *request {
		one, err := certs.NewRequest(nil)
		if err != nil {
			panic(err)
		}
		return &request{Secret: t.Secret[:], Request: one.DER}
	}
	invite := func(nodes int32, at time.Time) *Token {
		t.Helper()
		token, err := i.Invite(nil, slices.Repeat([]int32{nodes}, int(nodes)), at)
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	two := invite(2, start)
	for n, want := range []string{"", "", "has been used, by 127.0.0.1 at "} {
		if err := i.admit(from(two), new(response), here, start); (err == nil) != (want == "") || (err != nil && (!strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "join-token"))) {
			t.Errorf("use %d of a token for two nodes: %v", n+1, err)
		}
	}
	for _, test := range []struct {
		token *Token
		want  string
	}{
		{invite(1, start.Add(-Valid)), "has expired at "},
		{&Token{Authority: certs.Fingerprint(a.Certificate)}, "does not know the join token"},
	} {
		if err := i.admit(from(test.token), new(response), here, start); err == nil || !strings.Contains(err.Error(), test.want) || !strings.Contains(err.Error(), "join-token") {
			t.Errorf("got %v, want %q", err, test.want)
		}
	}
	one := invite(1, start)
	if err := i.admit(&request{Secret: one.Secret[:], Request: []byte("x")}, new(response), here, start); err == nil {
		t.Error("a request that is none gets a certificate")
	}
	if err := i.admit(from(one), new(response), here, start); err != nil {
		t.Errorf("after a request that was not valid: %v", err)
	}
	// Old files are removed, new ones stay.
	before, _ := filepath.Glob(escape(i.Invitations) + "*")
	invited := i.Invited(start)
	slices.Sort(invited)
	if !slices.Equal(invited, []int32{1, 2, 2}) {
		t.Errorf("valid tokens are for the nodes %v", invited)
	}
	i.Invited(start.Add(keepExpired + Valid + time.Second))
	if after, _ := filepath.Glob(escape(i.Invitations) + "*"); len(before) != 3 || len(after) != 0 {
		t.Errorf("%d files, then %d", len(before), len(after))
	}
}

// People copy a token from a terminal, an editor or a script.
func TestTokensAsPeopleCopyThem(t *testing.T) {
	token := &Token{Authority: sha256.Sum256([]byte("a")), Addresses: []string{"a.example.com:9093", "[::1]:9093"}}
	copy(token.Secret[:], "0123456789abcdef")
	text := token.String()
	for _, good := range []string{text, text + "\r\n", "\ufeff" + text, " " + text[:40] + "\n  " + text[40:], `"` + text + `"`} {
		if got, err := Parse(good); err != nil || got.String() != text || len(got.Addresses) != 2 {
			t.Errorf("%q: %v, %v", good, got, err)
		}
	}
	changed := []byte(text)
	changed[30] ^= 1
	for bad, want := range map[string]error{
		text[:len(text)-1]: errCut, text[:len(text)-2]: errCut, text[:20]: errCut, string(changed): errCut, text + text: errCut, text[1:]: errNoToken, "": errNoToken,
	} {
		if _, err := Parse(bad); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", bad, err, want)
		}
	}
}
