package acl

import (
	"net/netip"
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestHostsAreComparedAsAddresses(t *testing.T) {
	for _, test := range []struct {
		pattern, host string
		want          bool
	}{
		{"::ffff:10.0.0.0/104", "10.1.2.3", true},
		{"::ffff:10.0.0.0/104", "11.1.2.3", false},
		{"[::1]", "::1", true},
		{"fe80::1", "fe80::1%eth0", true},
		{"fe80::/10", "fe80::1%eth0", true},
		{"fe80::1%eth0", "fe80::1%eth0", true},
		{"fe80::1%eth1", "fe80::1%eth0", false},
	} {
		if got := hostCovers(test.pattern, netip.MustParseAddr(test.host)); got != test.want {
			t.Errorf("%s covers %s: %v", test.pattern, test.host, got)
		}
	}
	stored := rule("allow alice read literal orders ::ffff:10.0.0.1")
	for host, want := range map[string]bool{"10.0.0.1": true, "10.0.0.2": false, "*": false, "10.0.0.1/32": false} {
		f := meta.ACLFilter{Resource: meta.ACLAny, Pattern: meta.ACLAny, Operation: meta.ACLAny, Permission: meta.ACLAny, Host: wire.Str(host)}
		if got := f.Matches(&stored); got != want {
			t.Errorf("a filter for %s selects %s: %v", host, stored.Host, got)
		}
	}
}
