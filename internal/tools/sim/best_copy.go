package sim

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
)

// bestCopyLevel is the level from which unclean elections compare logs, and truncated batches stay.
const bestCopyLevel = 8

// checkUncleanElection checks that the election was allowed, and that it has not passed over a running
// replica whose log continues that of the new leader.
func (c *checker) checkUncleanElection(was, is *meta.Partition) {
	if !c.w.policy.unclean && !c.off && len(is.Replicas) > 1 {
		c.w.fail("best copy: broker %d has won an unclean election, which the topic does not allow", is.Leader)
	}
	im, elected := c.w.controller.newest(), &c.logs[is.Leader]
	if im.Level() < bestCopyLevel || !elected.known || elected.doubt {
		return
	}
	for _, id := range is.Replicas {
		s := &c.logs[id]
		n, b := c.w.node(id), im.Broker(id)
		competes := n.runs() && b != nil && b.Epoch == n.epoch && !b.Fenced && b.ShutdownOffset == 0 && s.leaderEpoch == was.LeaderEpoch
		// An earlier unclean election has given up the records that only such a log has.
		isAbandoned := was.Comparison != nil && slices.Contains(was.Comparison.Outdated, id) && slices.Contains(was.ELR, is.Leader)
		if !competes || isAbandoned || !s.known || s.doubt || s.end <= elected.end {
			continue
		}
		if len(elected.batches) == 0 || slices.Contains(s.batches, elected.batches[len(elected.batches)-1]) {
			c.w.fail("best copy: broker %d leads with a log up to %d, which broker %d continues up to %d", is.Leader, elected.end, id, s.end)
		}
	}
}

// checkKept checks that a broker has a copy of each committed batch that it has truncated since the
// last look at its log. Below bestCopyLevel a full disk may prevent that copy.
func (c *checker) checkKept(n *node, s *seen, fresh []place, logStart int64) {
	if !c.unclean || !s.known || c.w.tiering != nil || c.w.controller.newest().Level() < bestCopyLevel {
		return
	}
	for _, b := range slices.Backward(since(s.batches, logStart)) {
		if slices.Contains(fresh, b) {
			return
		}
		if !slices.Contains(c.committed, b) {
			continue
		}
		if !slices.ContainsFunc(engine.KeptIn(n.dir), func(k engine.Kept) bool { return k.From < b.next && b.next <= k.To }) {
			c.w.fail("best copy: broker %d has truncated the committed batch %+v without a copy", n.id, b)
		}
		c.w.sum.Kept++
	}
}

// remembersLoss reports whether a broker has not yet stored that it is in sync again after a loss. It is
// no witness until then, so the loss of another broker would be a second fault.
func (n *node) remembersLoss() bool {
	return len(filesIn(n.disk, "/d", func(name string) bool { return strings.HasPrefix(name, "millrace-lost-end-") })) > 0
}
