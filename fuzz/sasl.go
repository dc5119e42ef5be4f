package fuzz

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/millrace/millrace/internal/security/sasl"
)

// password is unknown to every input.
var password = sync.OnceValue(func() sasl.Secret { return sasl.Secret(rand.Text()) })

// SASLMessages sends any two messages to the server side of a mechanism. No input knows the
// password, so none may log in. Errors must be short, because they go into the log.
func SASLMessages(t T, mechanism byte, first, second []byte) {
	defer budget(t, len(first)+len(second), 1<<20)()
	var s sasl.Server
	switch mechanism % 4 {
	case 0:
		s = &sasl.PlainServer{Passwords: sasl.NewPasswords(map[string]sasl.Secret{"alice": password()})}
	case 1, 2:
		m := sasl.Scram(mechanism % 4)
		known := m.Credential([]byte(password()), []byte("salt"), sasl.MinIterations)
		s = &sasl.ScramServer{Mechanism: m, Lookup: func(user string) (sasl.Credential, bool) {
			if user == "alice" {
				return known, true
			}
			return m.Unknown([]byte("key"), user, sasl.MinIterations), false
		}}
	case 3:
		s = &sasl.OAuthServer{Verify: func(sasl.Secret) (sasl.Session, error) { return sasl.Session{}, errors.New("no") }}
	}
	for _, message := range [][]byte{first, second} {
		_, done, err := s.Step(message)
		if done {
			t.Fatalf("mechanism %d: %q and %q log in as %q", mechanism%4, first, second, s.Session().User)
		}
		if err != nil {
			if len(err.Error()) > 1000 {
				t.Fatalf("the error has %d bytes", len(err.Error()))
			}
			return
		}
	}
}

// tokenKeys has one key, whose private part is lost.
var tokenKeys = sync.OnceValues(func() (*sasl.Keys, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: &key.PublicKey, KeyID: "1"}}})
	if err != nil {
		return nil, err
	}
	return sasl.ParseKeys(b)
})

// SASLToken verifies any text as a token. No input knows the private key, so none may be accepted.
func SASLToken(t T, token string) {
	defer budget(t, len(token), 1<<20)()
	keys, err := tokenKeys()
	must(t, err)
	rules := sasl.TokenRules{}
	if s, err := rules.Verify(keys, sasl.Secret(token), time.Unix(1_800_000_000, 0)); err == nil {
		t.Fatalf("%q logs in as %q", token, s.User)
	}
	rules.Unsigned = true
	if s, err := rules.Verify(nil, sasl.Secret(token), time.Unix(1_800_000_000, 0)); err == nil && (s.User == "" || s.Expires == 0) {
		t.Fatalf("%q logs in as %q until %d", token, s.User, s.Expires)
	}
}

// JAASLine parses any text as a JAAS line. Written again with every value in quotes, it must have
// the same options. The text is also parsed as a JAAS file, whose logins must survive the same.
func JAASLine(t T, text string) {
	defer budget(t, len(text), 1<<20)()
	file, _ := sasl.ParseJAASFile(text) // most texts are no such file
	if login, err := file.Login(sasl.Plain, "KafkaServer"); err == nil {
		if again, err := sasl.ParseJAAS(login.Line()); err != nil || !slices.Equal(again.Options, login.Options) {
			t.Fatalf("the login in %q is read as another one after it was written as %q: %v", text, login.Line(), err)
		}
	}
	l, err := sasl.ParseJAAS(text)
	if err != nil {
		return
	}
	var b strings.Builder
	b.WriteString(quotedJAAS(l.Module) + " required")
	for _, o := range l.Options {
		fmt.Fprintf(&b, " %s=%s", quotedJAAS(o.Name), quotedJAAS(string(o.Value)))
	}
	again, err := sasl.ParseJAAS(b.String() + ";")
	if err != nil || again.Module != l.Module || !slices.Equal(again.Options, l.Options) {
		t.Fatalf("%q is read as another line after it was written as %q: %v", text, b.String(), err)
	}
}

func quotedJAAS(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`).Replace(s) + `"`
}

// LoginFrames sends any two frames and then a request for metadata on a connection to a listener with
// SASL. The broker must close the connection before it responds to that request.
func LoginFrames(t T, a, b []byte) {
	conn, err := net.Dial("tcp", loginAddr(t))
	must(t, err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(hangLimit))
	const correlation = 0x6d657461
	metadata := []byte{0, 3, 0, 1, 'm', 'e', 't', 'a', 0xff, 0xff, 0, 0, 0, 0}
	var p []byte
	for _, frame := range [][]byte{a, b, metadata} {
		p = binary.BigEndian.AppendUint32(p, uint32(len(frame)))
		p = append(p, frame...)
	}
	if _, err := conn.Write(p); err != nil {
		return
	}
	conn.(*net.TCPConn).CloseWrite()
	for {
		var head [8]byte
		if _, err := io.ReadFull(conn, head[:]); err != nil {
			if timeout, ok := err.(net.Error); ok && timeout.Timeout() {
				t.Fatal("the broker neither responds nor closes the connection")
			}
			return
		}
		size := binary.BigEndian.Uint32(head[:])
		if size >= 4 && binary.BigEndian.Uint32(head[4:]) == correlation {
			t.Fatalf("metadata without a login, after %x and %x", a, b)
		}
		if _, err := io.CopyN(io.Discard, conn, int64(size)-4); err != nil {
			return
		}
	}
}
