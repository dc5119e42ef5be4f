//go:build linux

// Package audit checks that no client delays another. It builds one large node of the real binary,
// and sends it each API in its largest ordinary form while bystanders repeat small requests.
//
// Each case is judged by CPU time, because the wall clock mostly shows the disk and the machine:
//
//   - The p99.9 of the turns of the event loops must be below turnLimit.
//   - The wait of each bystander must be below its limit. This finds a single long turn among
//     thousands of short ones, and the queues of workers and coordinators, which are not turns.
//
// `make audit` passes -large. Without that flag the node is tiny and no time is judged, so the test
// only proves that each API has a case and that the node accepts its requests.
package audit

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

var (
	large    = flag.Bool("large", false, "build the node in its full size, and judge the times")
	profiles = flag.String("profiles", "", "store CPU profiles of each case in this directory")
)

// turnLimit is the limit for the p99.9 of the CPU time of the turns in a case.
const turnLimit = 5 * time.Millisecond

// size returns n for the large node, and a small number otherwise.
func size(n int) int {
	if *large {
		return n
	}
	return max(2, n/500)
}

// auditCase is one kind of work that must not delay the bystanders.
type auditCase struct {
	// name begins with the API that the case covers, if any. A variant follows after a hyphen.
	name string
	// prepare does everything that is not measured, and returns the load. It is called for all rounds
	// before the first load runs.
	prepare func(r *round) (load func())
}

func (c auditCase) api() string {
	api, _, _ := strings.Cut(c.name, "-")
	return api
}

// round is one repetition of a case.
type round struct {
	*node
	*conn
	t     *testing.T
	index int
	name  string // a name for topics, groups and other resources that no other round uses
}

// sends returns a load that sends the requests on one connection, without waiting between them.
func (r *round) sends(requests ...kmsg.Request) func() {
	return func() { r.askAll(requests) }
}

func TestAudit(t *testing.T) {
	n := startNode(t)
	repeated := slices.Concat(recordCases, topicCases, groupCases, shareCases, transactionCases, securityCases, clusterCases, pageCases)
	all := slices.Concat(repeated, longCases)
	for key := range n.versions {
		api := kmsg.NameForKey(key)
		if !slices.ContainsFunc(all, func(c auditCase) bool { return c.api() == api }) {
			t.Errorf("the node advertises %s (key %d), which has no case", api, key)
		}
	}
	n.fill(t)
	bystanders := newBystanders(t, n)
	table := []string{heading(bystanders)}
	for i, c := range all {
		rounds := 1
		if *large && i < len(repeated) {
			rounds = 3
		}
		t.Run(c.name, func(t *testing.T) {
			result := measure(t, n, bystanders, c, rounds)
			table = append(table, result.row())
			if *large {
				result.judge(t)
			}
		})
	}
	t.Log("\n" + strings.Join(table, "\n"))
}

// result has the figures of one case.
type result struct {
	name       string
	cpu        time.Duration // CPU time of the node in a round, including that for the bystanders
	turns      turns
	bystanders []*bystander
	waits      [][]time.Duration // for each bystander, the longest wait in each round in ascending order
}

func measure(t *testing.T, n *node, bystanders []*bystander, c auditCase, rounds int) result {
	var loads []func()
	for i := range rounds {
		r := &round{node: n, conn: n.dial(t), t: t, index: i, name: fmt.Sprintf("%s%s.%d", prefix, c.name, i)}
		loads = append(loads, c.prepare(r))
	}
	n.awaitQuiet()
	res := result{name: c.name, bystanders: bystanders, waits: make([][]time.Duration, len(bystanders))}
	before := n.scrapeTurns(t)
	stopProfiles := func() {}
	if *profiles != "" {
		stopProfiles = startProfiles(t, n, filepath.Join(*profiles, c.name))
	}
	defer stopProfiles()
	cpuBefore := n.cpu()
	n.sent.Clear()
	for _, load := range loads {
		waits := beside(t, bystanders, func() {
			load()
			n.awaitQuiet() // a deletion or a new metadata image causes work after the response
		})
		for i, longest := range waits {
			res.waits[i] = append(res.waits[i], longest)
			slices.Sort(res.waits[i])
		}
	}
	res.cpu = (n.cpu() - cpuBefore) / time.Duration(rounds)
	stopProfiles()
	res.turns = n.scrapeTurns(t).since(before)
	for key := range n.versions {
		if _, sent := n.sent.Load(key); !sent && kmsg.NameForKey(key) == c.api() {
			t.Errorf("the load has sent no %s request", c.api())
		}
	}
	return res
}

// startProfiles stores CPU profiles of the node in numbered files until stop is called. The node
// needs the length of a profile in advance, so each covers one second.
func startProfiles(t *testing.T, n *node, stem string) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; i == 0 || !stopped.Load(); i++ {
			profile, err := brokertest.Page(n.Admin, "/debug/pprof/profile?seconds=1", wait.Limit)
			if err == nil {
				err = os.WriteFile(fmt.Sprintf("%s.%d.pprof", stem, i), []byte(profile), 0o644)
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	return func() {
		stopped.Store(true)
		running.Wait()
	}
}

// wait returns the median of a bystander's longest wait in each round.
func (r result) wait(bystander int) time.Duration {
	return r.waits[bystander][len(r.waits[bystander])/2]
}

func (r result) judge(t *testing.T) {
	if bound := r.turns.quantile(0.999); bound > turnLimit.Seconds() {
		t.Errorf("the p99.9 of the turns is in the bucket up to %g ms of CPU; the limit is %v", bound*1000, turnLimit)
	}
	for i, b := range r.bystanders {
		limit := b.limit
		if len(r.waits[i]) == 1 { // without a median, a single pause of the machine counts
			limit = max(limit, singleRoundLimit)
		}
		if limit = max(limit, explainedLimit(r.name)); r.wait(i) > limit {
			t.Errorf("the bystander %s waits for %v of CPU; the limit is %v", b.name, r.waits[i], limit)
		}
	}
}

// explainedLimit returns the wait that a case may cause for a known reason, or 0.
func explainedLimit(name string) time.Duration {
	switch {
	// A batch is one frame, one checksum and one write, so 50 MB are not handled in steps.
	case name == "Produce-large":
		return singleRoundLimit
	// A report on 20,000 groups computes on goroutines of its own, which together with the garbage
	// collector can occupy both threads. An event loop then waits for Go's scheduler, which preempts
	// after 10 ms. The limit of the turns still shows that the loops do none of this work.
	case slices.ContainsFunc(pageCases, func(c auditCase) bool { return c.name == name }):
		return 100 * time.Millisecond
	}
	return 0
}

func heading(bystanders []*bystander) string {
	line := fmt.Sprintf("%-42s %7s %7s %7s %7s", "case (times in ms of CPU)", "node", "turns", "p99.9<=", "top<=")
	for _, b := range bystanders {
		line += fmt.Sprintf(" %9s", b.name)
	}
	return line + "   longest"
}

func (r result) row() string {
	line := fmt.Sprintf("%-42s %7d %7.0f %7.3g %7.3g", r.name, r.cpu.Milliseconds(), r.turns.count(), 1000*r.turns.quantile(0.999), 1000*r.turns.quantile(1))
	for i := range r.bystanders {
		line += fmt.Sprintf(" %9.1f", 1000*r.wait(i).Seconds())
	}
	return line + fmt.Sprintf(" %9.1f", 1000*slices.Max(slices.Concat(r.waits...)).Seconds())
}
