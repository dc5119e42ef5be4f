package replica

import (
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

func (x *watchedPair) mark(h meta.Handover) {
	x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: meta.LeaderUnchanged, Handover: &h})
}

// expectAppend appends a record with acks=1.
func (x *watchedPair) expectAppend(want error) {
	x.t.Helper()
	var b record.Builder
	b.Reset(record.BuildOptions{})
	b.Add(1000, nil, []byte("x"))
	_, batch, err := b.Build(nil)
	if err == nil {
		_, _, err = x.partition(1).Append(batch, AppendOptions{Now: 1000}, nil)
	}
	if err != want {
		x.t.Fatalf("the append returns %v, want %v", err, want)
	}
}

func TestAStalledFollowerDelaysAHandoverButNoProducer(t *testing.T) {
	x := newWatchedPair(t, "2")
	x.expectAppend(nil)
	x.mark(meta.HandoverToPreferred)
	x.settle()
	x.expectAppend(nil)
	x.catchUp()
	x.expectAppend(ErrWait)
	x.expectAsked() // the second replica lacks the last record
	x.settle()
	x.expectAsked(1, 2, 3)

	ready := false
	x.partition(1).WhenReady(func() { ready = true })
	x.work()
	if ready {
		t.Fatal("a sealed log is ready")
	}
	x.mark(meta.NoHandover)
	if !ready {
		t.Fatal("the append still waits after the handover is cancelled")
	}
	x.expectAppend(nil)
}

func TestOnlyALeaderWithoutAControllerAbandonsAHandover(t *testing.T) {
	for _, answered := range []bool{false, true} {
		x := newWatchedPair(t, "2")
		x.mark(meta.HandoverAway)
		x.partition(1).ISRAnswered(x.changes[0], wire.NewLeaderElected, answered)
		x.tables[1].Tick(1000)
		x.tables[1].Tick(1000 + maxSealedMs)
		x.expectAppend(ErrWait)
		x.tables[1].Tick(1001 + maxSealedMs)
		if answered {
			x.expectAppend(ErrWait)
		} else {
			x.expectAppend(nil)
		}
	}
}

func TestAStoppingLeaderDropsAStalledFollowerBeforeTheDeadline(t *testing.T) {
	x := newWatchedPair(t, "2")
	x.expectAppend(nil)
	x.settle()
	x.apply(meta.BrokerShutdownRecord{ID: 1, Epoch: x.life(1).Epoch})
	x.mark(meta.HandoverAway)
	x.expectAppend(ErrWait)
	x.tables[1].Tick(1001 + stoppingLagMs)
	x.expectAsked(1, 2)
}

func TestADemotedFollowerIsReportedUntilItHasCaughtUp(t *testing.T) {
	x := newWatchedPair(t, "2")
	x.demoteThird()
	x.expectAppend(nil)
	for tick, want := range []int{0, 1, 2, 2} {
		if tick == 3 {
			x.catchUp()
		}
		x.now += 500
		x.tables[1].Tick(x.now)
		if len(x.suspects) != want {
			t.Fatalf("after tick %d the reports are %+v", tick, x.suspects)
		}
	}
}

// The successor is below min.insync.replicas, so it cannot raise the high watermark itself.
func TestAStoppingLeaderPassesOnItsFinalHighWatermark(t *testing.T) {
	for _, diskResponds := range []bool{true, false} {
		x := &watchedPair{pair: newPair(t, "min.insync.replicas", "2")}
		x.connect()
		x.append(10)
		x.settle()
		x.sender.o.Later = func() {} // the timer for high watermarks never fires
		x.expectAppend(nil)
		leaderFlush := x.jobs
		x.jobs = nil
		x.settle()
		x.apply(meta.BrokerShutdownRecord{ID: 1, Epoch: x.life(1).Epoch})
		x.mark(meta.HandoverAway)
		x.tables[1].Tick(1000)
		x.expectAsked()
		if !diskResponds {
			x.tables[1].Tick(1001 + stoppingLagMs)
			x.expectAsked(1, 2)
		}
		x.jobs = append(x.jobs, leaderFlush...)
		x.settle()
		x.expectAsked(1, 2)
		if got := x.partition(2).HighWatermark(); diskResponds && got != 2 {
			t.Fatalf("the successor has the high watermark %d, want 2", got)
		}
	}
}
