package quorum

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"go.etcd.io/raft/v3/raftpb"
)

// until runs a quorum without faults until the condition holds.
func (s *sim) until(what string, f func() bool) {
	s.t.Helper()
	for end := s.now + 20_000; !f(); s.run(1) {
		if s.now > end || s.failed {
			s.violation("still not: %s", what)
			s.t.FailNow()
		}
	}
}

func (s *sim) leader() *simNode {
	var found *simNode
	for _, n := range s.nodes {
		if n.v != nil && n.v.leads && (found == nil || n.v.term > found.v.term) {
			found = n
		}
	}
	return found
}

// decided proposes on the leader and waits for the answer.
func (s *sim) decided() {
	s.t.Helper()
	answered := false
	s.until("a decision is answered", func() bool {
		n := s.leader()
		if len(s.nodes) == 1 {
			n = s.nodes[0] // a single node leads when it has to decide
		}
		if n != nil && n.v != nil && !answered && len(n.inbox) == 0 && len(n.v.waiting) == 0 {
			s.propose(n, func(err error) { answered = answered || err == nil })
		}
		return answered
	})
}

func calm(t testing.TB, voters int) *sim {
	s := newSim(t, uint64(len(t.Name())), voters)
	for _, n := range s.nodes {
		n.start()
	}
	s.decided()
	return s
}

// A follower decides nothing, and names the leader.
func TestAFollowerNamesTheLeader(t *testing.T) {
	s := calm(t, 3)
	leader := s.leader()
	for _, n := range s.nodes {
		if n == leader {
			continue
		}
		var got error
		s.propose(n, func(err error) { got = err })
		s.run(10)
		var elsewhere *NotLeaderError
		if !errors.As(got, &elsewhere) || elsewhere.Leader != leader.id || !strings.Contains(got.Error(), "not this one") {
			t.Errorf("node %d answers %v, node %d leads", n.id, got, leader.id)
		}
	}
}

// If a leader loses the leadership, the result of its uncommitted decisions is reported as unknown.
func TestALostLeadershipIsNoAcknowledgement(t *testing.T) {
	s := calm(t, 3)
	old := s.leader()
	for i := range s.nodes {
		s.cut[[2]int{old.at, i}], s.cut[[2]int{i, old.at}] = true, true
	}
	var got error
	s.propose(old, func(err error) { got = err })
	s.until("another leader", func() bool { n := s.leader(); return n != nil && n != old })
	s.decided()
	clear(s.cut)
	s.until("an answer", func() bool { return got != nil })
	if !errors.Is(got, ErrLeadershipLost) {
		t.Errorf("it was answered %v", got)
	}
	end := s.leader().v.applied
	s.until("the old leader follows", func() bool { return old.v.applied >= end && !old.v.leads })
}

// If the leader's process is known to be dead, another voter leads at once, without a timeout.
func TestAVerifiedDeathNeedsNoTimeout(t *testing.T) {
	s := calm(t, 3)
	s.run(500)
	dead, at := s.leader(), s.now
	dead.life++
	dead.v = nil
	for _, n := range s.nodes {
		if n.v != nil {
			n.turn(func() { n.v.died(dead.id) })
		}
	}
	s.until("another leader", func() bool { return s.leader() != nil })
	if took := s.now - at; took > 60 {
		t.Errorf("it took %d ms", took)
	}
	s.decided()
}

// On a full machine, each voter may wait up to 200 ms for a processor. That is no reason to replace the
// leader.
func TestBusyVotersKeepTheirLeader(t *testing.T) {
	s := calm(t, 3)
	s.run(500)
	leader, term := s.leader(), s.leader().v.term
	var wait func(n *simNode)
	wait = func(n *simNode) {
		n.busy = s.now + s.rand.Int64N(200)
		s.after(n.busy-s.now+5, func() { wait(n) })
	}
	for _, n := range s.nodes {
		wait(n)
	}
	s.run(60_000)
	if leader != s.leader() || leader.v.term != term {
		t.Errorf("the quorum has left term %d, and is in term %d", term, leader.v.term)
	}
}

