//go:build linux && !386 && !arm

package main

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

func TestCommandsWhileABrokerIsDown(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t, kafkatest.Brokers(3), kafkatest.Properties("offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1"))
	expect := func(exit int, want, command string) string {
		t.Helper()
		c := exec.Command(binary, append(strings.Fields(command), "-b", strings.Join(k.Addrs(), ","))...)
		out, err := c.CombinedOutput()
		if c.ProcessState.ExitCode() != exit || !strings.Contains(string(out), want) {
			t.Fatalf("millrace %s: %v; want exit code %d and %q:\n%s", command, err, exit, want, out)
		}
		return string(out)
	}
	if out := expect(0, "-> 1000000", "config set broker/1 leader.replication.throttled.rate=1000000"); strings.Contains(out, "no known setting") {
		t.Errorf("a throttle is called unknown:\n%s", out)
	}
	k.CreateTopic("orders", 1, "min.insync.replicas=1")
	k.CreateTopic("audit", 1, "min.insync.replicas=1")
	k.Produce("orders", kafkatest.Record{Value: "tea"})
	expect(0, "tea", "consume orders -g shop -n 1")
	expect(0, "", "cluster move orders --to 1,3")
	expect(0, "", "cluster move audit --to 1")
	expect(0, "", "cluster move __consumer_offsets --to 3")
	k.Kill(3)
	wait.ForNoError(t, "broker 3 to be fenced", func() error {
		if out, stderr, _ := millrace(t, "cluster", "health", "-b", k.Addrs()[0]); !strings.Contains(out+stderr, "1 broker fenced (3)") {
			return errors.New(out + stderr)
		}
		return nil
	})

	expect(0, "moved orders/0: 1,3 -> 2,3", "cluster move orders --to 2,3")
	expect(1, "broker 3 does not run, so it cannot get a replica of audit/0", "cluster move audit --to 3")
	expect(1, "partitions of __consumer_offsets have a leader", "group lag shop")
	expect(0, "groups may be missing", "group list")
	expect(1, "no broker lists the groups of __consumer_offsets/0", "group lag --max-lag 5")
}
