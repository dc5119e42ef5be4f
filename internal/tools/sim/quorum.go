package sim

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// isSeparate reports whether the cluster of a seed has separate controllers. It draws no random
// number, so the other seeds keep their events.
func isSeparate(seed uint64) bool { return seed%11 == 2 || seed%11 == 5 || seed%11 == 8 }

// firstController is the lowest id of a controller. It is above those of all brokers.
const firstController = 101

// QuorumResult counts the events of separate controllers.
type QuorumResult struct {
	OneWay    int `json:"links_cut_one_way"`
	Stale     int `json:"brokers_stale"`
	Elections int `json:"elections"`
	Crashes   int `json:"crashes"`
	Pauses    int `json:"pauses"` // pauses of controllers and of their disks
	Disks     int `json:"disks_lost"`
	Copies    int `json:"disks_restored"`
	Removed   int `json:"unregistered"`
	Refused   int `json:"mistakes_refused"`
	// Forwarded counts admin requests. Repeated counts the copies that got the response to another
	// one, and Late those that came after their request was forgotten.
	Forwarded int `json:"requests_forwarded"`
	Repeated  int `json:"requests_repeated"`
	Late      int `json:"requests_late"`
}

func (s *QuorumResult) add(r *QuorumResult) {
	s.OneWay += r.OneWay
	s.Stale += r.Stale
	s.Elections += r.Elections
	s.Crashes += r.Crashes
	s.Pauses += r.Pauses
	s.Disks += r.Disks
	s.Copies += r.Copies
	s.Removed += r.Removed
	s.Refused += r.Refused
	s.Forwarded += r.Forwarded
	s.Repeated += r.Repeated
	s.Late += r.Late
}

// quorum is three nodes with only the controller role. Package meta decides on their registrations and
// votes, and each has its own sessions of brokers. Raft is not simulated here, because package quorum has
// a simulation of its own: a voter leads while a majority takes part. Without a leader nothing is
// decided. These invariants are checked:
//
//   - one role: no node is both a broker and a controller, and no controller has a replica.
//   - acting broker: an active broker works in the bucket for the leader, if there is one.
//   - fenced once: a broker that gets no metadata is fenced, and stays so until it gets some.
//   - liveness: at the end all three controllers are registered and vote.
type quorum struct {
	w      *world
	voters []*voter
	leader *voter           // nil: none
	links  [Most + 1]oneWay // links by broker
}

// voter is one controller through all its lives.
type voter struct {
	id       int32
	up       bool
	lives    int
	disks    int   // empty disks that it has got
	paused   int64 // end of a pause of the process or of its disk, in ms
	copied   bool  // the voter's disk is an older copy, and it has not heard all other voters yet
	epoch    int64 // epoch of the voter's registration in this life; 0: none yet
	sessions *meta.Sessions
	cut      [Most + 1]bool // brokers to and from which no message passes
}

func (v *voter) member() meta.Node {
	return meta.Node{ID: v.id, Raft: uint64(v.disks)<<32 | uint64(v.id), Directory: wire.UUID{byte(v.id), byte(v.disks >> 8), byte(v.disks), 2},
		Host: "controller", Port: int(v.id)}
}

func (v *voter) registration() meta.Controller {
	return meta.Controller{ID: v.id, Epoch: v.epoch, Incarnation: wire.UUID{byte(v.id), byte(v.lives >> 8), byte(v.lives), 1}, Level: meta.NewestLevel}
}

// newQuorum creates the cluster with three registered controllers.
func newQuorum(w *world) *quorum {
	q, c := &quorum{w: w}, &w.controller
	var founders []meta.Node
	for i := range int32(3) {
		v := &voter{id: firstController + i}
		q.start(v)
		n := v.member()
		n.Votes = true
		q.voters, founders = append(q.voters, v), append(founders, n)
	}
	c.commit("separate controllers", slices.Concat(meta.FirstLevel(c.newest(), 3), meta.CreateSeparate(), meta.WriteFounders(c.newest(), founders))...)
	q.elect(q.voters[0])
	for _, v := range q.voters {
		q.advance(v)
	}
	return q
}

func (q *quorum) runs(v *voter) bool { return v.up && v.paused <= q.w.now }

// isMember reports whether the newest image has the controller with its present disk.
func (q *quorum) isMember(v *voter) bool {
	n := q.w.controller.newest().Node(v.id)
	return n != nil && n.Directory == v.member().Directory
}

func (q *quorum) votes(v *voter) bool {
	return q.isMember(v) && q.w.controller.newest().Node(v.id).Votes
}

func (q *quorum) takesPart(v *voter) bool { return q.runs(v) && !v.copied && q.votes(v) }

func (q *quorum) hasMajority() bool {
	count := 0
	for _, v := range q.voters {
		if q.takesPart(v) {
			count++
		}
	}
	return count > q.w.controller.newest().VoterCount()/2
}

// decides reports whether the leader can commit a decision. It is always true for a nil quorum.
func (q *quorum) decides() bool {
	return q == nil || (q.leader != nil && q.takesPart(q.leader) && q.hasMajority())
}

