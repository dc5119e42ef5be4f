package sim

import (
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// The random events of Run give time no meaning. Here a healthy broker does all its work in each step
// of the clock, so a sick one stands out. One more invariant applies:
//
//   - commits go on: while a majority is well, records are acknowledged within maxLag, except for a
//     time after each change of the faults.
//
// All times are in ms.
const (
	stepMs  = 2
	warmMs  = 1200 // the time before the first fault, in which the leaders learn the usual delays
	maxLag  = 60
	tooLong = "commits go on"
)

type ailment uint8

const (
	stuckDisk ailment = iota + 1
	slowDisk          // the disk works once in 150 ms
	pauses            // the process stops for 250 ms in each 600 ms
	slowLinks         // each frame from or to the broker takes 100 ms
	death
)

// The roles are positions in the first list of replicas of the topic.
const (
	theLeader = iota
	aFollower
	otherFollower
)

// episode is a fault of one broker. Its times count from the end of warmMs.
type episode struct {
	role     int
	ailment  ailment
	from, to int64
}

type sickness struct {
	name     string
	episodes []episode // the last one ends the run
	grace    int64     // the time after a change of the faults in which records may wait
	withTxns bool      // transactions, groups and a share group run, too
	moveAt   int64     // if not 0, a fourth broker then replaces otherFollower
}

var sicknesses = []sickness{
	{name: "stuck follower", episodes: []episode{{aFollower, stuckDisk, 0, 1500}}, grace: 300},
	{name: "stuck leader", episodes: []episode{{theLeader, stuckDisk, 0, 1500}}, grace: 250},
	{name: "slow follower", episodes: []episode{{aFollower, slowDisk, 0, 2000}}, grace: 1000},
	{name: "slow leader", episodes: []episode{{theLeader, slowDisk, 0, 2500}}, grace: 1500},
	{name: "pausing follower", episodes: []episode{{aFollower, pauses, 0, 2000}}, grace: 300},
	{name: "pausing leader", episodes: []episode{{theLeader, pauses, 0, 3000}}, grace: 1700},
	{name: "slow links", episodes: []episode{{aFollower, slowLinks, 0, 1500}}, grace: 550},
	{name: "in turns", episodes: []episode{{aFollower, stuckDisk, 0, 1000}, {otherFollower, stuckDisk, 1500, 3400}}, grace: 1400},
	{name: "death of the healthy follower", episodes: []episode{{aFollower, stuckDisk, 0, 1200}, {otherFollower, death, 600, 2000}}, grace: 300},
	{name: "reassignment", episodes: []episode{{aFollower, stuckDisk, 0, 1500}}, grace: 300, moveAt: 400},
	{name: "transactions and stuck follower", episodes: []episode{{aFollower, stuckDisk, 0, 1900}}, grace: 400, withTxns: true},
	{name: "transactions and stuck leader", episodes: []episode{{theLeader, stuckDisk, 0, 1900}}, grace: 400, withTxns: true},
}

// sickRun is a world with a sickness.
type sickRun struct {
	*world
	sickness
	demoting bool
	roles    []int32
	start    int64 // the end of warmMs
	ailments [Most + 1]ailment
	changed  int64                 // time of the last change of ailments
	served   int64                 // time at which the newest acknowledged record was sent
	arrivals map[*conn]*[2][]int64 // times at which the frames to the leader and to the follower arrive
}

func runSick(s sickness, o Options, demoting bool) *Violation {
	o.Transactions = s.withTxns
	w := &world{o: o, r: rand.New(rand.NewPCG(o.Seed, 1)), now: 1_000_000, hash: fnv.New64a()}
	w.policy = policy{durability: "fsync", replicas: 3, minISR: 1 + int(o.Seed%2)}
	// A leader that waits for a new segment has no record to compare. The broker then reports its own
	// disk, and package member is not simulated.
	w.policy.largeSegments = s.episodes[0].role == theLeader && s.episodes[0].ailment == stuckDisk
	if s.moveAt > 0 {
		w.assemble(Fewest + 1)
	} else {
		w.assemble(Fewest)
	}
	defer w.end()
	w.begin()
	for _, n := range w.nodes {
		n.watch.Enable(demoting)
	}
	r := &sickRun{world: w, sickness: s, demoting: demoting, roles: w.controller.partition().Replicas, start: w.now + warmMs, arrivals: map[*conn]*[2][]int64{}}
	r.runTo(r.start + s.grace)
	committed, shared := r.committedTransactions(), w.sum.Shared
	r.runTo(r.start + s.episodes[len(s.episodes)-1].to)
	if s.withTxns && (r.committedTransactions() == committed || w.sum.Shared == shared) {
		w.fail("%s: %d transactions and %d deliveries of the share group", tooLong, r.committedTransactions()-committed, w.sum.Shared-shared)
	}
	w.conclude()
	return w.failure
}

func (r *sickRun) committedTransactions() (count int) {
	for i := 0; r.transactions != nil && i < len(r.transactions.all); i++ {
		if r.transactions.all[i].committed {
			count++
		}
	}
	return count
}

func (r *sickRun) runTo(end int64) {
	for ; r.now < end && r.failure == nil; r.now += stepMs {
		r.changeFaults()
		r.runClients()
		r.runStreams()
		r.runBrokers()
		r.runController()
		sick := len(slices.DeleteFunc(slices.Clone(r.ailments[:]), func(a ailment) bool { return a == 0 }))
		if lag := r.now - r.served; r.now >= r.start && sick <= 1 && r.now-r.changed > r.grace && lag > maxLag {
			r.fail("%s: a record has waited %d ms, %d ms after the faults changed: %s", tooLong, lag, r.now-r.changed, r.state())
		}
	}
}

// did checks the invariants if an event has happened.
func (r *sickRun) did(happened bool) bool {
	if happened {
		r.event++
		r.after()
	}
	return happened && r.failure == nil
}

func (r *sickRun) changeFaults() {
	at := r.now - r.start
	for _, e := range r.episodes {
		n := r.node(r.roles[e.role])
		switch {
		case at == e.from:
			r.tell("broker %d has the ailment %d", n.id, e.ailment)
			r.ailments[n.id], r.changed = e.ailment, r.now
		case at == e.to:
			r.ailments[n.id], r.changed = 0, r.now
		}
		switch a := r.ailments[n.id]; {
		case a == death && n.up:
			n.crash()
			r.unplug(n)
		case a == pauses && (at-e.from)%600 == 0:
			n.paused = r.now + 250
		}
	}
	if r.moveAt > 0 && at == r.moveAt {
		spare := r.nodes[slices.IndexFunc(r.nodes, func(n *node) bool { return !slices.Contains(r.roles, n.id) })]
		move := meta.PartitionReassignment{Topic: topicName, Replicas: []int32{r.roles[theLeader], r.roles[aFollower], spare.id}}
		rs, results := meta.AlterPartitionReassignments(r.controller.newest(), []meta.PartitionReassignment{move}, true, &r.controller.rules)
		if len(rs) == 0 {
			r.fail("controller: reassignment: %+v", results)
		}
		r.controller.commit("reassignment", rs...)
	}
}

func (r *sickRun) runClients() {
	if sent, leader := r.now, r.controller.partition().Leader; sent%20 == 0 && leader != meta.NoLeader && r.node(leader).runs() {
		batch, _ := r.build(record.BuildOptions{})
		r.node(leader).append(batch, true, func(engine.Appended) { r.served = max(r.served, sent) })
		r.did(true)
		r.consume()
	}
	t := r.transactions
	if t == nil {
		return
	}
	for _, work := range []func() bool{t.act, t.consumers.act, t.streams.act, t.shares.act} {
		r.did(work())
	}
	for i := 0; i < 20 && (r.did(r.deliverCall()) || r.did(r.runThread())); i++ {
	}
	if r.now%20 == 0 {
		i := r.r.IntN(dataPartitions)
		t.readers[i].read(r.world, int32(i))
		t.replace()
	}
}

func (r *sickRun) runStreams() {
	r.dial()
	for _, c := range slices.Clone(r.conns) {
		if r.arrivals[c] == nil {
			r.arrivals[c] = new([2][]int64)
		}
		arrival := r.now
		if r.ailments[c.follower.id] == slowLinks || r.ailments[c.leader.id] == slowLinks {
			arrival += 100
		}
		for way, queue := range []*[][]byte{&c.up, &c.down} {
			times := &r.arrivals[c][way]
			for slices.Contains(r.conns, c) && c.pump(way == 0) {
			}
			for len(*times) < len(*queue) {
				*times = append(*times, arrival)
			}
			for len(*times) > 0 && (*times)[0] <= r.now && slices.Contains(r.conns, c) && r.did(c.deliver(way == 1)) {
				*times = (*times)[1:]
			}
		}
	}
}

func (r *sickRun) runBrokers() {
	for _, n := range r.nodes {
		if !n.runs() {
			continue
		}
		if n.at < r.controller.image() {
			n.apply(r.controller.image())
			r.did(true)
		}
		if a := r.ailments[n.id]; a != stuckDisk && (a != slowDisk || r.now%150 == 0) {
			for range len(n.jobs) {
				r.did(n.work())
			}
		}
		n.watch.Look()
		if r.now%100 == 0 {
			n.tick()
			r.did(true)
			r.heartbeat(n)
		}
	}
}

func (r *sickRun) heartbeat(n *node) {
	r.controller.heartbeat(n)
	if s, found := r.demotions.judge.Heartbeat(r.controller.newest(), &meta.Heartbeat{Broker: n.id, Epoch: n.epoch, SentAt: r.now}, r.now); found && r.demoting {
		r.demotions.reports = append(r.demotions.reports, s)
	}
}

func (r *sickRun) runController() {
	c, d := &r.controller, r.demotions
	for ; len(d.reports) > 0; d.reports = d.reports[1:] {
		d.decide(&d.reports[0])
	}
	if r.now%100 == 0 {
		rs, err := d.judge.Review(c.newest(), r.demoting, demotion.Time{Now: r.now, Wall: r.now}, &c.rules)
		d.commit("review of demotions", rs, err)
	}
	c.notice()
	for _, n := range r.nodes {
		for n.runs() && len(n.requests) > 0 {
			ask := n.requests[0]
			n.requests = n.requests[1:]
			ask.change.Of.ISRAnswered(ask.change, c.decide(ask), true)
			r.did(true)
		}
	}
}

// Commits go on while one broker is sick, and nothing is lost. Without demotions the same run must
// break that invariant, or it would prove nothing.
func TestCommitsGoOnWhileAMajorityIsWell(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	for _, s := range sicknesses {
		t.Run(s.name, func(t *testing.T) {
			o := Options{Seed: *seed}
			if *story {
				o.Trace = os.Stdout
			}
			for runs := effort.Pick(1, 40); runs > 0; o.Seed++ {
				if !demotes(o.Seed) {
					continue
				}
				runs--
				if v := runSick(s, o, true); v != nil {
					t.Fatalf("%v\n-sim.story -sim.seed %d prints the story", v, o.Seed)
				}
				if v := runSick(s, Options{Seed: o.Seed}, false); v == nil || !strings.HasPrefix(v.What, tooLong) {
					t.Fatalf("seed %d without demotions: %v, want a violation of %q", o.Seed, v, tooLong)
				}
			}
		})
	}
}
