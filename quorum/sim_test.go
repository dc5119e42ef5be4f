package quorum

import (
	"container/heap"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
	"go.etcd.io/raft/v3/raftpb"
)

// sim is a simulated quorum. Its voters, network, disks and clock depend only on one seed. Time is
// in ms. An operation takes time only if the simulation says so.
type sim struct {
	t      testing.TB
	seed   uint64
	rand   *rand.Rand
	now    int64
	order  uint64
	events simEvents
	nodes  []*simNode
	trace  hash.Hash64
	story  []string // the last events
	failed bool

	drop, duplicate, late int // probabilities in 1/1000 for each message
	cut                   map[[2]int]bool
	faults                bool

	// Facts that must never change.
	leaders   map[uint64]int32     // leaders by term
	votes     map[[2]uint64]uint64 // votes by voter and term
	committed map[uint64]uint64    // hash of the entry by index
	hashes    map[uint64]uint64    // hash of the image by index
	proposed  int
	acked     map[string]bool // acknowledged proposals
	present   map[string]bool // proposals in committed entries
	unknown   int
	refused   int
	snapshots int // installed snapshots
	deaths    int

	initialVoters []meta.Node
	replacing     bool // a disk is lost, and its node does not vote again yet
	joined        int  // number of nodes and disks that joined
	promoted      int
	demoted       int
	lost          int // number of lost disks of voters
}

type simNode struct {
	sent int // messages

	s    *sim
	at   int // index in sim.nodes
	id   int32
	o    Options
	fs   *vfs.Mem
	boot int
	rand *rand.Rand
	jobs []func()
	dir  *engine.Dir
	v    *voter // nil while the node is down
	// life counts the starts of the process. Events for an earlier one are dropped.
	life  int
	inbox []proposal
	// busy is the time until which the node does nothing, because of a sync or a stopped process.
	busy   int64
	ops    int // file operations until the next power cut; 0: none
	off    bool
	synced bool
	ticks  int64 // time of the scheduled tick
	// out means that the node must not start, because its disk is new and it has not been admitted
	// again.
	out  bool
	seen uint64
	slow slowDisk
	// copies counts how often the files of the node were replaced by copies of them.
	copies   uint64
	restored bool // the node's disk was replaced by a backup
	// diverged states that the node has another history than the others. It may stop with an error,
	// which is then kept in refusal.
	diverged bool
	refusal  error
}

type simEvent struct {
	at    int64
	order uint64
	do    func()
}

type simEvents []simEvent

func (e simEvents) Len() int { return len(e) }
func (e simEvents) Less(i, j int) bool {
	return e[i].at < e[j].at || (e[i].at == e[j].at && e[i].order < e[j].order)
}
func (e simEvents) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *simEvents) Push(x any)   { *e = append(*e, x.(simEvent)) }
func (e *simEvents) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

var errPower = errors.New("the power is gone")

func newSim(t testing.TB, seed uint64, voters int) *sim {
	s := &sim{
		t: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 1)), trace: fnv.New64a(), cut: map[[2]int]bool{},
		leaders: map[uint64]int32{}, votes: map[[2]uint64]uint64{}, committed: map[uint64]uint64{}, hashes: map[uint64]uint64{}, acked: map[string]bool{},
		present: map[string]bool{},
	}
	for range voters {
		n := s.add()
		f := initialVoter(n.id, n.newDisk())
		f.Host, f.Port = "node", 1
		s.initialVoters = append(s.initialVoters, f)
	}
	if voters == 1 {
		s.nodes[0].o.Transport = nil // a single node
	}
	return s
}

// add adds a node without starting it. Its id may be 0.
func (s *sim) add() *simNode {
	i := len(s.nodes)
	n := &simNode{s: s, at: i, id: int32(i), rand: rand.New(rand.NewPCG(s.seed, 100+uint64(i)))}
	n.o = Options{
		Path: dataDir, NodeID: n.id, Rand: n.rand.Uint64,
		Found:           func() ([]meta.Node, error) { return s.initialVoters, nil },
		Now:             func() int64 { return 1_700_000_000_000 + s.now },
		OnImage:         func(_, _ *meta.Image) {},
		Fatal:           func(err error) { n.s.note("node %d ends: %v", n.id, err) },
		SnapshotRecords: 60, SnapshotBytes: 1 << 30,
	}
	n.o.Transport = n
	s.nodes = append(s.nodes, n)
	return n
}