// serves reports whether a broker gets decisions. It is always true for a nil quorum.
func (q *quorum) serves(n *node) bool {
	return q == nil || (q.hears(n) && !q.links[n.id].isCut(q.w.now))
}

// hears reports whether the leader gets the heartbeats of a broker.
func (q *quorum) hears(n *node) bool { return q.decides() && !q.leader.cut[n.id] }

// isWhole reports whether all controllers have their disks and votes. Only then may one lose them.
func (q *quorum) isWhole() bool {
	return !slices.ContainsFunc(q.voters, func(v *voter) bool { return v.copied || !q.votes(v) })
}

// settled reports whether all controllers are registered and take part.
func (q *quorum) settled() bool {
	return q.decides() && !slices.ContainsFunc(q.voters, func(v *voter) bool { return !q.takesPart(v) || v.epoch == 0 })
}

func (q *quorum) start(v *voter) {
	v.lives++
	v.up = true
	v.paused = 0
	v.epoch = 0
	v.sessions = meta.NewSessions(sessionTimeout, q.w.now)
	q.w.tell("controller %d starts", v.id)
}

func (q *quorum) stop(v *voter, why string) {
	v.up = false
	if q.leader == v {
		q.leader = nil
	}
	q.w.tell("controller %d %s", v.id, why)
}

func (q *quorum) elect(v *voter) {
	q.leader, q.w.controller.sessions = v, v.sessions
	q.w.sum.Quorum.Elections++
	q.w.tell("controller %d leads the quorum", v.id)
}

// step runs one random event.
func (q *quorum) step() {
	w := q.w
	w.pass(4)
	if !w.healing && w.r.IntN(10) == 0 && (w.transactions == nil || w.r.IntN(4) == 0) {
		q.fault()
		return
	}
	first := w.r.IntN(len(q.voters))
	for i := range q.voters {
		if q.advance(q.voters[(first+i)%len(q.voters)]) {
			return
		}
	}
}

// advance takes the next step that makes a controller a registered voter, or the leader if there is none.
// It returns false if no step is possible.
func (q *quorum) advance(v *voter) bool {
	c := &q.w.controller
	im := c.newest()
	switch was := im.Node(v.id); {
	case !v.up:
		q.start(v)
	case !q.runs(v):
		return false
	case v.copied:
		v.copied = slices.ContainsFunc(q.voters, func(other *voter) bool { return !q.runs(other) })
		return !v.copied
	case !q.decides():
		if !q.takesPart(v) || !q.hasMajority() {
			return false
		}
		q.elect(v)
	case was != nil && was.Votes && !q.isMember(v):
		_, err := meta.AdmitNode(im, v.member(), false)
		q.mustRefuse("a voter without its disk is admitted", err)
		q.decide(v, "loses its vote")(meta.RemoveVoter(im, v.id, was.Directory))
	case !q.isMember(v):
		q.decide(v, "asks for its admission")(meta.AdmitNode(im, v.member(), false))
	case v.epoch == 0:
		q.decide(v, "registers")(meta.RegisterController(im, c.sessions, "sim", v.registration(), q.w.now, &c.rules))
		if self := c.newest().Controller(v.id); self == nil || self.Incarnation != v.registration().Incarnation {
			q.w.fail("controller %d is not registered in this life: %v", v.id, self)
		} else {
			v.epoch = self.Epoch
		}
	case !was.Votes:
		q.decide(v, "gets a vote")(meta.AddVoter(im, v.id, was.Directory))
	default:
		return false
	}
	return true
}

// decide returns a func that commits a decision about a controller. The decision must not be a refusal.
func (q *quorum) decide(v *voter, what string) func([]meta.Record, error) {
	what = fmt.Sprintf("controller %d %s", v.id, what)
	return func(rs []meta.Record, err error) {
		if err != nil {
			q.w.fail("%s: %v", what, err)
			return
		}
		q.w.controller.commit(what, rs...)
	}
}

func (q *quorum) mustRefuse(what string, err error) {
	q.w.sum.Quorum.Refused++
	if err == nil {
		q.w.fail("%s", what)
	}
}

// fault causes a fault of a controller, half of the time of the leader, or an action of an operator.
func (q *quorum) fault() {
	w, sum := q.w, &q.w.sum.Quorum
	v := q.voters[w.r.IntN(len(q.voters))]
	if q.leader != nil && w.r.IntN(2) == 0 {
		v = q.leader
	}
	switch x := w.r.IntN(12); {
	case x < 3 && v.up:
		sum.Crashes++
		q.stop(v, "crashes")
	case x == 3 || x == 4: // a slow or full disk has the same effect
		sum.Pauses++
		v.paused = w.now + int64(50+w.r.IntN(1500))
		w.tell("controller %d is paused", v.id)
	case x == 5 && w.r.IntN(2) == 0:
		q.cutOneWay(w.anyNode())
	case x == 5:
		broker := w.anyNode().id
		v.cut = [Most + 1]bool{} // it stays connected to the others
		v.cut[broker] = w.r.IntN(2) == 0
		w.tell("network between controller %d and broker %d cut: %v", v.id, broker, v.cut[broker])
	case x == 6 && q.isWhole():
		sum.Disks++
		v.disks++
		q.stop(v, "loses its disk")
	case x == 7 && q.isWhole():
		sum.Copies++
		v.copied = true
		q.stop(v, "gets an older copy of its disk")
	case x == 8 && q.isWhole() && q.decides() && v != q.leader && v.epoch != 0:
		q.unregister(v)
	case x > 8 && q.decides():
		q.mistake(v)
	}
}

