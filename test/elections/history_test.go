package elections

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/meta"
)

type mode int8

const (
	all       mode = iota // fsync on each member of the ISR
	allButOne             // millrace.fsync.replicas=all-but-one
	cached                // millrace.durability=replicated or os
)

func (m mode) String() string { return [...]string{"all", "all-but-one", "cached"}[m] }

// fault is the disk fault of a history. It hits one node that does not run.
type fault int8

const (
	noFault       fault = iota
	wiped               // the node has a new disk or an older copy, and its registration shows that
	knownShort          // the log has lost its end, and knows that
	silentlyShort       // the log has lost its end unnoticed
	provablyShort       // the log has lost its end, but not its stored high watermark
	damaged             // one record is corrupt
	powerCut            // outside fsync mode, the page cache is lost
)

func (f fault) String() string {
	return [...]string{"no fault", "wiped", "known short", "silently short", "provably short", "damaged", "power cut"}[f]
}

type setup struct {
	mode             mode
	fault            fault
	replicas, minISR int
	moves            bool // there is a further node, and the history has reassignments
	powerFails       bool // each crash is a power cut
	level            int16
}

// A history is a list of steps. A step that the state does not allow does nothing, so that two
// controllers that decide differently can have the same history. After its steps, all nodes return.
type history struct {
	setup
	steps []step
}

type action int8

const (
	write      action = iota // a record with acks=all; mask has the nodes that get it, and amount those that flush
	writeAlone               // a record with acks=1, which only the leader gets and flushes
	catchUp                  // the node replicates, flushes, and joins the ISR
	store                    // the node stores its high watermark
	tick
	shrink
	crash
	stop
	fence
	start
	startSlowly // the node registers, but opens its log only at its next start
	report
	harm // the fault; amount is the number of records that it takes, or -1 for a return to the snapshot
	pass // the patience passes once, while the nodes only report
	run  // the patience passes amount times, while the nodes work; with a mask, a producer writes
	// goOn is run until a record is committed, or until each limited wait must have ended.
	goOn
	reassign // mask has the new replicas, or is 0 for a cancellation
	switchMode
	switchToFsync // amount selects one of fsyncSettings
	switchOtherTopic
	newController // it has no reports, and has heard no heartbeat
)

var fsyncSettings = [...][2]string{{durability, "fsync"}, {"flush.messages", "1"}, {"flush.ms", "0"}}

var actionNames = [...]string{"write", "writeAlone", "catchUp", "store", "tick", "shrink", "crash", "stop", "fence", "start", "startSlowly",
	"report", "harm", "pass", "run", "goOn", "reassign", "switchMode", "switchToFsync", "switchOtherTopic", "newController"}

type step struct {
	action       action
	node         int32
	mask, amount int
}

func (s step) String() string {
	return fmt.Sprintf("%s node=%d mask=%b amount=%d", actionNames[s.action], s.node, s.mask>>1, s.amount)
}

func maskOf(ids ...int32) (mask int) {
	for _, id := range ids {
		mask |= 1 << id
	}
	return mask
}

// never stands for a wait that outlasts each time limit of the controller, in multiples of the patience.
const never = 32

// outcome is the result of a history. Its fields are exported for the comparison with a release.
type outcome struct {
	Lost        int  // committed records that the last leader lacks
	ShortLeader bool // a leader has lacked committed records, if only for a time
	// Finding is set if cluster health reports a loss: a halted replica, a kept copy that is at
	// risk, damage, or the Alarm of a lost end. An unclean election alone is no finding.
	Finding, Alarm bool
	// These describe the fault. It has taken the only copy of a committed record, it has left a
	// stored high watermark that covers all commits, or it has hit the only member of the ISR and
	// the ELR under a minimum of 1.
	SoleCopy, Proven, LoneCandidate bool
	// Stale is set if another replica has an uncommitted record at an offset that the fault has
	// taken.
	Stale bool
	// Logs describes the logs that the fault has met.
	Logs string
	// LostUnsynced is set if a power cut has hit a node that had run outside fsync mode since its
	// start.
	LostUnsynced bool
	// BelowFloor is set if a cluster below level 12 has switched another topic to fsync.
	BelowFloor bool
	// These describe the step goOn. Waited is the time until a commit, and Leaderless that without a leader.
	Waited, Leaderless int
	TwoIntact          bool // two intact nodes ran
	// SmallISR is set if, with a minimum of 1, the ISR had under three members when the last node
	// ended.
	SmallISR bool
	// Away is the time for which some replica has not served, since all were last in sync.
	Away      int
	MayBeLate bool // at a crash one replica was allowed to be late
	Offline   bool // with all nodes back, nothing is committed
}

func (h history) play(story *[]string) outcome {
	c := newCluster(h.setup, story)
	hadFault := false
	for _, s := range h.steps {
		if story != nil {
			c.tell("%v", s)
		}
		if s.action == harm {
			hadFault = hadFault || c.harm(s.node, s.amount)
		} else {
			c.do(s)
		}
		if !hadFault && c.leader() != nil && len(c.partition().ISR) == len(c.partition().Replicas) {
			c.Away = 0
		}
		if story != nil {
			for _, id := range c.ids() {
				c.tell("        %d: %v flushed %d, high watermark %d", id, c.nodes[id].log, c.nodes[id].flushed, c.nodes[id].highWatermark)
			}
		}
	}
	for _, id := range c.ids() {
		c.do(step{action: start, node: id})
	}
	waited, _ := c.goOn()
	c.Offline = waited == never
	if leader := c.leader(); leader != nil {
		c.Lost = c.lackedBy(leader.log)
		c.Finding = c.Finding || leader.damagedTo > 0
	}
	return c.outcome
}

