package replica

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// newLongerFollower returns a pair whose follower has three records, and whose leader only the first.
// Unless knowsCommitted is set, the follower's high watermark is behind, as after a kill.
func newLongerFollower(t *testing.T, knowsCommitted bool) *pair {
	x := newPair(t)
	x.connect()
	for range 3 {
		x.append(10)
		x.settle()
	}
	if err := x.partition(1).Log().TruncateTo(1); err != nil {
		t.Fatal(err)
	}
	x.partition(1).highWatermark.Store(1)
	if !knowsCommitted {
		x.partition(2).highWatermark.Store(1)
		x.partition(2).Log().NoteHighWatermark(1)
	}
	return x
}

func (x *pair) electFirst(comparison *meta.Comparison, unclean bool) {
	x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: 1, ISR: []int32{1}, Comparison: comparison, Unclean: unclean})
	x.settle()
}

func (x *pair) kept() []engine.Kept { return engine.KeptIn(x.tables[2].o.Dirs[0]) }

var secondAtRisk = &meta.Comparison{PassedOver: []int32{2}, AtRisk: []int32{2}}

func TestAPassedOverFollowerKeepsWhatItTruncates(t *testing.T) {
	for name, row := range map[string]struct {
		comparison             *meta.Comparison
		unclean, keeps, atRisk bool
	}{
		"failover":           {},
		"two witnesses":      {comparison: &meta.Comparison{PassedOver: []int32{2}}, keeps: true},
		"lone witness":       {comparison: secondAtRisk, keeps: true, atRisk: true},
		"unclean at level 7": {unclean: true, keeps: true, atRisk: true},
	} {
		t.Run(name, func(t *testing.T) {
			x := newLongerFollower(t, false)
			x.electFirst(row.comparison, row.unclean)
			kept := x.kept()
			if end := x.partition(2).Log().LogEnd(); end != 1 || (len(kept) == 1) != row.keeps {
				t.Fatalf("the follower ends at %d and keeps %+v", end, kept)
			}
			if !row.keeps {
				return
			}
			info, err := x.disks[2].Stat(kept[0].Path + "/00000000000000000000.log")
			if k := kept[0]; err != nil || k.From != 1 || k.To != 3 || k.AtRisk != row.atRisk || info.Size() != 2*x.partition(2).Log().Size() {
				t.Errorf("the follower keeps %+v in %v: %v", k, info, err)
			}
		})
	}
}

func TestAFullDiskPostponesATruncationAtRisk(t *testing.T) {
	x := newLongerFollower(t, false)
	x.disks[2].SetCapacity(1)
	x.electFirst(secondAtRisk, false)
	if _, isHalted := x.partition(2).HaltedAt(); !isHalted || x.partition(2).Log().LogEnd() != 3 {
		t.Fatal("the follower has truncated its log without a copy")
	}
	x.disks[2].SetCapacity(0)
	for range longPause + 1 {
		x.receiver.Tick()
		x.settle()
	}
	if _, isHalted := x.partition(2).HaltedAt(); isHalted || len(x.kept()) != 1 {
		t.Errorf("halted: %v, kept: %+v\n%s", isHalted, x.kept(), &x.logged[2])
	}
}

func TestAHaltedFollowerResumesOnRequest(t *testing.T) {
	x := newLongerFollower(t, true)
	x.electFirst(nil, false)
	p := x.partition(2)
	if offset, isHalted := p.HaltedAt(); !isHalted || offset != 1 {
		t.Fatalf("halted: %v, at %d", isHalted, offset)
	}
	p.ResumeHalted()
	x.settle()
	if p.mu.following.state != streaming || len(x.kept()) > 0 {
		t.Errorf("the follower is %s, and reports %+v", p.mu.following.state, x.kept())
	}
}

func TestAFollowerAtRiskKeepsALogThatIsReset(t *testing.T) {
	x := newLongerFollower(t, false)
	if err := x.partition(1).Log().ResetTo(10); err != nil {
		t.Fatal(err)
	}
	x.electFirst(secondAtRisk, true)
	if kept := x.kept(); x.partition(2).Log().LogStart() != 10 || len(kept) != 1 || kept[0].To != 3 {
		t.Errorf("the follower keeps %+v", kept)
	}
}

// With unclean elections, the cancellation of a reassignment may remove the only complete replica.
func TestARemovedReplicaKeepsTheLastCompleteLog(t *testing.T) {
	for unclean, want := range map[bool]int{false: 0, true: 1} {
		x := newLongerFollower(t, true)
		x.tables[2].o.Incarnation = wire.UUID{2}
		x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: 1, Replicas: []int32{1}, ISR: []int32{1}, Unclean: unclean})
		x.work()
		if len(x.kept()) != want {
			t.Errorf("unclean: %v, kept: %+v", unclean, x.kept())
		}
	}
}

func TestALoneWitnessRefusesAllProducers(t *testing.T) {
	x := newPair(t, "min.insync.replicas", "2")
	x.connect()
	for refuses, want := range map[bool]error{true: wire.NotEnoughReplicas, false: nil} {
		x.electFirst(&meta.Comparison{Pending: []int32{2}, RefusesProducers: refuses}, false)
		p := x.partition(1)
		p.mu.Lock()
		_, err := p.writableLocked(p.Topic.Config(), producerWrites, false)
		p.mu.Unlock()
		if !errors.Is(err, want) {
			t.Errorf("acks=1 gets %v, want %v", err, want)
		}
	}
}