// unregister removes a controller from the cluster. It notices that, and returns as a new one.
func (q *quorum) unregister(v *voter) {
	c := &q.w.controller
	_, err := meta.UnregisterController(c.newest(), v.id, q.leader.id)
	q.mustRefuse("a voter is unregistered", err)
	q.decide(v, "loses its vote")(meta.RemoveVoter(c.newest(), v.id, v.member().Directory))
	q.decide(v, "is unregistered")(meta.UnregisterController(c.newest(), v.id, q.leader.id))
	_, err = meta.RegisterController(c.newest(), c.sessions, "sim", v.registration(), q.w.now, &c.rules)
	q.mustRefuse("a running controller does not notice its removal", err)
	q.w.sum.Quorum.Removed++
	q.stop(v, "shuts down")
}

// mistake asks for a replica on a controller, and starts a broker with replicas as a controller. The
// check of the roles finds a request that was granted.
func (q *quorum) mistake(v *voter) {
	w, c := q.w, &q.w.controller
	topic, number := c.anyPartition()
	ask := meta.PartitionReassignment{Topic: topic.Name, Partition: number, Replicas: append(c.anyReplicas()[1:], v.id)}
	rs, _ := meta.AlterPartitionReassignments(c.newest(), []meta.PartitionReassignment{ask}, true, &c.rules)
	c.commit("a replica on a controller", rs...)
	if n := w.node(topic.Partition(number).Replicas[0]); c.newest().Broker(n.id) != nil {
		self := meta.Controller{ID: n.id, Incarnation: wire.UUID{byte(n.id), 15: 1}, Level: meta.NewestLevel}
		rs, _ = meta.RegisterController(c.newest(), c.sessions, "sim", self, w.now, &c.rules)
		c.commit(fmt.Sprintf("broker %d starts as a controller", n.id), rs...)
	}
}

// admit makes a broker an observer with its present disk.
func (q *quorum) admit(n *node) {
	c := &q.w.controller
	for range 2 { // the first request may only remove the old disk
		rs, err := meta.AdmitNode(c.newest(), meta.Node{ID: n.id, Raft: uint64(n.id), Directory: n.dir.ID(), Host: "broker", Port: int(n.id)}, false)
		if err != nil {
			q.w.fail("controller: admission of broker %d: %v", n.id, err)
		}
		c.commit(fmt.Sprintf("broker %d asks for its admission", n.id), rs...)
	}
}

// touch gives a heartbeat to each voter that it reaches.
func (q *quorum) touch(h *meta.Heartbeat) {
	for _, v := range q.voters {
		if q.runs(v) && q.votes(v) && !v.cut[h.Broker] {
			v.sessions.Touch(q.w.controller.newest(), h, q.w.now)
		}
	}
}

// heal ends the faults, and waits for a leader.
func (q *quorum) heal() {
	for i := range q.links {
		q.links[i].until = 0
	}
	for _, v := range q.voters {
		v.paused, v.cut = 0, [Most + 1]bool{}
	}
	for steps := 0; !q.decides() && steps < 100; steps++ {
		q.step()
	}
}

// check checks the roles in a new image.
func (q *quorum) check(im *meta.Image) {
	im.EachController(func(c *meta.Controller) bool {
		if im.Broker(c.ID) != nil {
			q.w.fail("one role: node %d is a broker and a controller", c.ID)
		}
		return true
	})
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			if replicas := t.Partitions[i].Replicas; slices.ContainsFunc(replicas, func(id int32) bool { return im.Controller(id) != nil }) {
				q.w.fail("one role: a controller is among the replicas %v of %s-%d", replicas, t.Name, i)
			}
		}
		return true
	})
	if q.leader == nil {
		return
	}
	isActive := func(n *node) bool { b := im.Broker(n.id); return b != nil && !b.Fenced }
	if acting := im.ActingBroker(q.leader.id); slices.ContainsFunc(q.w.nodes, isActive) &&
		!slices.ContainsFunc(q.w.nodes, func(n *node) bool { return n.id == acting && isActive(n) }) {
		q.w.fail("acting broker: node %d acts for controller %d, and is no active broker", acting, q.leader.id)
	}
}

// state describes the controllers for a violation.
func (q *quorum) state() (s string) {
	for _, v := range q.voters {
		s += fmt.Sprintf(" controller %d up %v, votes %v, leads %v, epoch %d;", v.id, v.up, q.votes(v), v == q.leader, v.epoch)
	}
	return s
}