func (c *cluster) do(s step) {
	switch id := s.node; s.action {
	case write:
		c.write(s.mask, s.amount)
	case writeAlone:
		c.produce(false)
		c.flush(max(c.partition().Leader, 0))
	case catchUp:
		c.repair(id)
		c.replicate(id)
		c.flush(id)
		c.join(id)
		c.commit()
	case store:
		if n := &c.nodes[id]; n.runs {
			n.stored, n.snapshot = n.highWatermark, n.log[:n.flushed]
		}
	case tick:
		c.tick()
	case shrink:
		c.shrink(id)
	case crash, stop:
		if c.nodes[id].runs && c.count(func(int32) bool { return true }) <= 1 {
			c.SmallISR = c.minISR == 1 && len(c.partition().ISR) < 3
		}
		c.MayBeLate = c.MayBeLate || c.partition().AllowsLate
		c.end(id, s.action == stop)
	case fence:
		c.fence(id)
	case start, startSlowly:
		c.nodes[id].recovering = s.action == startSlowly && !c.serves(id)
		c.start(id)
	case report:
		c.report(id)
	case pass:
		c.pass()
	case run:
		c.run(s.amount, s.mask != 0)
	case goOn:
		c.TwoIntact = c.count(func(id int32) bool { return !c.nodes[id].harmed }) >= 2
		c.Waited, c.Leaderless = c.goOn()
	case reassign:
		c.reassign(s.mask)
	case switchMode:
		c.mode = allButOne - c.mode
	case switchToFsync:
		if c.mode == cached {
			c.mode = all
			c.set("t", fsyncSettings[s.amount][0], fsyncSettings[s.amount][1])
		}
	case switchOtherTopic:
		c.BelowFloor = c.level < 12
		c.switchOtherTopic()
	case newController:
		c.ends, c.sessions = meta.NewLogEnds(patience), meta.NewSessions(1<<40, c.now)
	}
}

func (c *cluster) write(reached, flushing int) {
	c.produce(true)
	for _, id := range c.ids() {
		if reached&maskOf(id) != 0 {
			c.replicate(id)
		}
		if flushing&maskOf(id) != 0 {
			c.flush(id)
		}
	}
	c.commit()
}

func (c *cluster) pass() {
	c.reportAll()
	if slices.ContainsFunc(c.partition().Replicas, func(id int32) bool { return !c.serves(id) || c.im.Broker(id).Fenced }) {
		c.Away++
	}
	c.now += patience
	c.reportAll()
}

func (c *cluster) run(length int, writes bool) {
	for i := 0; ; i++ {
		c.work()
		if writes {
			c.write(-1, -1)
		}
		if i == length {
			return
		}
		c.pass()
	}
}

func (c *cluster) goOn() (waited, leaderless int) {
	for ; waited < never; waited++ {
		next := len(c.isCommitted)
		c.run(0, true)
		if next < len(c.isCommitted) && c.isCommitted[next] {
			break
		}
		if c.leader() == nil {
			leaderless++
		}
		c.pass()
	}
	return waited, leaderless
}

// count returns the number of replicas that serve and meet a condition.
func (c *cluster) count(holds func(id int32) bool) (count int) {
	for _, id := range c.partition().Replicas {
		if c.serves(id) && holds(id) {
			count++
		}
	}
	return count
}

func (c *cluster) reassign(mask int) {
	ask := meta.PartitionReassignment{Topic: "t", Cancel: mask == 0}
	for _, id := range c.ids() {
		if mask&maskOf(id) != 0 {
			ask.Replicas = append(ask.Replicas, id)
		}
	}
	rs, _ := meta.AlterPartitionReassignments(c.im, []meta.PartitionReassignment{ask}, false, &c.rules)
	c.decided(rs, nil)
}

// harm applies the fault of the history. It returns false if that is not possible now.
func (c *cluster) harm(id int32, amount int) bool {
	n := &c.nodes[id]
	if n.runs || c.fault == noFault || len(n.log) == 0 || (c.fault == powerCut && !n.unsynced) {
		return false
	}
	n.harmed = true
	c.noteLoneCandidate()
	left := n.log[:max(0, len(n.log)-max(amount, 1))]
	if amount < 0 && c.fault != powerCut && c.fault != provablyShort && len(n.snapshot) > 0 {
		left = n.snapshot
	}
	c.SoleCopy = slices.ContainsFunc(n.log[samePrefix(left, n.log):], func(record int) bool {
		return c.isCommitted[record] && !slices.ContainsFunc(without(c.ids(), id), func(other int32) bool { return slices.Contains(c.nodes[other].log, record) })
	})
	for _, other := range c.ids() {
		log := c.nodes[other].log
		c.Stale = c.Stale || (len(log) > len(left) && samePrefix(log, n.log) < min(len(log), len(n.log)))
		c.Logs += fmt.Sprint(log, c.lackedBy(log))
	}
	c.Logs += fmt.Sprint(id)
	c.Proven = (c.fault == knownShort || c.fault == provablyShort) && c.lackedBy(n.log[:min(n.stored, len(n.log))]) == 0
	switch c.fault {
	case damaged:
		n.damagedTo = min(len(left)+1, len(n.log))
		return true
	case wiped:
		n.wiped = true
		n.loweredFrom = 0
	case knownShort:
		n.lostEnd, n.committedTo = true, n.stored
	case powerCut:
		n.lostPageCache = true
	}
	n.crashed = true
	if c.fault != provablyShort {
		n.stored = min(n.stored, samePrefix(left, n.log))
	}
	n.log, n.flushed = left, len(left)
	return true
}
