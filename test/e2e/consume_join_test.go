package e2e

import "testing"

// The coordinator responds, but cannot write the group, so it refuses each join.
func TestAMemberWithAnEndGivesUpIfItsJoinsKeepFailing(t *testing.T) {
	t.Parallel()
	c := startProxiedCluster(t, 3, 3, "PLAINTEXT", "offsets.topic.num.partitions=1")
	c.direct.Succeed("first\n", "produce", "t")
	c.direct.Until(0, "consume t -g g -e")
	c.direct.Until(0, "config set topic/__consumer_offsets min.insync.replicas=3")
	c.Nodes[2].Stop()
	c.flags = []string{"-b", c.At.Clients[0], "--timeout", "6s"}
	c.startPiped("consume t -g g -n 1").wantEnd(t, 5, "each attempt to join has failed")
}
