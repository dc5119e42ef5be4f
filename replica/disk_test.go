package replica

import (
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// fail makes all syncs of a broker's disk fail.
func (x *pair) fail(id int32) {
	x.t.Helper()
	x.disks[id].SetHook(func(string, string) error { return syscall.EIO })
	if log := x.partition(id).Log(); log.DeleteBefore(log.LogStart()) == nil || !log.Failed() {
		x.t.Fatal("it needs nothing of the disk")
	}
	x.disks[id].SetHook(nil)
	x.work()
}

// A follower whose disk has failed acknowledges nothing any more, not even records that it appended
// before.
func TestFollowerWithAFailedDiskDoesNotAcknowledge(t *testing.T) {
	x := newPair(t, "millrace.durability", "replicated")
	x.connect()
	x.settle()
	done := x.append(10)
	sent := x.fromLeader()
	x.toFollower(sent)
	x.receiver.Next(nil) // its acknowledgement is lost
	x.fail(2)
	x.toFollower(sent)
	if kinds := x.toLeader(); slices.Contains(kinds, peer.Ack) || *done {
		t.Errorf("the follower says %v, acknowledged %v", kinds, *done)
	}
}

// A leader whose disk has failed does not acknowledge either.
func TestLeaderWithAFailedDiskDoesNotAcknowledge(t *testing.T) {
	x := newPair(t, "millrace.durability", "replicated")
	x.connect()
	x.settle()
	done := x.append(10)
	x.toFollower(x.fromLeader())
	x.fail(1)
	x.settle()
	if *done || x.partition(1).HighWatermark() != 0 {
		t.Errorf("acknowledged %v, high watermark %d", *done, x.partition(1).HighWatermark())
	}
}

// A replica that is damaged and does not lead sends clients to the leader, even if only the leader
// is in sync. ErrDamaged would end their attempts.
func TestDamagedReplicaDoesNotLead(t *testing.T) {
	x := newPair(t)
	x.connect()
	for range 2 {
		x.append(10)
		x.settle()
	}
	file, err := x.disks[2].OpenFile("/d/t-0/00000000000000000000.log", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.WriteAt(make([]byte, 60), 0); err != nil {
		t.Fatal(err)
	}
	x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: meta.LeaderUnchanged, ISR: []int32{1}})
	p := x.partition(2)
	if err := p.Log().TruncateTo(1); err == nil || !p.Log().Damaged() || !p.Log().Failed() {
		t.Fatalf("the log is not offline: %v", err)
	}
	if _, _, err := p.Append(nil, AppendOptions{All: true, Now: 1000}, nil); err != wire.NotLeaderOrFollower {
		t.Errorf("it answers %v", err)
	}
}