// After a leader resigns, a voter with its whole log leads at once. Proposals meanwhile succeed or
// are refused, but are not lost.
func TestALeaderResigns(t *testing.T) {
	s := calm(t, 3)
	s.run(500)
	old, at := s.leader(), s.now
	last := old.v.applied
	var got error
	answered := false
	old.turn(func() { old.v.resign() })
	s.propose(old, func(err error) { got, answered = err, true })
	s.until("another leader", func() bool { n := s.leader(); return n != nil && n != old })
	if took := s.now - at; took > 50 {
		t.Errorf("it took %d ms", took)
	}
	s.until("an answer", func() bool { return answered })
	var elsewhere *NotLeaderError
	if got != nil && !errors.As(got, &elsewhere) {
		t.Errorf("answered %v", got)
	}
	if next := s.leader(); next.v.disk.last() < last {
		t.Errorf("the next leader has %d entries, %d were committed", next.v.disk.last(), last)
	}
	s.decided()
}

// A voter that has lost its log or a part of it does not start, because its earlier votes and
// answers relied on it.
func TestALostLogIsRefused(t *testing.T) {
	for _, voters := range []int{1, 3} {
		s := calm(t, voters)
		s.run(2 * firstCommitDelay)
		s.decided()
		n := s.nodes[0]
		fs := n.fs.CrashClone(rand.New(rand.NewPCG(1, 1)), 100)
		if err := fs.RemoveAll(partitionDir(dataDir)); err != nil {
			t.Fatal(err)
		}
		o := Options{NodeID: n.id, Transport: n.o.Transport}
		if q, err := openOn(t, fs, o); err == nil {
			t.Errorf("%d voters: it starts, at offset %d", voters, q.applied)
		} else if !errors.Is(err, errLost) || !strings.Contains(err.Error(), partitionDir(dataDir)) {
			t.Errorf("%d voters: %v", voters, err)
		}
	}
}

// A voter that has lost its ballot does not start, even before the log names the other voters. It
// is not a single node.
func TestALostBallotIsRefused(t *testing.T) {
	s := calm(t, 3)
	s.run(2 * firstCommitDelay)
	n := s.nodes[0]
	fs := n.fs.CrashClone(rand.New(rand.NewPCG(1, 1)), 100)
	if err := fs.Remove(filepath.Join(dataDir, ballotName)); err != nil {
		t.Fatal(err)
	}
	if _, err := openOn(t, fs, Options{NodeID: n.id, Transport: n.o.Transport}); err == nil || !strings.Contains(err.Error(), "lost its latest votes in "+dataDir) {
		t.Errorf("it starts, or says: %v", err)
	}
}

// A voter may learn of a new term from entries of that term. It must be able to start after a crash
// at any moment.
func TestKilledAtTheFirstEntryOfATerm(t *testing.T) {
	for kill := 1; ; kill++ {
		s := calm(t, 3)
		s.run(1000)
		leader, n := s.leader(), s.nodes[0]
		if n == leader {
			n = s.nodes[1]
		}
		term, last := n.v.term, n.v.disk.last()
		n.ops = kill
		n.v.receive(received{from: leader.dir.ID(), message: &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(leader.v.id), To: new(n.v.id), Term: new(term + 1),
			Index: new(last), LogTerm: new(term), Commit: new(last), Entries: []*raftpb.Entry{{Index: new(last + 1), Term: new(term + 1)}}}})
		n.v.runDueWork()
		if !n.off {
			if n.v.term != term+1 || n.v.disk.last() != last+1 || kill < 3 {
				t.Errorf("that was no test: it is in term %d with %d entries after %d operations", n.v.term, n.v.disk.last(), kill)
			}
			return
		}
		if _, err := openOn(t, n.fs.CrashClone(rand.New(rand.NewPCG(1, 1)), 100), Options{NodeID: n.id, Transport: n.o.Transport}); err != nil {
			t.Errorf("killed at operation %d: %v", kill, err)
		}
	}
}

