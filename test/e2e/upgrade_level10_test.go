package e2e

import (
	"strings"

	"github.com/millrace/millrace/internal/testing/wait"
)

const (
	allButOne = "millrace.fsync.replicas=all-but-one"
	// lateAllowed is in the text of the metadata log once a leader may commit without one flush.
	lateAllowed = "allowsLate=true"
)

// mustRefuseLateReplicas checks a cluster whose controller is upgraded, while a node still runs 0.7.0.
// The upgraded nodes have allButOne in their files, and lead partitions that get records.
func (c *three) mustRefuseLateReplicas() {
	c.T.Helper()
	tool := commands(c.T, "-b", c.At.Clients[0])
	for _, line := range []string{"config set topic/t ", "config set brokers ", "topic create late -c "} {
		tool.Expect(1, line+allButOne, "millrace.fsync.replicas needs a cluster of level 10, and this one has level 9")
	}
	c.mustHaveNoLateReplicas()
}

func (c *three) mustHaveNoLateReplicas() {
	c.T.Helper()
	if strings.Contains(metadataLog(c.T, c.dirs[0]), lateAllowed) {
		c.T.Errorf("the metadata log has %s before the upgrade of all nodes", lateAllowed)
	}
}

// mustAllowLateReplicas checks that the files of the nodes take effect after the upgrade, without a
// further restart, and that a topic accepts the setting.
func (c *three) mustAllowLateReplicas() {
	c.T.Helper()
	wait.For(c.T, lateAllowed+" in the metadata log", func() bool { return strings.Contains(metadataLog(c.T, c.dirs[0]), lateAllowed) })
	commands(c.T, "-b", c.At.Clients[0]).Until(0, "config set topic/t "+allButOne)
}
