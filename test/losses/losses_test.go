// Package losses checks what replicas, backups, cluster links and mirrors do with lost records:
//
//	Each committed offset above the log start has its record, was compacted, is reported as
//	damage, or lies in a filler. Only retention and trim move the start. No copy gives up a record
//	for a filler without consent.
//
// The tools speak Kafka's protocol, so the deterministic simulator cannot host them. A run
// therefore starts two clusters in the test process: a source, and the target of its links. Each
// topic of the source has one partition and a story (stories_test.go), which is either written down
// or chosen by the seed. All stories advance together in rounds, so that they share the restarts:
//
//  1. While the nodes are stopped, files are removed, corrupted and repaired.
//  2. The source starts. Operators accept losses, trim and move, and producers write.
//  3. The links, the backup and the mirror bring their copies up to date.
//
// After steps 1 and 2 each replica is compared with the ledger of acknowledged records, and after
// step 3 each copy. In the end each link is asked for a promotion. The checks (ledger_test.go) know
// only the ledger, the bytes that the faults have left, and what a client can see. They repeat none
// of the rules by which the tools decide.
//
// The seed chooses the stories and the replicas, but not the timing. -story selects topics by name.
package losses

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

var (
	selected = flag.String("story", "", "regular expression for the names of the topics")
	showLogs = flag.Bool("logs", false, "print the logs of the nodes after a failure")
)

func TestSingleNode(t *testing.T) { runSeeds(t, 1) }

func TestCluster(t *testing.T) { runSeeds(t, 3) }

// runSeeds gives the written stories to the first seed.
func runSeeds(t *testing.T, nodes int) {
	t.Parallel()
	names, err := regexp.Compile(*selected)
	must(t, err)
	first := effort.Seed(t)
	for seed := first; seed < first+effort.Pick[uint64](1, 8); seed++ {
		stories := randomStories(seed, nodes, effort.Pick(2, 24))
		if seed == first {
			const mostLinks = 32 // each story has a link
			stories = append(writtenStories(nodes), stories...)
			stories = stories[:min(len(stories), mostLinks)]
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &world{source: newCluster(t, nodes), target: newCluster(t, nodes), dir: t.TempDir()}
			for _, s := range stories {
				if names.MatchString(s.name) {
					w.topics = append(w.topics, newTopic(w, s, seed))
				}
			}
			w.run(t)
		})
	}
}

// world is the state of one run.
type world struct {
	source, target *cluster
	dir            string // has the backup, the mirror and the older copy of a node
	topics         []*topic
}

const (
	storyRounds = 3
	// In restoreRound a cluster gets restoredNode back as it was before the first fault. A log
	// whose only replica returns to an older state reuses offsets, which the invariant leaves out.
	// So single replicas avoid that node, and the source has no other fault in that round.
	restoreRound = 2
	restoredNode = 3
)

func (w *world) run(t *testing.T) {
	w.source.start(t)
	w.target.start(t)
	w.each(t, "create", (*topic).create)
	w.copyAll(t)
	for round := range storyRounds {
		w.target.stop(t)
		w.play(t, round, afterCopies)
		w.source.stop(t)
		w.each(t, "repair offline partitions", (*topic).repairOffline)
		w.restoreNode(t, round)
		w.play(t, round, whileStopped)
		w.each(t, "read the files", (*topic).noteSurvivors)

		w.source.start(t)
		// In the other rounds the links see only the state after the operators have acted.
		early := round%2 == 1
		if early {
			w.target.start(t)
		}
		w.each(t, fmt.Sprint("replicas after restart ", round), (*topic).checkReplicas)
		w.play(t, round, atSource)
		if !early {
			w.target.start(t)
		}
		w.play(t, round, atTarget)
		w.copyAll(t)
	}
	w.each(t, "accept all losses", func(p *topic, t *testing.T) {
		p.accept(t, w.source)
		p.write(t, 1)
	})
	w.copyAll(t)
	w.backUp(t, true)
	w.each(t, "promote", (*topic).promote)
}

// play runs the steps of a round that belong to one phase.
func (w *world) play(t *testing.T, round int, when phase) {
	w.each(t, fmt.Sprint("round ", round, " ", when), func(p *topic, t *testing.T) {
		for _, s := range p.story.steps(round) {
			if s.phase() == when {
				p.play(t, s)
			}
		}
	})
}

func (w *world) restoreNode(t *testing.T, round int) {
	if len(w.source.dirs) < restoredNode {
		return
	}
	dir, older := w.source.dirs[restoredNode-1], filepath.Join(w.dir, "older")
	switch round {
	case 0:
		must(t, os.CopyFS(older, os.DirFS(dir)))
	case restoreRound:
		must(t, os.RemoveAll(dir))
		must(t, os.Rename(older, dir))
	}
}

func (w *world) copyAll(t *testing.T) {
	w.each(t, "replicas", (*topic).checkReplicas)
	w.backUp(t, false)
	w.mirror(t)
	w.each(t, "link", (*topic).checkLink)
}

// each runs a subtest for each topic, all at the same time, because they mostly wait. A topic that
// fails leaves the run.
func (w *world) each(t *testing.T, name string, do func(*topic, *testing.T)) {
	var running sync.WaitGroup
	for _, p := range w.topics {
		if p.failed {
			continue
		}
		running.Go(func() {
			p.failed = !t.Run(name+": "+p.name, func(t *testing.T) {
				logAfterFailure(t, "the story of %d replicas with cleanup.policy=%s: %s", p.story.replicas, p.story.policy, p.story.text)
				do(p, t)
			})
		})
	}
	running.Wait()
}

func logAfterFailure(t *testing.T, format string, args ...any) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf(format, args...)
		}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
