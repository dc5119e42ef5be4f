package sim

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
)

// fault causes a fault, or an action of an operator. While the cluster settles, it only starts
// brokers.
func (w *world) fault() {
	if w.healing {
		w.restart()
		return
	}
	if w.late.recovers() {
		return
	}
	if w.policy.changesMode && w.quorum.decides() && w.r.IntN(4) == 0 {
		w.controller.changeMode()
		return
	}
	if (w.policy.calm && w.r.IntN(4) > 0) || (w.transactions != nil && w.r.IntN(10) > 0) {
		return
	}
	if w.hasOutages() && w.r.IntN(10) == 0 {
		w.stopAll()
		return
	}
	switch x := w.r.IntN(36); {
	case x < 4:
		w.crash(w.victim())
	case x < 10:
		w.restart()
	case x < 11:
		w.deleteRecords(w.anyNode())
	case x < 13:
		if len(w.conns) > 0 {
			w.conns[w.r.IntN(len(w.conns))].break_("cut")
		}
	case x < 16:
		from, to := 1+w.r.IntN(len(w.nodes)), 1+w.r.IntN(len(w.nodes))
		w.cut[from][to] = !w.cut[from][to]
		w.tell("network from %d to %d cut: %v", from, to, w.cut[from][to])
	case x < 22 && !w.quorum.decides():
	case x < 19:
		w.controller.move()
	case x < 20:
		w.controller.elect()
	case x < 22:
		w.controller.reassign()
	case x < 23:
		w.loseDisk(w.victim())
	case x < 24:
		w.restore(w.victim())
	case x < 25:
		w.anyNode().copyDisk()
	case x < 27:
		w.pause(w.anyNode())
	case x < 28:
		w.anyNode().slow = w.now + int64(w.r.IntN(1000))
	case x < 29:
		w.anyNode().fill()
	case x < 30:
		for _, n := range w.nodes {
			n.empty()
		}
	case x < 31:
		w.anyNode().breakDisk()
	case x < 32:
		w.unregister(w.anyNode())
	case x < 33:
		w.leap()
	case x < 36:
		w.setClocks()
	}
}

// victim returns a broker for a fault that removes data. Half of the time it is one that a leader
// wants to add to the ISR, so that the response may concern an earlier life.
func (w *world) victim() *node {
	if w.r.IntN(2) == 0 {
		for _, n := range w.nodes {
			for _, ask := range n.requests {
				if m := ask.change.ISR[len(ask.change.ISR)-1]; m.ID != n.id {
					return w.node(m.ID)
				}
			}
		}
	}
	return w.anyNode()
}

// leap moves all clocks.
func (w *world) leap() {
	w.now += int64(w.r.IntN(3 * lagMax))
	w.tell("the clocks leap")
}

// pause stops a process for a while, as SIGSTOP does. Its messages wait, and its clock continues.
func (w *world) pause(n *node) {
	if n.runs() {
		n.paused = w.now + int64(50+w.r.IntN(1500))
		w.sum.Pauses++
		w.tell("broker %d is paused", n.id)
	}
}

func (w *world) crash(n *node) {
	if !n.up {
		return
	}
	w.sum.Crashes++
	n.crash()
	w.unplug(n)
	w.back(n)
}

// spare reports whether the records of a broker may be lost: another candidate has everything, and
// no other loss is still unnoticed. With more losses min.insync.replicas=2 promises nothing, and 1
// never does.
func (w *world) spare(n *node) bool {
	for _, p := range w.controller.partitions() {
		if !slices.ContainsFunc(slices.Concat(p.ISR, p.ELR), func(id int32) bool { return id != n.id }) {
			return false
		}
	}
	if !w.late.spares(n) {
		return false
	}
	return w.policy.minISR > 1 && w.outage.victim == nil && w.sum.Disks < 200 && !slices.ContainsFunc(w.nodes, func(n *node) bool { return n.lossy })
}

// loseDisk removes a broker's disk.
func (w *world) loseDisk(n *node) {
	if !w.spare(n) {
		return
	}
	n.lose()
	w.replaced(n)
}

// restore replaces a broker's disk by an older copy, as from a backup.
func (w *world) restore(n *node) {
	b := w.controller.newest().Broker(n.id)
	if n.copy == nil || b == nil || n.copied >= b.Epoch || !w.spare(n) {
		return // the loss could not be noticed
	}
	n.restore()
	w.replaced(n)
}

func (w *world) replaced(n *node) {
	w.sum.Disks++
	w.unplug(n)
	w.back(n)
}

// back restarts a broker at once half of the time, before the others have noticed.
func (w *world) back(n *node) {
	if w.r.IntN(2) == 0 {
		w.again(n)
		w.enter(n)
		w.controller.heartbeat(n)
	}
}

// unplug breaks all streams of a broker.
func (w *world) unplug(n *node) {
	w.breakCalls(n)
	for _, c := range slices.Clone(w.conns) {
		if c.follower == n || c.leader == n {
			c.break_("crash")
		}
	}
}

func (w *world) restart() {
	for _, n := range w.nodes {
		if (n.known != nil && n.up) || n.away > w.now || w.r.IntN(2) > 0 {
			continue
		}
		if n.up {
			w.enter(n)
		} else {
			w.again(n)
		}
		return
	}
}

// again begins a broker's next life. The controller may learn of it later.
func (w *world) again(n *node) {
	n.start()
	if w.r.IntN(4) > 0 {
		w.enter(n)
	}
}

// enter registers a broker that was started.
func (w *world) enter(n *node) {
	if n.runs() && n.known == nil && w.quorum.serves(n) {
		w.controller.register(n)
		n.apply(w.controller.image())
	}
}

// unregister removes a stopped broker from the cluster. It returns as a new one.
func (w *world) unregister(n *node) {
	b := w.controller.newest().Broker(n.id)
	if n.up || b == nil || !b.Fenced || !w.spare(n) || !w.quorum.decides() {
		return
	}
	rs, err := meta.UnregisterBroker(w.controller.newest(), n.id, &w.controller.rules)
	if err != nil {
		w.fail("controller: removal of broker %d: %v", n.id, err)
		return
	}
	w.controller.commit(fmt.Sprintf("broker %d is removed", n.id), rs...)
}

// deleteRecords moves the start of a leader's log.
func (w *world) deleteRecords(n *node) {
	p := n.partition()
	if !w.policy.deletes || !n.runs() || p == nil || p.HighWatermark() == 0 {
		return
	}
	to := 1 + w.r.Int64N(p.HighWatermark())
	start, err := p.DeleteRecords(to)
	if p.Topic.Copy().Follows() {
		err = replica.CopyWriter{Partition: p, LeaderEpoch: p.LeaderEpoch()}.Trim(to)
		start = p.LogStart()
	}
	if err == nil {
		w.tell("broker %d deletes records below %d: its log begins at %d", n.id, to, start)
	}
	if w.tiering != nil {
		w.tiering.deleteRecords(n, p, to, err)
	}
}
