package sim

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cluster/reach"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// These runs have the clock of sick_test.go, and a network whose links have a latency and a bandwidth.
// A link may fail, or drop only large packets. The invariant is that commits go on while a majority of
// the replicas is connected. All times are in ms.
const (
	resumeWithin = 5000
	// streamSilence is the wait for a lost frame after which its stream ends.
	streamSilence = 1000
	probeBytes    = 10_000
	packetBytes   = 1400
	// theController is a role beside those of the replicas. It has the node ID 0.
	theController = -1
)

// link is one direction between two hosts, which all their connections share.
type link struct {
	latency, bytesPerMs int64
	dropsFrom           int   // size from which messages are lost; 0: none is
	busyUntil           int64 // in µs
}

func (l *link) drops(bytes int) bool { return l.dropsFrom > 0 && bytes >= l.dropsFrom }

// send queues a message behind the earlier ones, and returns the time of its arrival.
func (l *link) send(bytes int, now int64) int64 {
	l.busyUntil = max(l.busyUntil, 1000*now) + 1000*int64(bytes)/l.bytesPerMs
	return l.busyUntil/1000 + l.latency
}

// partialPartition is a fault of the links between pairs of roles.
type partialPartition struct {
	name      string
	replicas  int
	pairs     [][2]int
	dropsFrom int
	oneWay    bool
}

var partialPartitions = []partialPartition{
	{name: "leader and follower", replicas: 3, pairs: [][2]int{{0, 1}}, dropsFrom: 1},
	{name: "only towards the leader", replicas: 3, pairs: [][2]int{{1, 0}}, dropsFrom: 1, oneWay: true},
	{name: "leader and both followers", replicas: 3, pairs: [][2]int{{0, 1}, {0, 2}}, dropsFrom: 1},
	{name: "large packets of the leader", replicas: 3, pairs: [][2]int{{0, 1}, {0, 2}}, dropsFrom: packetBytes},
	{name: "large packets of a follower", replicas: 3, pairs: [][2]int{{1, 0}, {1, 2}}, dropsFrom: packetBytes},
	{name: "leader and controller", replicas: 3, pairs: [][2]int{{0, theController}}, dropsFrom: 1},
	{name: "isolated leader", replicas: 3, pairs: [][2]int{{0, theController}, {0, 1}, {0, 2}}, dropsFrom: 1},
	{name: "two against three", replicas: 5, pairs: [][2]int{{0, 2}, {0, 3}, {0, 4}, {1, 2}, {1, 3}, {1, 4}}, dropsFrom: 1},
}

// linkRun is a world with such a network.
type linkRun struct {
	*sickRun
	probing   bool
	links     [Most + 1][Most + 1]link
	monitors  [Most + 1]*reach.Monitor
	responses map[int64][]func() // responses to probes, by the step of their arrival
	target    int32              // the broker that the producer takes for the leader
}

func newLinkRun(o Options, replicas int, demoting, probing bool) *linkRun {
	w := &world{o: o, r: rand.New(rand.NewPCG(o.Seed, 1)), now: 1_000_000, hash: fnv.New64a()}
	w.policy = policy{durability: "fsync", replicas: replicas, minISR: 1 + int(o.Seed%2), largeSegments: true, lagMax: 30_000}
	w.assemble(replicas)
	w.begin()
	r := &linkRun{probing: probing, responses: map[int64][]func(){}, target: w.controller.partition().Leader}
	r.sickRun = &sickRun{world: w, demoting: demoting, roles: w.controller.partition().Replicas, arrivals: map[*conn]*[2][]int64{}}
	for from := range r.links {
		for to := range r.links[from] {
			r.links[from][to] = link{latency: w.r.Int64N(20), bytesPerMs: 125 << w.r.IntN(8)} // from 1 Mbit/s on
		}
	}
	for _, n := range w.nodes {
		n.watch.Enable(demoting)
		r.monitors[n.id] = reach.NewMonitor(n.id, 1000)
	}
	r.runFor(2000 + 100*w.r.Int64N(5))
	return r
}

