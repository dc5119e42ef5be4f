package sim

import (
	"errors"
	"flag"
	"os"
	"reflect"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/effort"
)

var (
	hours = flag.Float64("sim.hours", effort.Pick(0.1, 0.2), "how long to play, in hours of the simulated clusters")
	seed  = flag.Uint64("sim.seed", 1, "the first seed")
	story = flag.Bool("sim.story", false, "play that seed alone and print its story")
)

// A world leaves much garbage and little live memory, so the default collects very often.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}

func TestSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	if *story {
		if _, err := Run(Options{Seed: *seed, Trace: os.Stdout}); err != nil {
			t.Fatal(err)
		}
		return
	}
	begin := time.Now()
	all, err := Play(t.Context(), Options{Seed: *seed}, time.Duration(*hours*float64(time.Hour)))
	var v *Violation
	if errors.As(err, &v) {
		t.Fatalf("%v\n%s prints the story", err, v.Replay())
	}
	if err != nil {
		t.Fatal(err)
	}
	took := time.Since(begin).Seconds()
	t.Logf("%.2f simulated hours in %.1f s, %.0f times as fast as time: %d worlds, %d events, trace hash %016x", float64(all.Simulated)/3.6e6, took,
		float64(all.Simulated)/1000/took, all.Worlds, all.Events, all.Hash)
	for more := all.Last + 1; more < all.Last+400 && len(unreached(all.Quorum, rareCases(all))) > 0; more++ {
		r, err := Run(Options{Seed: more})
		if err != nil {
			t.Fatal(err)
		}
		all.add(&r)
	}
	t.Logf("%+v", all)
	if all.Committed == 0 || all.Acked == 0 || all.Read == 0 || all.Crashes == 0 || all.Disks == 0 || all.Cuts == 0 || all.Errors == 0 || all.Full == 0 ||
		all.Pauses == 0 || all.Moves == 0 || all.Unclean == 0 || all.BuffersLost == 0 || all.OnlyInJournal == 0 || all.ModeChanges == 0 ||
		all.Outages == 0 || all.Demotions == 0 || all.Additional == 0 || all.Most < Most {
		t.Error("what the checks are for did not come up")
	}
	if all.Submitted == 0 || all.Unfinished == 0 || all.CrashesInWrite == 0 {
		t.Errorf("%d writes were submitted, %d were cut short, and %d met a crash", all.Submitted, all.Unfinished, all.CrashesInWrite)
	}
	for _, name := range unreached(all.Quorum) {
		t.Errorf("no seed with separate controllers has reached the case %s", name)
	}
}

func rareCases(all Sum) any {
	return struct{ BuffersLost, OnlyInJournal, CrashesInWrite int }{all.BuffersLost, all.OnlyInJournal, all.CrashesInWrite}
}

// unreached returns the names of the counters that are zero. Each change of the code gives the seeds other
// events, so a test goes on with further seeds until the rare cases have come up.
func unreached(counters ...any) (names []string) {
	for _, c := range counters {
		for field, n := range reflect.ValueOf(c).Fields() {
			if n.IsZero() {
				names = append(names, field.Name)
			}
		}
	}
	return names
}

// Seeds that something was found with. A change of the code may tell them another story.
func TestSeedsOfBugs(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	for _, o := range []Options{
		{Seed: 7000099, Nodes: 6},                 // an empty log that began inside the leader's first batch
		{Seed: 9103424, Nodes: 5},                 // two disks that failed in one event took what was not synced
		{Seed: 901098, Nodes: 7},                  // a cut of a log failed while nobody looked
		{Seed: 10100349, Nodes: 7},                // a replica came to a disk after its failure, and had been flushed there before
		{Seed: 6000004374, Nodes: 6},              // the marks of a log whose folder was gone could not be lowered, and nobody heard
		{Seed: 200487, Nodes: 5},                  // a leader that was alone raised its high watermark after its disk had failed
		{Seed: 271404, Nodes: 5},                  // the error of the read at the end of direct writes was ignored
		{Seed: 322, Nodes: 6},                     // a failed read, which the broker repeated, counted as a loss of unsynced data
		{Seed: 28392, Nodes: 3},                   // the older disk of a linked replica was truncated without a copy after an unclean election
		{Seed: 1518, Nodes: 5},                    // a leader with a failed disk handed over to two replicas that had flushed its log
		{Seed: 139895, Nodes: 5, AllButOne: true}, // a short log was elected while the complete one was on a failed disk
		{Seed: 139174, Transactions: true},        // a replaced coordinator fenced a producer, which is no violation
		{Seed: 141180, Nodes: 3, AllButOne: true}, // a start on an old image of the metadata removed the marker of a lost end
	} {
		if _, err := Run(o); err != nil {
			t.Error(err)
		}
	}
}

// A failing seed is worth something only if it fails again, on any machine.
func TestSameSeedSameStory(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	play := func(seed uint64, processors int) Result {
		runtime.GOMAXPROCS(processors)
		r, err := Run(Options{Seed: seed, Transactions: seed%2 == 0})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	other := uint64(0)
	for seed := uint64(1); seed <= effort.Pick[uint64](3, 10); seed++ { // 3, 5 and 10 have a bucket; 2, 5 and 8 separate controllers
		a, b := play(seed, 1), play(seed, 4)
		if a != b {
			t.Errorf("seed %d: %+v, then %+v", seed, a, b)
		}
		if a.Hash == other {
			t.Errorf("seed %d has the story of another", seed)
		}
		other = a.Hash
	}
}

// Transactions need more events in the same time, so they get an eighth of it.
func TestTransactions(t *testing.T) {
	if testing.Short() {
		t.Skip("the simulation runs one goroutine at a time")
	}
	if *story {
		if _, err := Run(Options{Seed: *seed, Transactions: true, Trace: os.Stdout}); err != nil {
			t.Fatal(err)
		}
		return
	}
	begin := time.Now()
	all, err := Play(t.Context(), Options{Seed: *seed, Transactions: true}, time.Duration(*hours/8*float64(time.Hour)))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%.2f simulated hours in %.1f s: %d worlds, %d events, %d transactions committed, %d aborted and %d left by their producers, trace hash %016x",
		float64(all.Simulated)/3.6e6, time.Since(begin).Seconds(), all.Worlds, all.Events, all.TxnsCommitted, all.TxnsAborted, all.TxnsLeft, all.Hash)
	if all.TxnsCommitted == 0 || all.TxnsAborted == 0 || all.TxnsLeft == 0 || all.Handovers == 0 || all.TaskHandovers == 0 ||
		all.Shared == 0 || all.Checkpoints == 0 || all.ClockSteps == 0 || all.Read == 0 || all.Crashes == 0 || all.Epochs == 0 {
		t.Errorf("what the checks are for did not come up: %+v", all)
	}
}
