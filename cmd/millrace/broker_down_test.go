//go:build linux && !386 && !arm

package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

func TestCommandsWhileABrokerIsDown(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t, kafkatest.Brokers(3), kafkatest.Properties("offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1"))
	commands := tool(t, "-b", strings.Join(k.Addrs(), ","))
	if out := commands.Must(0, "config set broker/1 leader.replication.throttled.rate=1000000", "-> 1000000"); strings.Contains(out, "no known setting") {
		t.Errorf("a throttle is called unknown:\n%s", out)
	}
	k.CreateTopic("orders", 1, "min.insync.replicas=1")
	k.CreateTopic("audit", 1, "min.insync.replicas=1")
	k.Produce("orders", kafkatest.Record{Value: "tea"})
	commands.Must(0, "consume orders -g shop -n 1", "tea")
	commands.Must(0, "cluster move orders --to 1,3")
	commands.Must(0, "cluster move audit --to 1")
	commands.Must(0, "cluster move __consumer_offsets --to 3")
	k.Kill(3)
	wait.ForNoError(t, "broker 3 to be fenced", func() error {
		if out, stderr, _ := millrace(t, "cluster", "health", "-b", k.Addrs()[0]); !strings.Contains(out+stderr, "1 broker fenced (3)") {
			return errors.New(out + stderr)
		}
		return nil
	})

	commands.Must(0, "cluster move orders --to 2,3", "moved orders/0: 1,3 -> 2,3")
	commands.Must(1, "cluster move audit --to 3", "broker 3 does not run, so it cannot get a replica of audit/0")
	commands.Must(1, "group lag shop", "partitions of __consumer_offsets have a leader")
	commands.Must(0, "group list", "groups may be missing")
	commands.Must(1, "group delete --match shop --if-exists --yes", "groups may be missing")
	commands.Must(1, "group lag --max-lag 5", "no broker lists the groups of __consumer_offsets/0")
}