// A member of a cluster does not continue alone if the configuration no longer names the others.
func TestAMemberDoesNotGoOnAlone(t *testing.T) {
	s := calm(t, 3)
	n := s.nodes[0]
	if _, err := openOn(t, n.fs.CrashClone(rand.New(rand.NewPCG(1, 1)), 100), Options{NodeID: n.id}); err == nil || !strings.Contains(err.Error(), "one of 3") {
		t.Errorf("one of three is alone: %v", err)
	}
}

// openOn opens a voter on a file system, like a machine that boots with it.
func openOn(t *testing.T, fs *vfs.Mem, o Options) (*voter, error) {
	t.Helper()
	s := newSim(t, 1, 1)
	n := s.nodes[0]
	n.fs, n.id = fs, o.NodeID
	dir, err := openDir(n)
	if err != nil {
		return nil, err
	}
	n.dir = dir
	o.Dir = dir
	o.FS = fs
	o.Path = dataDir
	o.Rand = n.rand.Uint64
	o = o.withDefaults()
	return openVoter(&o, environment{await: n.await, send: n.Send, takeProposals: n.take, clock: func() int64 { return 0 }})
}

// Voters with different images of the same log stop.
func TestADifferentImageIsFatal(t *testing.T) {
	s := calm(t, 3)
	var n *simNode
	for _, other := range s.nodes {
		if other != s.leader() {
			n = other
		}
	}
	im, err := n.v.image.Apply([]meta.Record{meta.ClusterRecord{ID: "another"}}, n.v.image.Index()+1)
	if err != nil {
		t.Fatal(err)
	}
	var e encoder
	data, err := e.hash(int64(n.v.applied), n.v.image.Hash(), 1)
	if err != nil {
		t.Fatal(err)
	}
	entry := &raftpb.Entry{Index: new(n.v.applied + 1), Term: new(n.v.term), Data: data}
	n.v.hashPoint = newHashPoint(n.v.applied, n.v.image)
	if err := n.v.apply(entry); err != nil {
		t.Errorf("the same image: %v", err)
	}
	n.v.hashPoint = newHashPoint(n.v.applied-1, im)
	if err := n.v.apply(entry); err == nil || !strings.Contains(err.Error(), "differ") {
		t.Errorf("another image: %v", err)
	}
}

func TestDecisionsDoNotWaitForTheHash(t *testing.T) {
	s := calm(t, 3)
	v := s.leader().v
	var compute func()
	v.runBackground = func(job func()) { compute = job }
	v.hashPoint = newHashPoint(v.applied, v.image)
	v.hashDue = true
	v.beginHash()
	s.decided()
	if !v.hashDue {
		t.Fatal("the leader has computed the hash itself")
	}
	compute()
	s.decided()
	if v.hashDue {
		t.Error("the leader has not written the hash")
	}
}

// A ballot survives a torn write. If neither copy is valid, it is refused.
func TestBallots(t *testing.T) {
	fs := vfs.NewMem()
	if err := errors.Join(fs.MkdirAll(dataDir, 0o755), fs.SyncDir(".")); err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(5, 5))
	reopen := func(fs *vfs.Mem) (*ballotFile, error) {
		f := &ballotFile{fs: fs, path: dataDir}
		return f, f.open()
	}
	f, err := reopen(fs)
	if err != nil || f.known {
		t.Fatal(err)
	}
	want := ballot{}
	for i := range uint64(50) {
		next := ballot{term: i + 1, vote: i % 3, commit: 7 * i, voters: []voterID{{0, wire.UUID{1}}, {7, wire.UUID{}}}}
		power := errors.New("power")
		tear := i > 0 && i%5 == 4
		fs.SetHook(func(op, name string) error {
			if tear && op == "sync" {
				return power
			}
			return nil
		})
		err := f.save(next)
		fs.SetHook(nil)
		if tear != (err != nil) {
			t.Fatal(err)
		}
		fs = fs.CrashClone(r, []int{0, 50, 100}[i%3])
		back, err := reopen(fs)
		if err != nil {
			t.Fatalf("save %d: %v", i, err)
		}
		is := func(b ballot) bool {
			return back.ballot.term == b.term && back.ballot.vote == b.vote && back.ballot.commit == b.commit && len(back.ballot.voters) == len(b.voters)
		}
		if !is(next) && !(tear && is(want)) {
			t.Fatalf("save %d, torn %t: %+v came back, want %+v", i, tear, back.ballot, next)
		}
		f, want = back, back.ballot
	}
	damaged := fs.CrashClone(r, 100)
	name := filepath.Join(dataDir, ballotName)
	file, err := damaged.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	for slot := range int64(ballotSlots) {
		if _, err := file.WriteAt([]byte{0xff}, slot*ballotPage+20); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := reopen(damaged); !errors.Is(err, errBallot) {
		t.Errorf("damaged twice: %v", err)
	}
}

