package sim

import (
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// These runs have the clock of sick_test.go. The disk of one broker stalls at regular times, and a seed
// adds random stalls and pauses of all brokers. All times are in ms.
const (
	stallFor   = 200
	stallEvery = 1950
	stalls     = 8
	sendEvery  = 20
	lateAfter  = 50
	// chanceLate is the number of records that another order of the same events may put over that limit.
	chanceLate = 2
)

// stallRun is a world with such stalls, and a producer that follows the leader at once.
type stallRun struct {
	*sickRun
	faults  *rand.Rand // has no other use, so that the faults do not depend on the demotions
	stuckTo [Most + 1]int64
	pending []*pendingRecord
	late    int // records that have waited for more than lateAfter
}

type pendingRecord struct {
	due         int64
	leaderEpoch int32 // the epoch in which it was last sent
}

// countLateRecords returns the number of records that have waited for more than lateAfter.
func countLateRecords(o Options, demoting bool) (int, *Violation) {
	w := &world{o: o, r: rand.New(rand.NewPCG(o.Seed, 1)), now: 1_000_000, hash: fnv.New64a()}
	w.policy = policy{durability: "fsync", replicas: 3, minISR: 2, largeSegments: true, lagMax: 30_000}
	w.assemble(Fewest)
	defer w.end()
	w.begin()
	for _, n := range w.nodes {
		n.watch.Enable(demoting)
	}
	w.check.unclean, w.check.off = true, true // other runs check the records, which takes most of their time
	r := &stallRun{faults: rand.New(rand.NewPCG(o.Seed, 3))}
	r.sickRun = &sickRun{world: w, demoting: demoting, roles: w.controller.partition().Replicas, arrivals: map[*conn]*[2][]int64{}}
	r.start = w.now + 2000 + stepMs*r.faults.Int64N(500)
	sick, noise := r.roles[r.faults.IntN(3)], r.faults.IntN(4)
	for ; r.now < r.start+stalls*stallEvery && r.failure == nil; r.now += stepMs {
		r.stall(sick, noise)
		r.send()
		r.runStreams()
		r.runBrokers()
		r.runController()
	}
	return r.late + len(r.pending), w.failure
}

// stall stops the disk of the sick broker when that is due. noise is the number of other faults in four
// seconds.
func (r *stallRun) stall(sick int32, noise int) {
	if r.now >= r.start && (r.now-r.start)%stallEvery == 0 {
		r.stuckTo[sick] = max(r.stuckTo[sick], r.now+stallFor)
	}
	if r.faults.IntN(4000/stepMs) < noise {
		n, end := r.nodes[r.faults.IntN(len(r.nodes))], r.now+20+r.faults.Int64N(300)
		r.tell("broker %d has a fault for %d ms", n.id, end-r.now)
		if r.faults.IntN(2) == 0 {
			n.paused = max(n.paused, end)
		} else {
			r.stuckTo[n.id] = max(r.stuckTo[n.id], end)
		}
	}
	for _, n := range r.nodes {
		r.ailments[n.id] = 0
		if r.now < r.stuckTo[n.id] {
			r.ailments[n.id] = stuckDisk
		}
	}
}

// send adds a record when one is due, and sends each record that the present leader has not got.
func (r *stallRun) send() {
	if r.now%sendEvery == 0 {
		r.pending = append(r.pending, &pendingRecord{due: r.now, leaderEpoch: -1})
	}
	leader := r.controller.partition().Leader
	if leader == meta.NoLeader {
		return
	}
	epoch, leads := r.node(leader).leads()
	for _, x := range slices.Clone(r.pending) {
		if !leads || x.leaderEpoch == epoch {
			continue
		}
		x.leaderEpoch = epoch
		batch, _ := r.build(record.BuildOptions{})
		r.node(leader).append(batch, true, func(engine.Appended) { r.acknowledge(x) })
		r.did(true)
	}
}

func (r *stallRun) acknowledge(x *pendingRecord) {
	if i := slices.Index(r.pending, x); i >= 0 {
		r.pending = slices.Delete(r.pending, i, i+1)
		if x.due >= r.start && r.now-x.due > lateAfter {
			r.late++
		}
	}
}

// A demotion may hit the wrong broker, or come too late to help. It must still not delay more records
// than the stalls would.
func TestDemotionsDoNoHarmBesideRepeatedStalls(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	o := Options{Seed: *seed}
	if *story {
		o.Trace = os.Stdout
	}
	for runs := effort.Pick(1, 40); runs > 0; o.Seed++ {
		if !demotes(o.Seed) {
			continue
		}
		runs--
		with, v := countLateRecords(o, true)
		without, other := countLateRecords(Options{Seed: o.Seed}, false)
		if v != nil || other != nil {
			t.Fatalf("seed %d with demotions: %v; without: %v", o.Seed, v, other)
		}
		t.Logf("seed %d: %d late records with demotions, and %d without", o.Seed, with, without)
		if with > without+chanceLate {
			t.Errorf("demotions have done harm; -sim.story -sim.seed %d prints the story", o.Seed)
		}
	}
}