func (r *linkRun) host(role int) int32 {
	if role == theController {
		return 0
	}
	return r.roles[role]
}

func (r *linkRun) setLinks(p partialPartition, dropsFrom int) {
	for _, pair := range p.pairs {
		a, b := r.host(pair[0]), r.host(pair[1])
		r.links[a][b].dropsFrom = dropsFrom
		if !p.oneWay {
			r.links[b][a].dropsFrom = dropsFrom
		}
	}
}

func (r *linkRun) connected(a, b int32, bytes int) bool {
	return !r.links[a][b].drops(bytes) && !r.links[b][a].drops(bytes)
}

func (r *linkRun) runFor(ms int64) {
	for end := r.now + ms; r.now < end && r.failure == nil; r.now += stepMs {
		if r.now%100 == 0 {
			r.produceLarge()
			r.reviewPaths()
		}
		r.dial()
		for _, c := range slices.Clone(r.conns) {
			r.carry(c)
		}
		for _, respond := range r.responses[r.now/stepMs] {
			respond()
		}
		for _, n := range r.nodes {
			r.runBroker(n)
		}
		r.runController()
	}
}

// produceLarge sends a batch of more than one packet. Like a real client, the producer looks for another
// leader only when its broker refuses it.
func (r *linkRun) produceLarge() {
	p := r.node(r.target).partition()
	if _, leads := p.Leads(); (!leads || p.Isolated()) && r.controller.partition().Leader != meta.NoLeader {
		r.target = r.controller.partition().Leader
	}
	var builder record.Builder
	builder.Reset(record.BuildOptions{})
	builder.Add(r.now, nil, fmt.Appendf(nil, "%0*d", packetBytes, r.now))
	_, batch, err := builder.Build(nil)
	if err != nil {
		r.fail("batch: %v", err)
		return
	}
	sent := r.now
	r.node(r.target).append(batch, true, func(engine.Appended) { r.served = max(r.served, sent) })
	r.did(true)
}

// carry moves the frames of a stream over its links. As in TCP, a lost frame holds up all later ones.
func (r *linkRun) carry(c *conn) {
	if r.arrivals[c] == nil {
		r.arrivals[c] = new([2][]int64)
	}
	links := [2]*link{&r.links[c.follower.id][c.leader.id], &r.links[c.leader.id][c.follower.id]}
	for way, queue := range []*[][]byte{&c.up, &c.down} {
		times := &r.arrivals[c][way]
		for slices.Contains(r.conns, c) && c.pump(way == 0) {
		}
		for _, frame := range (*queue)[len(*times):] {
			*times = append(*times, links[way].send(len(frame), r.now))
		}
		for len(*times) > 0 && (*times)[0] <= r.now && slices.Contains(r.conns, c) && !links[way].drops(len((*queue)[0])) {
			r.did(c.deliver(way == 1))
			*times = (*times)[1:]
		}
		if len(*times) > 0 && r.now-(*times)[0] >= streamSilence {
			c.break_("silence")
		}
	}
}

func (r *linkRun) runBroker(n *node) {
	hasController := r.connected(n.id, 0, 1)
	if hasController && n.at < r.controller.image() {
		n.apply(r.controller.image())
		r.did(true)
	}
	for range len(n.jobs) {
		r.did(n.work())
	}
	reports := len(r.demotions.reports)
	n.watch.Look()
	if (r.now+100*int64(n.id))%500 == 0 {
		n.tick()
		r.did(true)
	}
	if !hasController {
		r.demotions.reports = r.demotions.reports[:reports]
	}
	if r.now%100 != 0 {
		return
	}
	if r.probing {
		r.probe(n)
	}
	if hasController {
		r.heartbeat(n)
		r.monitors[n.id].ControllerAnswered(0)
	}
}

