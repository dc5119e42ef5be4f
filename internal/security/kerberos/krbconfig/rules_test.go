package krbconfig

import (
	"strings"
	"testing"
)

func TestRules(t *testing.T) {
	for _, c := range []struct{ rules, principal, want string }{
		{"DEFAULT", "alice@A", "alice"},
		{"DEFAULT", "kafka/host@A", "kafka"},
		{"DEFAULT", "alice@a", "error: no rule"},
		{"DEFAULT", "a/b/c@A", "error: more than two"},
		{`RULE:[1:$1@$0](.*@B)s/@.*//,DEFAULT`, "Bob@B", "Bob"},
		{`RULE:[1:$1@$0](.*@B)s/@.*///L`, "Bob@B", "bob"},
		{`RULE:[1:$1@$0](.*@B)s/@.*//U`, "Bob@B", "BOB"},
		{`RULE:[1:$1@$0](.*@B)s/@.*//`, "Bob@BAD", "error: no rule"},
		{`RULE:[1:$1@$0](.*@B)s/@.*//`, `admin\@x@B`, "error: a name with / or @"},
		{`RULE:[1:$1](a|b)`, "ab@B", "error: no rule"},
		{`RULE:[1:$1]/L`, "Bob@B", "bob"},
		{`RULE:[2:$2-$1],RULE:[1:x]`, "svc/host@B", "host-svc"},
		{`RULE:[2:$2-$1],RULE:[1:x]`, "svc@B", "x"},
		{`RULE:[1:$1]s/a/o/`, "banana@B", "bonana"},
		{`RULE:[1:$1]s/a/o/g`, "banana@B", "bonono"},
		{`RULE:[1:$1]s/.*/one/`, "banana@B", "one"},
		{`RULE:[1:$1](App\..*)s/App\.(.*)/$1x/g`, "App.pay@B", "payx"},
		{`RULE:[1:$1@$0],DEFAULT`, "alice@A", "error: must not be empty or contain"},
		{`RULE:[1:$1]s/.*//`, "alice@A", "error: must not be empty"},
		{`RULE:[1:$2]`, "alice@A", "error: the format has $2 (allowed $0 to $1)"},
		{`RULE:[1:$1]s/(?=a)/b/`, "alice@A", "error: look-around"},
		{`RULE:[1:$1]s/a/$1/`, "alice@A", "error: no group 1"},
		{`RULE:^CN=(.*)$/$1/`, "alice@A", "error: expected DEFAULT or RULE"},
		{"DEFAULT", "alice@A@B", "error: is not a Kerberos principal"},
		{"DEFAULT", "kafka/@A", "error: is not a Kerberos principal"},
	} {
		got, err := func() (string, error) {
			p, err := ParsePrincipal(c.principal)
			if err != nil {
				return "", err
			}
			if p.String() != c.principal {
				t.Errorf("%s is written as %s", c.principal, p)
			}
			rules, err := ParseRules(strings.Split(c.rules, ","))
			if err != nil {
				return "", err
			}
			return rules.User(p, "A")
		}()
		if cause, fails := strings.CutPrefix(c.want, "error: "); fails != (err != nil) || (fails && !strings.Contains(err.Error(), cause)) || (!fails && got != c.want) {
			t.Errorf("%s gives %s the user %q and the error %v, want %s", c.rules, c.principal, got, err, c.want)
		}
	}
}