// A copy of a data directory may consist of hard links. Its voter does not get the votes of this
// one.
func TestABallotWithAnotherNameIsNotShared(t *testing.T) {
	ours, copied := &ballotFile{fs: vfs.OS, path: t.TempDir()}, &ballotFile{fs: vfs.OS, path: t.TempDir()}
	err := errors.Join(ours.save(ballot{term: 1}), ours.close(),
		os.Link(filepath.Join(ours.path, ballotName), filepath.Join(copied.path, ballotName)),
		ours.open(), ours.save(ballot{term: 2}), ours.close(), copied.open(), copied.close())
	if err != nil || copied.ballot.term != 1 {
		t.Errorf("the copy has term %d: %v", copied.ballot.term, err)
	}
}

// Messages from the network are checked before they are used.
func TestMessagesAreChecked(t *testing.T) {
	var e encoder
	data, err := e.decision([]meta.Record{meta.ClusterRecord{ID: "x"}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	encode := func(m *raftpb.Message) []byte {
		b, err := appendMessage(nil, wire.UUID{1}, wire.UUID{2}, m)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	app := func(index uint64, data []byte) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Index: new(uint64(4)),
			Entries: []*raftpb.Entry{{Index: new(index), Term: new(uint64(1)), Data: data}}}
	}
	good := encode(app(5, data))
	if r, err := parseMessage(good); err != nil || r.from != (wire.UUID{1}) || r.to != (wire.UUID{2}) || string(r.message.GetEntries()[0].GetData()) != string(data) {
		t.Errorf("a good one: %v", err)
	}
	for i := range good {
		bad := append([]byte(nil), good...)
		bad[i] ^= 1
		if _, err := parseMessage(bad); err == nil {
			t.Errorf("byte %d was changed, and nobody minds", i)
		}
		if _, err := parseMessage(good[:i]); err == nil {
			t.Errorf("%d bytes are no message", i)
		}
	}
	for name, m := range map[string]*raftpb.Message{
		"a gap":      app(6, data),
		"no batch":   app(5, data[1:]),
		"two":        app(5, append(append([]byte(nil), data...), data...)),
		"a proposal": {Type: raftpb.MsgProp.Enum(), From: new(uint64(1)), To: new(uint64(2))},
		"a snapshot": {Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(2)), Snapshot: &raftpb.Snapshot{Data: []byte("x")}},
	} {
		if _, err := parseMessage(encode(m)); err == nil {
			t.Errorf("%s was taken", name)
		}
	}
}

func TestAnIdleObserverGetsHalfOfTheHeartbeats(t *testing.T) {
	s := calm(t, 3)
	founders := func(im *meta.Image) ([]meta.Record, error) { return meta.WriteFounders(im, s.initialVoters), nil }
	s.settled(func(im *meta.Image) bool { return im.NodeCount() > 0 }, founders, func() {})
	follower, observer := s.follower(), s.add()
	s.admit(observer, observer.newDisk(), func() {})
	s.run(3000)
	follower.sent, observer.sent = 0, 0
	s.run(100 * defaultHeartbeat)
	if follower.sent < 99 || observer.sent < 49 || observer.sent > 51 {
		t.Errorf("a voter has responded to %d heartbeats, and an observer to %d", follower.sent, observer.sent)
	}
}
