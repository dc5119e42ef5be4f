package sasl

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

func TestFirstUsers(t *testing.T) {
	salt := base64.StdEncoding.EncodeToString([]byte("salt"))
	salted := base64.StdEncoding.EncodeToString(SHA256.Salted("secret", []byte("salt"), 8192))
	for _, c := range []struct{ text, want string }{
		{"alice:secret", "alice SCRAM-SHA-256 4096, alice SCRAM-SHA-512 4096"},
		{"\ufeff# users\r\n\r\n bob:secret\r\n", "bob SCRAM-SHA-256 4096, bob SCRAM-SHA-512 4096"},
		{"SCRAM-SHA-256=[name=alice,password=secret]", "alice SCRAM-SHA-256 4096"},
		{`scram-sha-512=[ name="alice", iterations=8192, password="secret" ]`, "alice SCRAM-SHA-512 8192"},
		{`SCRAM-SHA-256=[name=a,iterations=8192,salt="` + salt + `",saltedpassword="` + salted + `"]`, "a SCRAM-SHA-256 8192"},
		{"", "! no user"},
		{"x\nalice", "! line 1"},
		{"a:secret\nalice:", "! line 2"},
		{"a:secret\nSCRAM-SHA-256=[name=a,password=x]", "! twice"},
		{"SCRAM-SHA-256=[name=alice,password=secret", "! ]"},
		{"SCRAM-SHA-256=[name=alice]", "! password"},
		{"SCRAM-SHA-256=[password=secret]", "! name"},
		{"SCRAM-SHA-256=[name=a,password=secret,iterations=1]", "! iterations"},
		{"SCRAM-SHA-256=[name=a,password=secret,pasword=x]", "! unknown key"},
		{"SCRAM-SHA-256=[name=a,saltedpassword=secret]", "! needs salt"},
		{"SCRAM-SHA-256=[name=a,saltedpassword=secret,salt=AAAA]", "! base64"},
	} {
		users, err := ParseUsers(c.text)
		if why, bad := strings.CutPrefix(c.want, "! "); bad {
			if err == nil || !strings.Contains(err.Error(), why) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%q: %v, want an error with %q and without the password", c.text, err, why)
			}
			continue
		}
		var got []string
		for _, u := range users {
			got = append(got, fmt.Sprintf("%s %s %d", u.Name, u.Mechanism, u.Iterations))
			if !bytes.Equal([]byte(u.Salted), u.Mechanism.Salted("secret", u.Salt, u.Iterations)) {
				t.Errorf("%q: the salted password of %s does not fit", c.text, u.Name)
			}
		}
		if err != nil || strings.Join(got, ", ") != c.want {
			t.Errorf("%q: %q %v", c.text, got, err)
		}
	}
}