// newDisk gives the node an empty disk, and returns the id of its directory.
func (n *simNode) newDisk() wire.UUID {
	n.fs = vfs.NewMem()
	dir, err := openDir(n)
	if err != nil {
		n.s.t.Fatal(err)
	}
	for len(n.jobs) > 0 {
		n.job()
	}
	if err := dir.Close(true); err != nil {
		n.s.t.Fatal(err)
	}
	return dir.ID()
}

func (s *sim) after(ms int64, do func()) {
	s.order++
	heap.Push(&s.events, simEvent{s.now + ms, s.order, do})
}

// note adds a line to the trace.
func (s *sim) note(format string, a ...any) {
	line := fmt.Sprintf("%7d ", s.now) + fmt.Sprintf(format, a...)
	s.trace.Write([]byte(line))
	if len(s.story) > 400 {
		s.story = slices.Clone(s.story[200:])
	}
	s.story = append(s.story, line)
}

func (s *sim) violation(format string, a ...any) {
	if !s.failed {
		s.failed = true
		s.t.Errorf("seed %d, at %d ms: %s\n%s", s.seed, s.now, fmt.Sprintf(format, a...), strings.Join(s.story[max(0, len(s.story)-60):], "\n"))
	}
}

// run lets the given time pass.
func (s *sim) run(ms int64) {
	end := s.now + ms
	for len(s.events) > 0 && s.events[0].at <= end && !s.failed {
		e := heap.Pop(&s.events).(simEvent)
		s.now = e.at
		e.do()
	}
	s.now = end
}

// Send sends a message over the simulated network.
func (n *simNode) Send(to int32, message []byte) {
	s, r := n.s, n.s.rand
	sent, err := parseMessage(message)
	if err != nil {
		s.violation("node %d sends what is no message: %v", n.id, err)
		return
	}
	s.checkVote(n, sent.message)
	n.sent++
	if int(to) >= len(s.nodes) {
		s.violation("node %d sends something to node %d", n.id, to)
		return
	}
	if s.cut[[2]int{n.at, int(to)}] || r.IntN(1000) < s.drop {
		return
	}
	copies := 1
	if r.IntN(1000) < s.duplicate {
		copies = 2
	}
	for range copies {
		delay := max(n.busy-s.now, 0) + 1 + r.Int64N(3)
		if r.IntN(1000) < s.late {
			delay += r.Int64N(400)
		}
		target := s.nodes[to]
		s.after(delay, func() { target.receive(message) })
	}
}

// checkVote checks that no voter votes twice in a term, even after a crash.
func (s *sim) checkVote(n *simNode, m *raftpb.Message) {
	var vote uint64
	switch {
	case m.GetType() == raftpb.MsgVote:
		vote = m.GetFrom()
	case m.GetType() == raftpb.MsgVoteResp && !m.GetReject():
		vote = m.GetTo()
	default:
		return
	}
	key := [2]uint64{m.GetFrom(), m.GetTerm()}
	if before, ok := s.votes[key]; ok && before != vote {
		s.violation("node %d votes for %d in term %d, and has voted for %d", n.id, nodeID(vote), m.GetTerm(), nodeID(before))
	}
	s.votes[key] = vote
}

// start boots the node with the disk that its last run has left.
func (n *simNode) start() {
	if n.out {
		return
	}
	n.boot++
	n.life++
	n.jobs = nil
	n.inbox = nil
	n.busy = 0
	n.off = false
	n.ops = 0
	n.ticks = 0
	n.slow = slowDisk{}
	n.fs.SetHook(n.operation)
	dir, err := openDir(n)
	if err != nil {
		n.s.violation("node %d: %v", n.id, err)
		return
	}
	n.dir = dir
	n.o.Dir, n.o.FS = dir, n.fs
	o := n.o.withDefaults()
	if n.s.faults && n.s.rand.IntN(5) == 0 {
		n.ops = 1 + n.s.rand.IntN(40)
	}
	v, err := openVoter(&o, environment{await: n.await, send: n.Send, takeProposals: n.take, clock: func() int64 { return n.s.now },
		identify: func(vfs.File) uint64 { return 1 + n.copies }, runWrite: n.runWrite, awaitWrite: n.awaitWrite})
	if n.off {
		n.crash("while it starts")
		return
	}
	if err != nil {
		n.s.violation("node %d does not start: %v", n.id, err)
		return
	}
	n.v = v
	n.s.note("node %d starts: term %d applied %d", n.id, v.term, v.applied)
	n.v.now, n.v.startedAt = n.s.now, n.s.now
	n.v.resetElectionTimer()
	n.turn(func() {})
}

