package source

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/node/clusterlink/diff"
	"github.com/millrace/millrace/internal/security/clientlogin"
)

func TestAPlanWarnsIfAProtectedSourceGetsOpenCopies(t *testing.T) {
	sasl := &login{Security: clientlogin.Security{Login: true}}
	certificate := &login{settings: map[string]string{"ssl.keystore.location": "link.p12"}}
	onlyTLS := &login{settings: map[string]string{"ssl.truststore.location": "ca.pem"}}
	permissive := diff.Local{Authorizer: true, AllowsEveryone: true}
	for name, test := range map[string]struct {
		login *login
		here  diff.Local
		acls  int
		want  string
	}{
		"SASL":              {login: sasl, want: "set authorizer.class.name"},
		"a certificate":     {login: certificate, want: "set authorizer.class.name"},
		"an open source":    {login: onlyTLS},
		"a closed cluster":  {login: sasl, here: diff.Local{Authorizer: true}},
		"an open default":   {login: sasl, here: permissive, want: "allow.everyone.if.no.acl.found"},
		"ACLs that protect": {login: sasl, here: permissive, acls: 1},
	} {
		p := &planner{client: &Client{login: test.login}}
		p.plan.ACLs = test.acls
		p.warnOfOpenCopies(test.here)
		if got := strings.Join(p.plan.Warnings, "\n"); !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%s: the warnings are %q, want %q", name, got, test.want)
		}
	}
}
