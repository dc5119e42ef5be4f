package e2e

import (
	"encoding/json"
	"strings"
	"testing"
)

// A client may do what the commands allow it, and the log of a denied request has the command that
// allows it.
func TestCommandsGivePermissionsAndQuotas(t *testing.T) {
	t.Parallel()
	// Every client without a login is User:ANONYMOUS, so the test can take the rights of a super user
	// from it with a restart.
	const checks = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	dir := t.TempDir()
	b := start(t, dir, 0, checks, "super.users=User:ANONYMOUS")
	run := func(stdin string, args ...string) string {
		t.Helper()
		out, _ := commands(t, "-b", b.Kafka).Succeed(stdin, args...)
		return out
	}
	run("", "topic", "create", "orders")
	run("", "acl", "add", "--allow", "ANONYMOUS", "--operation", "write", "--topic", "ord", "--prefixed")
	run("", "acl", "add", "--deny", "User:guest", "--operation", "all", "--topic", "*", "--host", "10.0.0.0/8")
	var list struct {
		ACLs []struct{ Principal, Permission, Operation, Resource, Name, Pattern, Host string }
	}
	if err := json.Unmarshal([]byte(run("", "acl", "list", "--topic", "orders", "-o", "json")), &list); err != nil || len(list.ACLs) != 2 {
		t.Errorf("two ACLs cover the topic: %+v, %v", list, err)
	}
	run("", "quota", "set", "--user", "app", "producer_byte_rate=1024")
	if out := run("", "quota", "list"); !strings.Contains(out, "producer_byte_rate") || !strings.Contains(out, "1024") {
		t.Errorf("quotas:\n%s", out)
	}
	run("", "quota", "remove", "--user", "app")
	if out := run("", "quota", "list"); strings.Contains(out, "producer_byte_rate") {
		t.Errorf("quotas after the removal:\n%s", out)
	}

	b.Stop()
	b = start(t, dir, 0, checks)
	run("tea\n", "produce", "orders")
	if out, said, code := commands(t, "-b", b.Kafka).Run("", "consume", "orders", "-e"); code != 6 {
		t.Errorf("a client without the right to read gets exit code %d: %s%s", code, out, said)
	}
	if log := b.Log(); !strings.Contains(log, "millrace acl add --allow User:ANONYMOUS --operation read --topic orders") {
		t.Errorf("the log does not name the command:\n%s", log)
	}
}