// probe does the work of package member for the monitor of a broker.
func (r *linkRun) probe(n *node) {
	m := r.monitors[n.id]
	state, work := m.Look(n.image, reach.Signs{Stalled: n.table.StalledPeers()}, r.now)
	n.table.SetReach(state)
	for _, id := range work.Probe {
		if r.connected(n.id, id, probeBytes) {
			there := r.links[n.id][id].send(probeBytes, r.now) - r.now
			step := (there+r.links[id][n.id].send(probeBytes, r.now))/stepMs + 1
			r.responses[step] = append(r.responses[step], func() { m.ProbeAnswered(id) })
		}
	}
	for _, id := range work.Ask {
		if r.connected(n.id, id, 1) {
			other := r.node(id)
			m.NodeAnswered(other.image.Index(), other.image.Broker(n.id).Fenced && other.view().Leader != meta.NoLeader)
		}
	}
}

func (r *linkRun) reviewPaths() {
	c := &r.controller
	c.rules.Paths = c.sessions.BrokenPaths(c.newest(), r.now)
	c.commit("broken paths", meta.AvoidBrokenPaths(c.newest(), &c.rules)...)
}

// expectCommits runs for a time in which no record may wait long.
func (r *linkRun) expectCommits(ms int64) {
	for end := r.now + ms; r.now < end && r.failure == nil; r.runFor(100) {
		if lag := r.now - r.served; lag > 500 {
			r.fail("%s: a record has waited %d ms: %s", tooLong, lag, r.state())
		}
	}
}

// runFault checks that commits go on from grace after the start of a fault, and that all replicas return
// after its end.
func (r *linkRun) runFault(p partialPartition, grace, length int64) *Violation {
	defer r.end()
	r.setLinks(p, p.dropsFrom)
	r.runFor(grace)
	r.controller.elect() // a preferred election must not undo the remedy
	r.expectCommits(length - grace)
	r.setLinks(p, 0)
	r.runFor(2000)
	r.conclude()
	return r.failure
}

func eachLinkSeed(t *testing.T, run func(o Options)) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	o := Options{Seed: *seed}
	if *story {
		o.Trace = os.Stdout
	}
	for runs := effort.Pick(1, 20); runs > 0; o.Seed++ {
		if demotes(o.Seed) {
			runs--
			run(o)
		}
	}
}

// Without probes the same run must break the invariant, or it would prove nothing.
func TestCommitsGoOnWhileAMajorityIsConnected(t *testing.T) {
	for _, p := range partialPartitions {
		t.Run(p.name, func(t *testing.T) {
			eachLinkSeed(t, func(o Options) {
				for _, demoting := range []bool{true, false} {
					if v := newLinkRun(o, p.replicas, demoting, true).runFault(p, resumeWithin, 8000); v != nil {
						t.Fatalf("demotions %t: %v\n-sim.story -sim.seed %d prints the story", demoting, v, o.Seed)
					}
				}
				if v := newLinkRun(o, p.replicas, false, false).runFault(p, resumeWithin, 8000); v == nil || !strings.HasPrefix(v.What, tooLong) {
					t.Fatalf("seed %d without probes: %v, want a violation of %q", o.Seed, v, tooLong)
				}
			})
		})
	}
}

func TestBrokersThatReachEachOtherCommitWithoutAController(t *testing.T) {
	p := partialPartition{pairs: [][2]int{{0, theController}, {1, theController}, {2, theController}}, dropsFrom: 1}
	eachLinkSeed(t, func(o Options) {
		if v := newLinkRun(o, 3, true, true).runFault(p, 0, 12_000); v != nil {
			t.Fatalf("seed %d: %v", o.Seed, v)
		}
	})
}

// The link carries less than the producer sends, so the follower falls behind. Its path still works.
func TestANarrowLinkIsNoBrokenPath(t *testing.T) {
	eachLinkSeed(t, func(o Options) {
		r := newLinkRun(o, 3, false, true)
		defer r.end()
		r.links[r.host(theLeader)][r.host(aFollower)].bytesPerMs = 10
		image := r.controller.image()
		r.runFor(6000)
		if lag := r.now - r.served; r.failure != nil || lag < 1000 || r.controller.image() != image {
			t.Fatalf("seed %d: %v, with a lag of %d ms: %s", o.Seed, r.failure, lag, r.state())
		}
	})
}
