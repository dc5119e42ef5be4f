package crash

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
)

var small = "1048576"

// survive runs an idempotent producer with acks=all and calls strike n times at random moments. No
// acknowledged record may be lost, duplicated or moved. The topic uses the default durability,
// fsync.
func survive(t *testing.T, r *rand.Rand, nodes []*node, n int, strike func(i int)) {
	t.Helper()
	surviveAfter(t, r, nodes, n, func(p *producer) {
		if r.IntN(3) == 0 { // most lives are too short for the journal
			p.awaitJournals(nodes)
			p.more(1 + r.Int64N(200))
		}
	}, strike)
}

// surviveAfter is survive with a func that waits for the state of the nodes before each strike.
func surviveAfter(t *testing.T, r *rand.Rand, nodes []*node, n int, prepare func(p *producer), strike func(i int)) {
	t.Helper()
	brokertest.StartAll(nodes...)
	settings := map[string]*string{"segment.bytes": &small}
	two := "2"
	if len(nodes) > 1 {
		settings["min.insync.replicas"] = &two
	}
	createTopic(t, nodes, settings)
	p := newProducer(t, nodes, [partitions]int64{})
	var took []time.Duration
	for i := range n {
		p.more(1 + r.Int64N(200))
		prepare(p)
		// any moment between two acknowledgements
		time.Sleep(time.Duration(r.IntN(2000)) * time.Microsecond)
		began := time.Now()
		strike(i)
		took = append(took, time.Since(began))
	}
	p.end()
	records := verify(t, nodes, p.sent)
	brokertest.StopAll(nodes...)
	slices.Sort(took)
	t.Logf("%d times; %d records acknowledged, each there once and in order; until all serve again: median %s, longest %s", n, records,
		took[n/2].Round(time.Millisecond), took[n-1].Round(time.Millisecond))
}

// midRecovery waits for a random time in which a node starts and recovers its logs. On a busy
// machine the start takes longer, and so does the wait.
func midRecovery(r *rand.Rand, b *node) {
	length := min(max(b.Startup, 50*time.Millisecond), 250*time.Millisecond)
	time.Sleep(time.Duration(r.Float64() * float64(length)))
}

func TestPowerCuts(t *testing.T) {
	needDisks(t)
	t.Parallel()
	for kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			rounds(t, *cuts, perRound, func(t *testing.T, _, n int) {
				r := random(t)
				d := newDisk(t, kind, 512)
				nodes := newNodes(t, []string{filepath.Join(d.at, "data")})
				survive(t, r, nodes, n, func(i int) {
					d.powerCut(r, nodes[0], i%2 == 1)
					if i%4 >= 2 { // the second cut hits the recovery from the first one
						nodes[0].Start()
						midRecovery(r, nodes[0])
						d.powerCut(r, nodes[0], i%2 == 1)
					}
					nodes[0].StartAndAwait()
				})
			})
		})
	}
}

// One, two or all three machines of a cluster lose their power at the same time.
func TestPowerCutsOfThree(t *testing.T) {
	needDisks(t)
	t.Parallel()
	rounds(t, *cuts, perRound, func(t *testing.T, _, n int) {
		r := random(t)
		var disks []*disk
		var dirs []string
		for _, kind := range []string{"ext4", "xfs", "ext4 without journal"} {
			d := newDisk(t, kind, 512)
			disks, dirs = append(disks, d), append(dirs, filepath.Join(d.at, "data"))
		}
		nodes := newNodes(t, dirs)
		survive(t, r, nodes, n, func(cut int) {
			hit := r.Perm(3)[:1+r.IntN(3)]
			for _, i := range hit {
				freeze(nodes[i])
				disks[i].cut(r, cut%2 == 1)
			}
			for _, i := range hit {
				nodes[i].Kill()
			}
			reboot(r)
			for _, i := range hit {
				disks[i].back()
				nodes[i].Start()
			}
			for _, i := range hit {
				nodes[i].AwaitReady()
			}
		})
	})
}

// flushedWithin is the limit for the durability `replicated` on a single node: a power cut may lose
// only records that were acknowledged within such a time. With a slow disk this time may end before
// the cut, while later records still wait for their acknowledgement.
const flushedWithin = 50 * time.Millisecond