// openDir opens the log directory of a node. Its background work waits until the node runs it.
func openDir(n *simNode) (*engine.Dir, error) {
	return engine.OpenDir(engine.DirOptions{
		FS: n.fs, Path: dataDir, Go: func(job func()) { n.jobs = append(n.jobs, job) }, NodeID: n.id, ClusterID: "sim",
		BootID: fmt.Sprint("boot-", n.id, "-", n.boot), Rand: n.rand.Uint64,
	})
}

// operation counts file operations until a power cut.
func (n *simNode) operation(op, name string) error {
	if n.off {
		return errPower
	}
	if op == "sync" || op == "syncdir" {
		n.synced = true
	}
	if n.ops > 0 {
		if n.ops--; n.ops == 0 {
			n.off = true
			return errPower
		}
	}
	return nil
}

func (n *simNode) await(l *engine.Log) {
	ready := false
	l.WhenReady(func() { ready = true })
	for !ready {
		n.job()
	}
}

func (n *simNode) job() {
	job := n.jobs[0]
	n.jobs = n.jobs[1:]
	job()
}

func (n *simNode) take() []proposal {
	inbox := n.inbox
	n.inbox = nil
	return inbox
}

// turn runs do on the node as soon as it is not busy.
func (n *simNode) turn(do func()) {
	if n.v == nil {
		return
	}
	if n.busy > n.s.now {
		life := n.life
		n.s.after(n.busy-n.s.now, func() {
			if n.life == life {
				n.turn(do)
			}
		})
		return
	}
	n.synced = false
	n.v.tick(n.s.now)
	do()
	n.v.runDueWork()
	for len(n.jobs) > 0 && !n.off {
		n.job()
	}
	if n.synced { // a sync takes time, and sometimes very long
		n.busy = n.s.now + 1
		if n.s.faults && n.s.rand.IntN(500) == 0 {
			n.busy += n.s.rand.Int64N(600)
		}
	}
	if n.off {
		n.crash("in the middle of its work")
		return
	}
	if n.v.dead != nil {
		n.refusal = n.v.dead
		if !n.diverged {
			n.s.violation("node %d died: %v", n.id, n.v.dead)
		}
		n.life++
		n.v = nil
		return
	}
	if !n.diverged {
		n.check()
	}
	n.schedule()
	if s, due := n.v.snapshotDue(); due {
		life := n.life
		n.s.after(n.s.rand.Int64N(20), func() {
			if n.life != life {
				return
			}
			r := n.v.disk.writeSnapshot(s)
			n.turn(func() { n.v.snapshotWritten(r) })
		})
	}
}

// schedule schedules the next tick.
func (n *simNode) schedule() {
	if n.v.sole {
		return
	}
	due := max(n.v.next(), n.s.now)
	if n.ticks > n.s.now && n.ticks <= due {
		return
	}
	n.ticks = due
	life := n.life
	n.s.after(due-n.s.now, func() {
		if n.life == life && n.ticks == due {
			n.ticks = 0
			n.turn(func() {})
		}
	})
}

func (n *simNode) receive(message []byte) {
	if n.v == nil {
		return
	}
	r, err := parseMessage(message)
	if err != nil {
		n.s.violation("node %d: %v", n.id, err)
		return
	}
	n.turn(func() { n.v.receive(r) })
}

// crash cuts the power. Any part of the unsynced data may survive.
func (n *simNode) crash(why string) {
	n.s.note("node %d crashes %s", n.id, why)
	n.s.deaths++
	n.life++
	n.v = nil
	n.fs.SetHook(nil)
	left := []int{0, 50, 100}[n.s.rand.IntN(3)]
	if n.off {
		// 100 would be a killed process after a failed sync. That is another fault, after which the
		// node may not start.
		left = min(left, 99)
	}
	n.fs = n.fs.CrashClone(n.s.rand, left)
	n.fs.SetCapacity(0)
	for _, other := range n.s.nodes {
		if other != n && other.v != nil && n.s.rand.IntN(2) == 0 {
			n.s.after(1+n.s.rand.Int64N(10), func() {
				other.turn(func() { other.v.died(n.id) })
			})
		}
	}
	life := n.life
	n.s.after(10+n.s.rand.Int64N(800), func() {
		if n.life == life {
			n.start()
		}
	})
}

