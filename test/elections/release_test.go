package elections

import (
	"bufio"
	"encoding/gob"
	"flag"
	"fmt"
	"iter"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// judge is the commit of release 0.10.0, whose decisions are the measure for later ones.
const judge = "027f72c4"

var outcomesFile = flag.String("elections.outcomes", "", "file to which TestStoreOutcomes writes")

func judgedHistories(seed uint64) iter.Seq[history] {
	return func(yield func(history) bool) {
		for _, histories := range []iter.Seq[history]{shortHistories(1, 5), survivorHistories(5), longHistories(seed, 50_000)} {
			for h := range histories {
				if !yield(h) {
					return
				}
			}
		}
	}
}

// TestStoreOutcomes is the part of the comparison that runs in the source of the release.
func TestStoreOutcomes(t *testing.T) {
	if *outcomesFile == "" {
		return
	}
	var outcomes []outcome
	for h := range judgedHistories(effort.Seed(t)) {
		outcomes = append(outcomes, h.play(nil))
	}
	f, err := os.Create(*outcomesFile)
	if err == nil {
		defer f.Close()
		err = gob.NewEncoder(f).Encode(outcomes)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// outcomesOfRelease plays the histories against the controller of the release.
func outcomesOfRelease(t *testing.T) (outcomes []outcome) {
	if exec.Command("git", "cat-file", "-e", judge+"^{commit}").Run() != nil {
		t.Skip("the release is not in this clone; git fetch --unshallow brings it")
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "outcomes")
	const script = `git -C ../.. archive "$1" | tar -x -C "$2" && cp *.go "$2/test/elections" && cd "$2" &&
		go test -vet=off -timeout 1h ./test/elections -run TestStoreOutcomes -elections.outcomes "$3"`
	if out, err := exec.Command("sh", "-c", script, "sh", judge, dir, path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		err = gob.NewDecoder(bufio.NewReader(f)).Decode(&outcomes)
	}
	if err != nil {
		t.Fatal(err)
	}
	return outcomes
}

// tally counts histories for the release and for this build.
type tally struct{ histories, lostBefore, lost, unreportedBefore, unreported, offlineBefore, offline int }

func (s *tally) add(before, now outcome) {
	one := func(holds bool) int {
		if holds {
			return 1
		}
		return 0
	}
	s.histories++
	s.lostBefore += one(before.Lost > 0)
	s.lost += one(now.Lost > 0)
	s.unreportedBefore += one(before.Lost > 0 && !before.Finding)
	s.unreported += one(now.Lost > 0 && !now.Finding)
	s.offlineBefore += one(before.TwoIntact && before.Waited == never)
	s.offline += one(now.TwoIntact && now.Waited == never)
}

func TestNoHistoryIsWorseThanWithRelease0_10_0(t *testing.T) {
	effort.OnlyFull(t, "it compiles the release, and plays 100,000 histories twice")
	outcomes := outcomesOfRelease(t)
	broken, tallies := failures{}, map[string]*tally{}
	for h := range judgedHistories(effort.Seed(t)) {
		before, now := outcomes[0], h.play(nil)
		outcomes = outcomes[1:]
		// A partition that has gone on where the release stayed offline has other logs at a later
		// fault.
		isComparable := now.Logs == before.Logs && !before.Offline
		if isComparable && now.Lost > before.Lost {
			broken.add("no more records are lost", h)
		}
		waitsLonger := now.Waited > before.Waited || now.Leaderless > before.Leaderless
		// After an earlier outage that the controllers have ended differently, the last one meets
		// another ISR.
		isComparable = isComparable && !now.SmallISR && !now.LoneCandidate
		if isComparable && waitsLonger && before.Lost == 0 {
			broken.add("no wait is longer", h)
		}
		if isComparable && now.Offline && before.Lost == 0 {
			broken.add("all nodes together go on", h)
		}
		for _, name := range []string{fmt.Sprintf("%-11v minimum %d %-14v", h.mode, min(h.minISR, 2), h.fault), "total"} {
			if tallies[name] == nil {
				tallies[name] = new(tally)
			}
			tallies[name].add(before, now)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(tallies)) {
		t.Logf("%s %+v", name, *tallies[name])
	}
	broken.report(t)
}