// In replicated mode a power cut on a single node may lose the last acknowledged records. The
// broker then reports a possible loss. The size of the loss depends on the speed of the machine, so
// only the full level limits it, and no other test runs at the same time.
func TestPowerCutsReplicated(t *testing.T) {
	needDisks(t)
	rounds(t, *cuts, perRound, func(t *testing.T, _, n int) {
		r := random(t)
		d := newDisk(t, "ext4", 512)
		nodes := newNodes(t, []string{filepath.Join(d.at, "data")})
		nodes[0].StartAndAwait()
		replicated := "replicated"
		createTopic(t, nodes, map[string]*string{"segment.bytes": &small, "millrace.durability": &replicated})
		admin := kadm.NewClient(newClient(t, nodes))
		var end [partitions]int64
		var lost, records int64
		// for each cut: the time in which the lost records were acknowledged, and the age of the
		// first of them
		var spans, ages []time.Duration
		for i := range n {
			p := newProducer(t, nodes, end)
			p.more(100 + r.Int64N(300))
			at := time.Now()
			d.powerCut(r, nodes[0], i%2 == 1)
			p.abandon()
			nodes[0].StartAndAwait()
			if told := said(nodes[0], "its page cache may be lost"); told != i+1 {
				t.Fatalf("after %d power cuts the broker has told of %d", i+1, told)
			}
			ends, err := admin.ListEndOffsets(bounded(t), topic)
			if err != nil {
				t.Fatal(err)
			}
			span, age := time.Duration(0), time.Duration(0)
			for partition, acked := range p.acked {
				e, _ := ends.Lookup(topic, int32(partition))
				records += int64(len(acked))
				if kept := max(e.Offset-end[partition], 0); kept < int64(len(acked)) {
					gone := acked[kept:]
					lost += int64(len(gone))
					span, age = max(span, gone[len(gone)-1].Sub(gone[0])), max(age, at.Sub(gone[0]))
				}
				end[partition] = e.Offset
			}
			spans, ages = append(spans, span), append(ages, age)
		}
		verify(t, nodes, end)
		nodes[0].Stop()
		slices.Sort(spans)
		slices.Sort(ages)
		t.Logf("%d power cuts, half of them torn; %d of %d acknowledged records lost, told of each time; they had been acknowledged within: median %s, longest %s; the first of them before the cut: median %s, longest %s",
			n, lost, records, spans[n/2].Round(time.Millisecond), spans[n-1].Round(time.Millisecond), ages[n/2].Round(time.Millisecond), ages[n-1].Round(time.Millisecond))
		if effort.Full() && spans[n/2] > flushedWithin {
			t.Errorf("half of the cuts took what was acknowledged in more than %s", flushedWithin)
		}
	})
}

// kill -9 does not clear the page cache, so no record may be lost in any mode.
func TestKills(t *testing.T) {
	t.Parallel()
	rounds(t, *kills, perRound, func(t *testing.T, _, n int) { killed(t, 1, n) })
}

// One, two or all three nodes of a cluster are killed at the same time.
func TestKillsOfThree(t *testing.T) {
	t.Parallel()
	rounds(t, (*kills+3)/4, perRound, func(t *testing.T, _, n int) { killed(t, 3, n) })
}

// killed runs a cluster of the given size and kills some of its nodes n times.
func killed(t *testing.T, size, n int) {
	t.Helper()
	r := random(t)
	dir, err := os.MkdirTemp(base, "kills-")
	if err != nil {
		t.Fatal(err)
	}
	var dirs []string
	for i := range size {
		dirs = append(dirs, filepath.Join(dir, strconv.Itoa(i)))
	}
	nodes := newNodes(t, dirs)
	survive(t, r, nodes, n, func(kill int) {
		hit := r.Perm(size)[:1+r.IntN(size)]
		for _, i := range hit {
			nodes[i].Kill()
		}
		if kill%4 >= 2 { // the second kill hits the recovery from the first one
			for _, i := range hit {
				nodes[i].Start()
			}
			midRecovery(r, nodes[hit[0]])
			for _, i := range hit {
				nodes[i].Kill()
			}
		}
		for _, i := range hit {
			nodes[i].Start()
		}
		for _, i := range hit {
			nodes[i].AwaitReady()
		}
	})
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
}