// Damage on the leader's disk lasts. Both brokers log it once, not ten times a second, and the
// follower subscribes less often. After the repair the follower continues.
func TestDamagedLeaderIsLoggedOnce(t *testing.T) {
	x := newPair(t)
	x.append(10)
	x.work()
	file, err := x.disks[1].OpenFile("/d/t-0/00000000000000000000.log", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	value, at := make([]byte, 1), int64(record.HeaderSize+8)
	if _, err := file.ReadAt(value, at); err != nil {
		t.Fatal(err)
	}
	if _, err := file.WriteAt([]byte{value[0] ^ 1}, at); err != nil {
		t.Fatal(err)
	}
	x.connect()
	x.settle()
	asked := 0
	for range 5 * longPause {
		x.receiver.Tick()
		if slices.Contains(x.toLeader(), peer.Subscribe) {
			asked++
		}
		x.settle()
	}
	if asked > 6 {
		t.Errorf("asked %d times in %d ticks", asked, 5*longPause)
	}
	for id := 1; id <= 2; id++ {
		if said := x.logged[id].String(); strings.Count(said, "refused") != 1 {
			t.Errorf("broker %d logs\n%s", id, said)
		}
	}
	if _, err := file.WriteAt(value, at); err != nil {
		t.Fatal(err)
	}
	for range longPause {
		x.receiver.Tick()
		x.settle()
	}
	if end := x.partition(2).Log().LogEnd(); end != 1 {
		t.Errorf("the follower ends at %d", end)
	}
}

// If a full disk ends a cut half-way, the end of the log is unknown. A replica that becomes the
// leader then reads its log again, instead of telling consumers that their offsets are out of
// range.
func TestLeaderWhoseCutHasFailed(t *testing.T) {
	x := newPair(t, "millrace.durability", "os")
	x.connect()
	x.settle()
	for range 3 {
		x.append(10)
		x.settle()
	}
	if err := x.partition(1).Log().TruncateTo(2); err != nil {
		t.Fatal(err)
	}
	x.disks[2].SetCapacity(1)
	x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: 1, ISR: []int32{1}, Unclean: true})
	x.settle()
	if !strings.Contains(x.logged[2].String(), "disk full") {
		t.Fatalf("the cut did not need any room: %s", x.logged[2].String())
	}
	x.disks[2].SetCapacity(0)
	x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: 2, ISR: []int32{2}, Unclean: true})
	read := func() error {
		var r ReadResult
		err := x.partition(2).Read(&ReadOptions{Offset: 1, LeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1000, Block: true}, &r)
		r.Slice.Release()
		return err
	}
	if err := read(); !errors.Is(err, ErrWait) {
		t.Errorf("a read answers %v", err)
	}
	x.work()
	if err := read(); err != nil {
		t.Errorf("a read answers %v once the log is there again", err)
	}
}

// After an unclean election the leader's log may end before a follower's log begins. The follower
// then begins its log anew, or it would subscribe for ever.
func TestUncleanLeaderEndsBeforeTheFollowerBegins(t *testing.T) {
	x := newPair(t)
	x.connect()
	x.append(10)
	x.settle()
	for id, start := range map[int32]int64{1: 0, 2: 5} {
		if err := x.partition(id).Log().ResetTo(start); err != nil {
			t.Fatal(err)
		}
	}
	x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: 1, ISR: []int32{1}, Unclean: true})
	for range 10 { // without the fix this never settles
		x.work()
		x.toLeader()
		x.toFollower(x.fromLeader())
	}
	if p := x.partition(2); p.Log().LogStart() != 0 || p.Log().LogEnd() != 0 || p.mu.following.state != streaming {
		t.Errorf("the follower has [%d,%d) and is %s", p.Log().LogStart(), p.Log().LogEnd(), p.mu.following.state)
	}
}

// A follower without disk space leaves the ISR at once, before its lag exceeds the limit: acks=all
// requests do not wait until somebody clears the disk. With space it catches up.
func TestFollowerWithAFullDiskLeavesTheISR(t *testing.T) {
	x := newPair(t)
	x.connect()
	x.settle()
	done := x.append(100_000)
	x.disks[2].SetCapacity(1)
	x.toFollower(x.fromLeader())
	x.toLeader()
	if len(x.changes) != 1 || len(x.changes[0].ISR) != 1 || x.changes[0].ISR[0].ID != 1 {
		t.Fatalf("the leader asks for %v, want an ISR of itself", x.changes)
	}
	x.apply(meta.PartitionChangeRecord{TopicID: pairTopic, Leader: meta.LeaderUnchanged, ISR: []int32{1}})
	x.settle()
	if !*done {
		t.Error("not acknowledged")
	}
	for range 3 * longPause {
		x.receiver.Tick()
		x.settle()
	}
	if said := x.logged[2].String(); strings.Count(said, "disk is full") != 1 || len(x.changes) != 1 {
		t.Errorf("the follower logs %s; the leader asks for %v", said, x.changes)
	}
	x.disks[2].SetCapacity(0)
	for range longPause {
		x.receiver.Tick()
		x.settle()
	}
	if end := x.partition(2).Log().LogEnd(); end != 1 || len(x.changes) != 2 || len(x.changes[1].ISR) != 2 {
		t.Errorf("the follower ends at %d, want 1; the leader asks for %v, want both", end, x.changes)
	}
}
