package sim

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
)

// witnessPatience is the time in ms after which a lone witness leads.
const witnessPatience = 300

// outage is the fault in which all brokers end, and one of them loses the end of its log. No committed
// record may be lost. That holds only if a second witness returns in time. So the clock of the
// comparison stops when a lone witness may lead, and before others may follow it.
type outage struct {
	victim *node // nil: each loss has been made up for
	began  int64 // time of the comparison at the outage
	held   int64 // ms for which its clock has stood still
}

// hasOutages reports whether the world has this fault. Its cluster then has the newest level.
func (w *world) hasOutages() bool { return isOutageSeed(w.o.Seed) && !w.o.Transactions }

func isOutageSeed(seed uint64) bool { return seed%3 == 0 && !isTiered(seed) }

// comparisonTime returns the time for meta.LogEnds.
func (w *world) comparisonTime() int64 {
	o := &w.outage
	if o.victim != nil {
		limit := o.began + 5*witnessPatience/2
		if w.late != nil { // the other witness may be late, so both have to return within the first wait
			limit = o.began + witnessPatience - 1
		}
		o.held = max(o.held, w.now-limit)
	}
	return w.now - o.held
}

// reportLogEnds sends the reports of a broker to the controller. Reading and delivery are separate
// jobs, so that a report may be outdated when it arrives.
func (n *node) reportLogEnds() {
	if n.reporting {
		return
	}
	n.reporting = true
	n.jobs = append(n.jobs, func() {
		n.reporting = false
		ends, epoch := n.table.LogEnds(), n.epoch
		if len(ends) > 0 {
			n.jobs = append(n.jobs, func() { n.w.controller.compare(n, epoch, ends) })
		}
	})
}

// compare decides on the reports of a broker.
func (c *controller) compare(n *node, epoch int64, ends []meta.LogEnd) {
	if !c.w.quorum.serves(n) {
		return
	}
	if c.logEnds == nil || (!c.w.healing && c.w.r.IntN(50) == 0) { // a new controller has no reports
		c.logEnds = meta.NewLogEnds(witnessPatience)
	}
	c.w.tell("broker %d reports %+v", n.id, ends)
	rs, _ := c.logEnds.Decide(c.newest(), n.id, epoch, ends, c.w.comparisonTime(), &c.rules) // the broker may have been removed
	c.commit("comparison", rs...)
	if x := c.newest().TopicByName(topicName).Partition(0).Comparison; len(rs) > 0 && x != nil {
		c.w.tell("the comparison is at %+v", *x)
	}
}

// stopAll begins an outage. The controller sees the brokers stop in turn, or notices nothing.
func (w *world) stopAll() {
	p := w.controller.partition()
	victim := w.anyNode()
	if p.Leader != meta.NoLeader && w.r.IntN(2) == 0 {
		victim = w.node(p.Leader)
	}
	if !w.spare(victim) || w.policy.unclean || slices.ContainsFunc(w.nodes, func(n *node) bool { return n.arming || n.full || n.remembersLoss() }) {
		return
	}
	w.tell("all brokers end")
	w.sum.Outages++
	w.outage.began = w.comparisonTime()
	w.outage.victim = victim
	inTurn := w.r.IntN(2) == 0
	for _, i := range w.r.Perm(len(w.nodes)) {
		n := w.nodes[i]
		if n.up {
			n.crash()
			w.unplug(n)
		}
		if inTurn {
			w.controller.fence(n)
		}
	}
	victim.loseEnd()
}

// fence fences a broker that stops.
func (c *controller) fence(n *node) {
	if b := c.newest().Broker(n.id); b != nil && c.w.quorum.decides() {
		rs, _ := meta.FenceBroker(c.newest(), n.id, b.Epoch, &c.rules) // the epoch is the present one
		c.commit(fmt.Sprintf("broker %d stops", n.id), rs...)
	}
}

// loseEnd damages the disk of a broker that does not run.
func (n *node) loseEnd() {
	n.w.check.forget(n)
	n.lossy = true
	partition := path.Join("/d", topicName+"-0")
	journal := filesIn(n.disk, "/d", func(name string) bool { return strings.HasPrefix(name, "millrace-journal-") })
	var err error
	switch kind := n.w.r.IntN(6); {
	case kind < 2 && n.copy != nil:
		n.restore()
	case kind == 2:
		n.w.tell("broker %d loses the end of its journal", n.id)
		err = n.cutFiles(journal)
	case kind == 3:
		n.w.tell("broker %d loses the table of logs, the journal and the end of its last segment", n.id)
		segments := filesIn(n.disk, partition, func(name string) bool { return strings.HasSuffix(name, ".log") })
		err = n.cutFiles(segments[max(0, len(segments)-1):])
		for _, name := range append(journal, "/d/millrace-logs") {
			_ = n.disk.Remove(name) // an earlier outage may have removed it
		}
	default:
		n.w.tell("broker %d loses the directory of its partition", n.id)
		err = n.disk.RemoveAll(partition)
	}
	if err != nil {
		n.w.fail("damage of broker %d: %v", n.id, err)
	}
	n.disk = n.disk.CrashClone(n.w.r, 100)
}

// filesIn returns the paths of the matching files in a directory, in the order of their names.
func filesIn(disk *vfs.Mem, dir string, matches func(name string) bool) (paths []string) {
	entries, _ := disk.ReadDir(dir) // a directory that is missing has no files
	for _, e := range entries {
		if matches(e.Name()) {
			paths = append(paths, path.Join(dir, e.Name()))
		}
	}
	slices.Sort(paths)
	return paths
}

// cutFiles cuts each file at a random position near its start.
func (n *node) cutFiles(paths []string) error {
	for _, name := range paths {
		f, err := n.disk.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		if err := f.Truncate(int64(n.w.r.IntN(1000))); err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	return nil
}

// checkOutage stands in for candidate completeness during an outage: one candidate has all committed
// records. The outage ends when the victim has registered and enough replicas are in sync.
func (c *checker) checkOutage() {
	p, victim := c.w.controller.partition(), c.w.outage.victim
	candidates := slices.Concat(p.ISR, p.ELR)
	if c.w.late != nil {
		candidates = p.Replicas // a replica outside the ELR may continue the log of a suspect
	}
	if !slices.ContainsFunc(candidates, func(id int32) bool { return c.logs[id].doubt || c.hasStored(id) }) {
		c.w.fail("candidate completeness: none of the ISR %v and the ELR %v has the %d committed records", p.ISR, p.ELR, c.committedEnd())
	}
	if !victim.lossy && len(p.ISR) >= c.w.policy.minISR {
		c.w.tell("the loss of broker %d is made up for", victim.id)
		c.w.outage.victim = nil
	}
}