// check checks all properties that must hold after every step.
func (n *simNode) check() {
	s := n.s
	v := n.v
	ops := n.ops
	n.ops = 0 // the file operations of this check cause no crash
	defer func() { n.ops = ops }()
	s.note("node %d term %d leader %d applied %d last %d", n.id, v.term, nodeID(v.leader), v.applied, v.disk.last())
	if v.recovery != nil && !n.restored {
		s.violation("node %d takes its directory for a copy", n.id)
	}
	if v.leads {
		if before, ok := s.leaders[v.term]; ok && before != n.id {
			s.violation("nodes %d and %d both lead in term %d", before, n.id, v.term)
		}
		s.leaders[v.term] = n.id
	}
	for index := max(n.seen, v.disk.first) + 1; index <= v.applied; index++ {
		list, err := v.disk.Entries(index, index+1, 1)
		if err != nil {
			s.violation("node %d cannot read entry %d, which it has applied: %v", n.id, index, err)
			return
		}
		h := fnv.New64a()
		h.Write(binary.BigEndian.AppendUint64(nil, list[0].GetTerm()))
		data := list[0].GetData()
		if list[0].GetType() == raftpb.EntryConfChange {
			h.Write(data)
		} else if len(data) > 0 {
			h.Write(record.Batch(data).Records())
			s.saw(data)
		}
		if before, ok := s.committed[index]; ok && before != h.Sum64() {
			s.violation("node %d has another committed entry at index %d", n.id, index)
		}
		s.committed[index] = h.Sum64()
	}
	if n.seen != v.applied {
		if v.disk.first > n.seen && n.seen > 0 {
			s.snapshots++
		}
		n.seen = v.applied
		hash := v.image.Hash()
		if before, ok := s.hashes[v.applied]; ok && before != hash {
			s.violation("node %d has another image at index %d", n.id, v.applied)
		}
		s.hashes[v.applied] = hash
	}
}

// saw records the decision of a committed entry.
func (s *sim) saw(data []byte) {
	kind, value, err := kindOf(data)
	if err != nil || kind != decisionEntry {
		return
	}
	records, err := decodeDecision(nil, value)
	if err != nil {
		s.violation("a committed entry: %v", err)
	}
	for _, r := range records {
		if r, ok := r.(meta.ConfigRecord); ok {
			s.present[r.Value] = true
		}
	}
}

// propose proposes a decision on a node.
func (s *sim) propose(n *simNode, done func(err error)) {
	if n.v == nil {
		done(&NotLeaderError{NoLeader})
		return
	}
	s.proposed++
	name := fmt.Sprintf("key-%d", s.proposed%97)
	value := fmt.Sprint(s.proposed)
	life := n.life
	n.inbox = append(n.inbox, proposal{
		decide: func(im *meta.Image, now int64) ([]meta.Record, error) {
			return []meta.Record{meta.ConfigRecord{Resource: meta.Resource{Type: meta.BrokerResource}, Name: name, Value: value}}, nil
		},
		done: func(im *meta.Image, err error) {
			var elsewhere *NotLeaderError
			switch {
			case n.life != life || n.off:
				return // the client does not receive the answer
			case err == nil:
				if im.Config(meta.Resource{Type: meta.BrokerResource})[name] == "" {
					s.violation("node %d acknowledges %s, which its image does not have", n.id, name)
				}
				s.acked[value] = true
			case errors.As(err, &elsewhere):
				s.refused++
			default:
				s.unknown++
			}
			s.note("proposal %s: %v", value, err)
			done(err)
		},
	})
	n.turn(func() {})
}

// client proposes without end, first on the node that led last.
func (s *sim) client(every int64) {
	at := s.nodes[s.rand.IntN(len(s.nodes))]
	if s.rand.IntN(10) > 0 {
		for _, n := range s.nodes {
			if n.v != nil && n.v.leads {
				at = n
			}
		}
	}
	s.propose(at, func(error) {})
	s.after(1+s.rand.Int64N(2*every), func() { s.client(every) })
}

