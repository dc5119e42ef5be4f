package demotion

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
)

// delay reports a follower that has been late for so many ms until now.
func (c *cluster) delay(node int32, ms int64) {
	c.Helper()
	s := c.suspicion(node, meta.DemotedFromISRs)
	s.Late = ms
	c.report(s)
}

// demotedShare calls step every 100 ms, and returns the share of that time in which some node was demoted.
func (c *cluster) demotedShare(ms int64, step func(at int64)) float64 {
	demoted := int64(0)
	for at := int64(0); at < ms; at += 100 {
		step(at)
		c.pass(100)
		if slices.ContainsFunc(c.im.Demotions(), meta.Demotion.Active) {
			demoted += 100
		}
	}
	return float64(demoted) / float64(ms)
}

func TestIsolatedDelaysKeepTheCopies(t *testing.T) {
	for _, x := range []struct {
		late, every int64
		most        float64
	}{{150, 20_000, 0}, {210, 4000, 0}, {400, 20_000, 0.05}, {400, 4000, 0.1}, {900, 5000, 0.1}} {
		c := three(t, 2)
		share := c.demotedShare(600_000, func(at int64) {
			if at%x.every == 0 {
				c.delay(3, x.late)
			}
		})
		if share > x.most {
			t.Errorf("with a delay of %d ms every %d ms, a node is demoted for %.2f of the time", x.late, x.every, share)
		}
	}
}

func TestALongDelayDemotesUntilTheNodeHasCaughtUp(t *testing.T) {
	c := three(t, 2)
	c.delay(3, 70)
	c.expectSteps(0, 0, 0)
	c.pass(longDelay - 70)
	c.delay(3, longDelay)
	for range 20 {
		c.pass(500)
		c.expectSteps(0, 0, 1)
		c.delay(3, 0)
	}
	c.pass(delayEndsAfter)
	c.delay(3, 0) // a report that was on its way
	c.expectSteps(0, 0, 0)
	c.pass(forgetAfter)
	if all := c.im.Demotions(); all != nil {
		t.Fatalf("an hour later the image has %+v", all)
	}
}

func TestRepeatedDelaysKeepANodeOut(t *testing.T) {
	c := three(t, 2)
	c.delay(3, 70)
	c.delay(3, 75) // another leader has seen the same delay
	c.pass(2000)
	c.expectSteps(0, 0, 0)
	for range 5 {
		c.delay(3, 70)
		c.pass(Period - 1)
		c.expectSteps(0, 0, 1)
	}
	c.pass(1)
	c.expectSteps(0, 0, 0)
}

func TestManyPartitionsMakeRoundTripsRare(t *testing.T) {
	c := newCluster(t, 3, 2, slices.Repeat([][]int32{{1, 2, 3}}, 10_000)...)
	for range 10 {
		c.delay(3, 400)
		c.pass(1000)
		c.pass(11_000)
	}
	if count := c.im.Demotion(3).Count; count != 2 {
		t.Fatalf("%d demotions in two minutes", count)
	}
	c.delay(3, 400)
	c.pass(1000)
	c.pass(11_000)
	c.expectSteps(0, 0, 0)
	c.delay(3, stopped)
	c.expectSteps(0, 0, 1)
}

// Each lost packet delays a follower or a heartbeat by one retransmission.
func TestPacketLossIsNoSickness(t *testing.T) {
	for _, perSecond := range []float64{0.02, 0.05, 0.2, 0.5} {
		c := three(t, 2)
		r := rand.New(rand.NewPCG(effort.Seed(t), 1))
		var unsent [4][]meta.Heartbeat
		share := c.demotedShare(3_600_000, func(int64) {
			for id := int32(1); id <= 3; id++ {
				if r.Float64() < perSecond/10 {
					c.delay(id, 75)
				}
				unsent[id] = append(unsent[id], meta.Heartbeat{Broker: id, Epoch: EpochOf(c.im, id), SentAt: c.now})
				if r.Float64() < perSecond/10 {
					continue
				}
				for ; len(unsent[id]) > 0; unsent[id] = unsent[id][1:] {
					if s, found := c.judge.Heartbeat(c.im, &unsent[id][0], c.now); found {
						t.Fatalf("%v delays a second: leaders move because %s", perSecond, s.Evidence)
					}
				}
			}
		})
		if share > 0.1 {
			t.Errorf("%v delays a second and node: demoted for %.3f of the time", perSecond, share)
		}
	}
}

func TestADemotionLeavesASecondRack(t *testing.T) {
	c := newCluster(t, 5, 2, []int32{1, 2, 3}, []int32{1, 5, 3}, []int32{1, 4, 3}, []int32{1, 2, 5, 4, 3})
	rs := []meta.Record{meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.HandoverLevel}}
	for i, rack := range []string{"a", "a", "b", "b", "c"} {
		rs = append(rs, meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: int32(i + 1), Rack: rack}})
	}
	c.commit(rs, nil)
	c.delay(3, 400)
	c.expect("1[1 2 3] 1[1 5] 1[1 4] 1[1 2 5 4]")
	for id := range int32(2) {
		c.commit(meta.FenceBroker(c.im, id+1, EpochOf(c.im, id+1), &c.rules))
	}
	c.expect("3[3] 5[5] 4[4] 5[5 4]")
}

func TestOnlyABlockedLeaderIsReplacedWithoutAHandover(t *testing.T) {
	c := three(t, 2)
	c.commit([]meta.Record{meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.HandoverLevel}}, nil)
	s := c.suspicion(3, meta.DemotedFromLeading)
	c.report(s)
	c.expect("1[1 2] 2[2 1] 3[3 1 2]")
	s.Blocked = true
	c.report(s)
	c.expect("1[1 2] 2[2 1] 1[1 2]")
}

func TestOneRetransmissionOnALongPathIsNoSickness(t *testing.T) {
	for _, rtt := range []int64{20, 30, 40, 60, 80} {
		for _, otherRTT := range []int64{2, rtt} {
			for took, want := range map[int64]meta.DemotionStep{210 + 3*rtt: 0, 1200: meta.DemotedFromISRs} {
				b, c := newBench(t), three(t, 2)
				b.watch.o.Report = func(s Suspicion) {
					c.now = b.now
					s.Epoch = EpochOf(c.im, s.Node)
					c.report(&s)
				}
				b.writeFor(5000, 1, otherRTT, rtt)
				b.write(1, otherRTT, took)
				if got := c.im.Demotion(3).Step; got != want {
					t.Errorf("round trips of %d and %d ms, and one record in %d ms: step %d, want %d", otherRTT, rtt, took, got, want)
				}
			}
		}
	}
}
