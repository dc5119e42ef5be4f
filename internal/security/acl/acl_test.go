package acl

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"

	"github.com/millrace/millrace/meta"
)

// image returns an image with the ACLs.
func image(t testing.TB, acls ...meta.ACL) *meta.Image {
	t.Helper()
	im, err := meta.Empty().Apply(append(meta.Bootstrap("acl"), meta.RaiseLevelAlone(meta.Empty())...), 0)
	if err != nil {
		t.Fatal(err)
	}
	records, results, err := meta.CreateACLs(im, acls)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range results {
		if r.Message != "" {
			t.Fatalf("%s: %s", &acls[i], r.Message)
		}
	}
	if im, err = im.Apply(records, im.Index()+1); err != nil {
		t.Fatal(err)
	}
	return im
}

// rule reads an ACL such as "allow alice read literal orders 10.0.0.0/8".
func rule(text string) meta.ACL {
	w := append(strings.Fields(text), "*")
	a := meta.ACL{Resource: meta.ACLTopic, Pattern: meta.LiteralPattern, Permission: meta.Allow, Principal: "User:" + w[1], Name: w[4], Host: w[5]}
	if w[0] == "deny" {
		a.Permission = meta.Deny
	}
	if w[3] == "prefixed" {
		a.Pattern = meta.PrefixedPattern
	}
	a.Operation = operation(w[2])
	return a
}

func operation(name string) meta.ACLOperation {
	for op := meta.OpAll; op <= meta.OpTwoPhaseCommit; op++ {
		if strings.EqualFold(op.String(), name) {
			return op
		}
	}
	panic("no operation " + name)
}

func caller(name, host string) *Caller {
	return &Caller{Principal: "User:" + name, Host: netip.MustParseAddr(host)}
}

func TestDecisionsAreThoseOfKafka(t *testing.T) {
	for _, test := range []struct {
		name  string
		acls  []string
		user  string
		op    string
		topic string
		want  bool
	}{
		{"nothing is allowed without an ACL", nil, "alice", "read", "orders", false},
		{"a literal name", []string{"allow alice read literal orders"}, "alice", "read", "orders", true},
		{"a longer name", []string{"allow alice read literal orders"}, "alice", "read", "orders2", false},
		{"another user", []string{"allow alice read literal orders"}, "bob", "read", "orders", false},
		{"upper case", []string{"allow alice read literal orders"}, "Alice", "read", "orders", false},
		{"every topic", []string{"allow alice read literal *"}, "alice", "read", "orders", true},
		{"a prefix", []string{"allow alice read prefixed ord"}, "alice", "read", "orders", true},
		{"the prefix itself", []string{"allow alice read prefixed ord"}, "alice", "read", "ord", true},
		{"a shorter name than the prefix", []string{"allow alice read prefixed ord"}, "alice", "read", "or", false},
		{"a prefix behind other names", []string{"allow alice read prefixed o", "allow bob read prefixed ora", "allow bob read prefixed orc"}, "alice", "read", "orders", true},
		{"an asterisk as a prefix is a character", []string{"allow alice read prefixed *"}, "alice", "read", "orders", false},
		{"everyone", []string{"allow * read literal orders"}, "alice", "read", "orders", true},
		{"a denial wins", []string{"allow alice read literal orders", "deny alice read literal orders"}, "alice", "read", "orders", false},
		{"a denial for a prefix wins", []string{"allow alice read literal orders", "deny alice read prefixed o"}, "alice", "read", "orders", false},
		{"a denial for everyone wins", []string{"allow alice read literal orders", "deny * all literal *"}, "alice", "read", "orders", false},
		{"a denial for another user", []string{"allow alice read literal orders", "deny bob read literal orders"}, "alice", "read", "orders", true},
		{"all operations", []string{"allow alice all literal orders"}, "alice", "alter", "orders", true},
		{"another operation", []string{"allow alice read literal orders"}, "alice", "write", "orders", false},
		{"read implies describe", []string{"allow alice read literal orders"}, "alice", "describe", "orders", true},
		{"write implies describe", []string{"allow alice write literal orders"}, "alice", "describe", "orders", true},
		{"delete implies describe", []string{"allow alice delete literal orders"}, "alice", "describe", "orders", true},
		{"alter implies describe", []string{"allow alice alter literal orders"}, "alice", "describe", "orders", true},
		{"create implies nothing", []string{"allow alice create literal orders"}, "alice", "describe", "orders", false},
		{"alter configs implies describe configs", []string{"allow alice alter_configs literal orders"}, "alice", "describe_configs", "orders", true},
		{"alter configs does not imply describe", []string{"allow alice alter_configs literal orders"}, "alice", "describe", "orders", false},
		{"a denial implies nothing", []string{"allow alice describe literal orders", "deny alice read literal orders"}, "alice", "describe", "orders", true},
		{"the address", []string{"allow alice read literal orders 192.0.2.7"}, "alice", "read", "orders", true},
		{"another address", []string{"allow alice read literal orders 192.0.2.8"}, "alice", "read", "orders", false},
		{"the network", []string{"allow alice read literal orders 192.0.2.0/24"}, "alice", "read", "orders", true},
		{"an address with its network", []string{"allow alice read literal orders 192.0.2.99/24"}, "alice", "read", "orders", true},
		{"another network", []string{"allow alice read literal orders 198.51.100.0/24"}, "alice", "read", "orders", false},
		{"a mapped address", []string{"allow alice read literal orders ::ffff:192.0.2.7"}, "alice", "read", "orders", true},
		{"a host name covers no address", []string{"allow alice read literal orders localhost"}, "alice", "read", "orders", false},
	} {
		var acls []meta.ACL
		for _, text := range test.acls {
			acls = append(acls, rule(text))
		}
		got, _ := New(nil, false).Allowed(image(t, acls...), caller(test.user, "192.0.2.7"), operation(test.op), meta.ACLTopic, test.topic)
		if got != test.want {
			t.Errorf("%s: %t, want %t", test.name, got, test.want)
		}
	}
}