// fault causes a random fault, and schedules the next one.
func (s *sim) fault() {
	if !s.faults {
		return
	}
	r := s.rand
	n := s.nodes[r.IntN(len(s.nodes))]
	switch kind := r.IntN(14); {
	case kind == 13 && n.v != nil && n.v.leads:
		s.note("node %d hands over", n.id)
		n.turn(func() { n.v.resign() })
	case kind == 12 && n.v != nil:
		s.note("the disk of node %d is full", n.id)
		n.fs.SetCapacity(1)
		s.after(r.Int64N(1500), func() { n.fs.SetCapacity(0) })
	case kind < 2 && n.v != nil:
		n.crash("")
	case kind < 4 && n.v != nil:
		n.ops = 1 + r.IntN(40)
	case kind < 5:
		s.note("node %d is stopped", n.id)
		n.busy = max(n.busy, s.now) + r.Int64N(1500)
	case kind < 8:
		other := r.IntN(len(s.nodes))
		s.cut[[2]int{n.at, other}] = true // in one direction
		if r.IntN(2) == 0 {
			s.cut[[2]int{other, n.at}] = true
		}
		s.note("cut %d-%d", n.at, other)
	case kind < 9:
		for i := range s.nodes {
			s.cut[[2]int{i, n.at}], s.cut[[2]int{n.at, i}] = true, true
		}
		s.note("cut off %d", n.at)
	default:
		clear(s.cut)
		s.drop = r.IntN(100)
		s.duplicate = r.IntN(100)
		s.late = r.IntN(60)
		s.note("healed; %d %d %d", s.drop, s.duplicate, s.late)
	}
	s.after(r.Int64N(1200), s.fault)
}

// operate changes the members, one after the other.
func (s *sim) operate() {
	if !s.faults {
		return
	}
	again := func() { s.after(s.rand.Int64N(800), s.operate) }
	leader := s.leader()
	if leader == nil {
		again()
		return
	}
	im := leader.v.image
	if im.NodeCount() == 0 {
		s.settled(func(im *meta.Image) bool { return im.NodeCount() > 0 }, func(im *meta.Image) ([]meta.Record, error) { return meta.WriteFounders(im, s.initialVoters), nil }, again)
		return
	}
	var voters, observers []meta.Node
	im.EachNode(func(n *meta.Node) bool {
		if n.Votes {
			voters = append(voters, *n)
		} else {
			observers = append(observers, *n)
		}
		return true
	})
	switch kind := s.rand.IntN(4); {
	case kind == 0 && len(s.nodes) < len(s.initialVoters)+2:
		n := s.add()
		n.out = true
		s.admit(n, n.newDisk(), again)
	case kind == 1 && len(voters) > 2 && !s.replacing:
		lost := voters[s.rand.IntN(len(voters))]
		n := s.nodes[lost.ID]
		s.note("the disk of node %d is lost", n.id)
		s.replacing = true
		n.out = true
		n.v = nil
		n.seen = 0
		n.life++
		directory := n.newDisk()
		s.lost++
		s.vote(lost, false, func() { s.admit(n, directory, again) })
	case kind == 2 && len(voters) > 3 && !s.replacing:
		s.demoted++
		s.vote(voters[s.rand.IntN(len(voters))], false, again)
	case len(observers) > 0:
		one := observers[s.rand.IntN(len(observers))]
		s.vote(one, true, func() {
			s.promoted++
			s.replacing = false
			again()
		})
	default:
		again()
	}
}

// settled lets the present leader decide repeatedly until its image satisfies the condition is.
func (s *sim) settled(is func(im *meta.Image) bool, decide func(im *meta.Image) ([]meta.Record, error), then func()) {
	n := s.leader()
	if n != nil && is(n.v.image) {
		then()
		return
	}
	if n != nil {
		n.inbox = append(n.inbox, proposal{
			decide: func(im *meta.Image, _ int64) ([]meta.Record, error) { return decide(im) },
			done:   func(_ *meta.Image, err error) { s.note("node %d: members: %v", n.id, err) },
		})
		n.turn(func() {})
	}
	s.after(1+s.rand.Int64N(100), func() { s.settled(is, decide, then) })
}

// admit adds a node with a new disk as an observer, and starts it.
func (s *sim) admit(n *simNode, directory wire.UUID, then func()) {
	node := meta.Node{ID: n.id, Raft: RaftID(n.id, directory), Directory: directory, Host: "node", Port: 1}
	s.settled(func(im *meta.Image) bool { is := im.Node(n.id); return is != nil && is.Directory == directory },
		func(im *meta.Image) ([]meta.Record, error) { return meta.AdmitNode(im, node, false) }, func() {
			s.joined++
			n.out = false
			n.start()
			then()
		})
}

// vote gives a node its vote, or removes it.
func (s *sim) vote(n meta.Node, votes bool, then func()) {
	s.settled(func(im *meta.Image) bool { return im.Node(n.ID).Votes == votes }, func(im *meta.Image) ([]meta.Record, error) {
		if votes {
			return meta.AddVoter(im, n.ID, n.Directory)
		}
		return meta.RemoveVoter(im, n.ID, n.Directory)
	}, then)
}

