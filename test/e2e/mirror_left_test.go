package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

func TestMirrorSaysWhatItHasLeftBehind(t *testing.T) {
	t.Parallel()
	source := start(t, t.TempDir(), 0, "millrace.admin.listener=off", "num.partitions=2", "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	tool := commands(t).With("-b", source.Kafka)
	tool.Must(0, "topic create orders")
	tool.Must(0, "topic create other")
	tool.Succeed("secret", "user", "add", "alice", "--password-file", "-")
	tool.Must(0, "acl add --allow alice --operation read --group billing")
	tool.Must(0, "quota set --user alice producer_byte_rate=1000000")
	tool.Must(0, "config set brokers log.retention.ms=86400000")
	tool.Must(0, "telemetry on")

	mirror := []string{"log", "mirror", "--exit", "--topic", "orders", "--data-dir", filepath.Join(t.TempDir(), "copy")}
	out, said := tool.Succeed("", mirror...)
	if strings.Count(out, "\n") != 1 {
		t.Errorf("the standard output is not one line:\n%s", out)
	}
	for _, want := range []string{"1 topic (other)", "1 SCRAM user (alice)", "1 ACL (ALLOW User:alice READ GROUP billing)",
		"1 quota (producer_byte_rate of {user=alice})", "1 telemetry subscription (millrace)"} {
		if !strings.Contains(said, "left behind: "+want) {
			t.Errorf("the command does not name %s:\n%s", want, said)
		}
	}

	type left struct {
		Kind, Unknown string
		Names         []string
	}
	leftBehind := func() map[string]left {
		var result struct {
			LeftBehind []left `json:"left_behind"`
		}
		out, _ := tool.Succeed("", append(mirror, "-o", "json")...)
		if err := json.Unmarshal([]byte(out), &result); err != nil {
			t.Fatal(err)
		}
		byKind := map[string]left{}
		for _, l := range result.LeftBehind {
			byKind[l.Kind] = l
		}
		return byKind
	}
	all := leftBehind()
	settings := all["broker_settings"].Names
	if len(all) != 6 || !slices.Contains(settings, "num.partitions") || !slices.Contains(settings, "log.retention.ms") || slices.Contains(settings, "listeners") {
		t.Errorf("left_behind is %+v", all)
	}

	// Ctrl-C is the normal end without --exit.
	followed := filepath.Join(t.TempDir(), "followed")
	process, end := tool.Begin("log mirror --data-dir " + followed)
	wait.ForNoError(t, "the copy of a partition", func() error {
		tool.Succeed("record", "produce", "orders", "-p", "0")
		_, err := os.Stat(filepath.Join(followed, "orders-0"))
		return err
	})
	if err := process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if _, said, code := end(); code != 0 || !strings.Contains(said, "left behind: ") || !strings.Contains(said, "SCRAM user") {
		t.Errorf("after Ctrl-C the exit code is %d, with:\n%s", code, said)
	}

	// This ACL closes the cluster for all other users. The command must not report that as nothing.
	tool.Must(0, "acl add --allow alice --operation all --cluster")
	all = leftBehind()
	for _, kind := range []string{"users", "acls", "quotas", "broker_settings"} {
		if !strings.Contains(all[kind].Unknown, "CLUSTER_AUTHORIZATION_FAILED") {
			t.Errorf("without the permission, %s are %+v", kind, all[kind])
		}
	}
}