func TestIPv6AddressesMatchInEveryForm(t *testing.T) {
	im := image(t, rule("allow alice read literal orders 2001:db8:0:0:0:0:0:1"))
	if ok, _ := New(nil, false).Allowed(im, caller("alice", "2001:db8::1"), meta.OpRead, meta.ACLTopic, "orders"); !ok {
		t.Error("the long form does not match")
	}
}

func TestSuperUsersMayDoEverything(t *testing.T) {
	a, im := New([]string{"User:admin"}, false), image(t, rule("deny * all literal *"))
	if ok, _ := a.Allowed(im, caller("admin", "192.0.2.7"), meta.OpAlter, meta.ACLCluster, meta.ClusterName); !ok {
		t.Error("a super user is denied")
	}
	if ok, _ := a.Allowed(im, caller("Admin", "192.0.2.7"), meta.OpRead, meta.ACLTopic, "x"); ok {
		t.Error("the case of a super user's name makes no difference")
	}
}

// allow.everyone.if.no.acl.found applies to resources without any ACL. An ACL for one user closes
// the resource for all others.
func TestOpenDefaultEndsWithTheFirstACLOfAResource(t *testing.T) {
	a := New(nil, true)
	for _, test := range []struct {
		acl  string
		want bool
	}{
		{"allow bob read literal orders", false},
		{"allow bob read literal *", false},
		{"allow bob read prefixed ord", false},
		{"deny bob write literal orders", false},
		{"allow bob read literal orders2", true},
		{"allow bob read prefixed orders2", true},
	} {
		if got, _ := a.Allowed(image(t, rule(test.acl)), caller("alice", "192.0.2.7"), meta.OpRead, meta.ACLTopic, "orders"); got != test.want {
			t.Errorf("%s: %t, want %t", test.acl, got, test.want)
		}
	}
}

func TestRightOnAnyTopic(t *testing.T) {
	for _, test := range []struct {
		acls []string
		want bool
	}{
		{nil, false},
		{[]string{"allow alice write literal orders"}, true},
		{[]string{"allow alice read literal orders"}, false},
		{[]string{"allow alice all prefixed o"}, true},
		{[]string{"allow alice write literal orders 198.51.100.1"}, false},
		{[]string{"allow alice write literal orders", "deny alice write literal orders"}, false},
		{[]string{"allow alice write literal orders", "deny alice write prefixed ord"}, false},
		{[]string{"allow alice write literal orders", "allow alice write literal tea", "deny alice write prefixed ord"}, true},
		{[]string{"allow alice write prefixed orders", "deny alice write literal orders"}, true},
		{[]string{"allow alice write literal orders", "deny * all literal *"}, false},
		{[]string{"allow alice write literal *", "deny alice write literal orders"}, true},
		{[]string{"deny alice write literal hardcode", "allow alice write literal *"}, true},
	} {
		var acls []meta.ACL
		for _, text := range test.acls {
			acls = append(acls, rule(text))
		}
		if got := New(nil, false).AllowedOnAny(image(t, acls...), caller("alice", "192.0.2.7"), meta.OpWrite, meta.ACLTopic); got != test.want {
			t.Errorf("%v: %t, want %t", test.acls, got, test.want)
		}
	}
}

// plain decides by reading every ACL.
func plain(acls []meta.ACL, open bool, who *Caller, op meta.ACLOperation, name string) bool {
	covered, allowed := false, false
	for _, a := range acls {
		if !((a.Pattern == meta.LiteralPattern && (a.Name == name || a.Name == "*")) || (a.Pattern == meta.PrefixedPattern && strings.HasPrefix(name, a.Name))) {
			continue
		}
		covered = true
		if a.Principal != who.Principal && a.Principal != Everyone {
			continue
		}
		switch {
		case a.Permission == meta.Deny && (a.Operation == op || a.Operation == meta.OpAll):
			return false
		case a.Permission == meta.Allow && Implies(a.Operation, op):
			allowed = true
		}
	}
	return allowed || (open && !covered)
}