// heal ends all faults.
func (s *sim) heal() {
	s.faults = false
	clear(s.cut)
	s.drop = 0
	s.duplicate = 0
	s.late = 0
	for _, n := range s.nodes {
		n.ops = 0
		n.fs.SetCapacity(0)
	}
}

// simulate runs a quorum with faults and lets it recover. Then it checks that all voters have all
// acknowledged decisions.
func simulate(t testing.TB, seed uint64, voters int, ms int64) *sim {
	s := newSim(t, seed, voters)
	for _, n := range s.nodes {
		s.after(s.rand.Int64N(50), n.start)
	}
	s.faults = true
	s.after(1000, s.fault)
	s.after(100, func() { s.client(8) })
	if seed%4 != 0 { // some quorums keep their founders
		s.after(500, s.operate)
	}
	s.run(ms)
	s.heal()
	s.run(5000)
	s.settleDown()
	return s
}

func (s *sim) settleDown() {
	if s.failed {
		return
	}
	leaders := 0
	for _, n := range s.nodes {
		if n.v == nil {
			s.violation("node %d is down 5 s after the last fault", n.id)
			return
		}
		if n.v.leads {
			leaders++
		}
	}
	if leaders != 1 {
		s.violation("%d leaders 5 s after the last fault", leaders)
		return
	}
	// The clients continue, so all voters must reach the present position of the first one.
	var last uint64
	for _, n := range s.nodes {
		last = max(last, n.v.applied)
	}
	s.run(2000)
	for _, n := range s.nodes {
		if n.v == nil || n.v.applied < last {
			s.violation("node %d has not come to index %d", n.id, last)
			return
		}
	}
	// Entries with the same index and their images are the same on all nodes, so each committed
	// entry is in all images.
	for _, value := range slices.Sorted(maps.Keys(s.acked)) {
		if !s.present[value] {
			s.violation("proposal %s was acknowledged and is in no committed entry", value)
			return
		}
	}
}

var simSeeds = flag.Int("seeds", effort.Pick(2, 12), "how many quorums are simulated")

// TestSimulatedQuorums runs quorums of three and five voters on many seeds. Messages are lost,
// repeated, delayed and reordered. Links fail in one or both directions, processes stop, disks are
// slow, and power cuts keep any part of the unsynced data. Nodes join, get and lose their votes,
// and lose their disks and return.
//
// No voter votes twice in a term, and no term has two leaders. Committed entries never change, and
// equal indexes have equal images. In the end all acknowledged decisions are there.
func TestSimulatedQuorums(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	seeds, ms := uint64(*simSeeds), int64(20_000)
	began := time.Now()
	var acked, deaths, snapshots, terms, joined, promoted, demoted, lost int
	for seed := uint64(1); seed <= seeds && !t.Failed(); seed++ {
		s := simulate(t, seed, 3+2*int(seed%2), ms)
		acked = acked + len(s.acked)
		deaths = deaths + s.deaths
		snapshots = snapshots + s.snapshots
		terms = terms + len(s.leaders)
		joined = joined + s.joined
		promoted = promoted + s.promoted
		demoted = demoted + s.demoted
		lost = lost + s.lost
	}
	t.Logf("%d quorums, %d s of theirs each, in %s: %d acknowledged, %d crashes, %d leaders, %d snapshots installed; %d joined, %d came to vote, %d no more, %d lost their disks",
		seeds, ms/1000, time.Since(began).Round(time.Millisecond), acked, deaths, terms, snapshots, joined, promoted, demoted, lost)
	if !t.Failed() && (acked < 100*int(seeds) || deaths < int(seeds) || snapshots == 0 || joined < int(seeds) || promoted < int(seeds)/2 || demoted == 0 || lost == 0) {
		t.Error("that was no test: too little was acknowledged, or too little went wrong")
	}
}

// The same seed gives exactly the same events.
func TestSimulationRepeatsItself(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	a, b := simulate(t, 77, 3, 5_000), simulate(t, 77, 3, 5_000)
	if a.trace.Sum64() != b.trace.Sum64() {
		t.Errorf("traces %016x and %016x of one seed", a.trace.Sum64(), b.trace.Sum64())
	}
	if c := simulate(t, 78, 3, 5_000); c.trace.Sum64() == a.trace.Sum64() {
		t.Error("another seed tells the same story")
	}
}