func TestDecisionsEqualThoseOfAFullScan(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 3))
	name := func() string {
		b := make([]byte, 1+r.IntN(5))
		for i := range b {
			b[i] = "ab"[r.IntN(2)]
		}
		return string(b)
	}
	for range 2000 {
		seen := map[meta.ACL]bool{}
		var acls []meta.ACL
		for range r.IntN(12) {
			a := meta.ACL{Resource: meta.ACLTopic, Pattern: meta.LiteralPattern + meta.ACLPattern(r.IntN(2)), Name: name(), Principal: []string{"User:a", "User:b", Everyone}[r.IntN(3)], Host: "*",
				Operation: meta.OpAll + meta.ACLOperation(r.IntN(3)), Permission: meta.Deny + meta.ACLPermission(min(r.IntN(4), 1))}
			if r.IntN(8) == 0 {
				a.Name = "*"
			}
			if !seen[a] {
				seen[a] = true
				acls = append(acls, a)
			}
		}
		im, open := image(t, acls...), r.IntN(2) == 0
		for range 10 {
			who := caller("a", "192.0.2.7")
			op := meta.OpRead + meta.ACLOperation(r.IntN(2))
			topic := name()
			if got, _ := New(nil, open).Allowed(im, who, op, meta.ACLTopic, topic); got != plain(acls, open, who, op, topic) {
				t.Fatalf("%s of %q is %t with\n%s", op, topic, got, im)
			}
		}
	}
}

func TestOperationsAreThoseThatAreAllowed(t *testing.T) {
	im := image(t, rule("allow alice read literal orders"), rule("allow alice alter_configs literal *"), rule("deny alice delete prefixed o"))
	who := caller("alice", "192.0.2.7")
	want := int32(0)
	for _, op := range operations[meta.ACLTopic] {
		if ok, _ := New(nil, false).Allowed(im, who, op, meta.ACLTopic, "orders"); ok {
			want |= 1 << op
		}
	}
	if got := New(nil, false).Operations(im, who, meta.ACLTopic, "orders"); got != want || want != 1<<meta.OpRead|1<<meta.OpDescribe|1<<meta.OpAlterConfigs|1<<meta.OpDescribeConfigs {
		t.Errorf("operations %b, want %b", got, want)
	}
	// The numbers are those that Kafka responds without an authorizer.
	for on, want := range map[meta.ACLResource]int32{meta.ACLTopic: 3576, meta.ACLGroup: 3400, meta.ACLCluster: 8096, meta.ACLTransactionalID: 33040, meta.ACLDelegationToken: 256, meta.ACLUser: 24576} {
		if got := AllOperations(on); got != want {
			t.Errorf("all operations of %s are %d, want %d", on, got, want)
		}
	}
	if got := New(nil, true).Operations(image(t), who, meta.ACLGroup, "g"); got != 3400 {
		t.Errorf("the open default allows %d", got)
	}
}

func many(t testing.TB, n int) *meta.Image {
	var acls []meta.ACL
	for i := range n {
		a := rule("allow alice read literal x")
		a.Name, a.Principal = strings.Repeat("t", i%7)+string(rune('a'+i%26))+strings.Repeat("z", i%11), "User:u"+strings.Repeat("x", i%13)+string(rune('a'+i/26%26))
		a.Pattern += meta.ACLPattern(i % 2)
		acls = append(acls, a)
	}
	return image(t, append(acls, rule("allow alice read prefixed orders"))...)
}

func TestDecisionAllocatesNothing(t *testing.T) {
	im := many(t, 2000)
	a := New([]string{"User:admin"}, false)
	who := caller("alice", "192.0.2.7")
	if n := testing.AllocsPerRun(100, func() {
		if ok, _ := a.Allowed(im, who, meta.OpRead, meta.ACLTopic, "orders-eu-1"); !ok {
			t.Fatal("denied")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkAllowed(b *testing.B) {
	im := many(b, 5000)
	a := New(nil, false)
	who := caller("alice", "192.0.2.7")
	b.ReportAllocs()
	for b.Loop() {
		a.Allowed(im, who, meta.OpRead, meta.ACLTopic, "orders-eu-1")
	}
}

func TestRemedyIsOneCommandWhateverTheNames(t *testing.T) {
	who := caller("CN=app, OU='x'", "192.0.2.7")
	if got, want := Remedy(who, meta.OpRead, meta.ACLTopic, "orders", nil), `millrace acl add --allow 'User:CN=app, OU='\''x'\''' --operation read --topic orders`; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got, want := Remedy(who, meta.OpIdempotentWrite, meta.ACLCluster, meta.ClusterName, nil), `--operation idempotent-write --cluster`; !strings.HasSuffix(got, want) {
		t.Errorf("got %s, want ... %s", got, want)
	}
	d := rule("deny * all prefixed $(reboot) 10.0.0.0/8")
	if got, want := Remedy(who, meta.OpRead, meta.ACLTopic, "x", &d), `millrace acl remove --deny 'User:*' --operation all --topic '$(reboot)' --prefixed --host 10.0.0.0/8`; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
