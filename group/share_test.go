package group

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// shareWorld is a shard with the share group "g".
type shareWorld struct {
	*testCluster
	s      *Shard
	log    []Record
	now    int64
	epochs map[string]int32
}

func newShareWorld(t *testing.T) *shareWorld {
	w := &shareWorld{testCluster: newTestCluster(t), epochs: map[string]int32{}}
	w.failOver()
	return w
}

// failOver replays the compacted log into a new shard, which must have the same state.
func (w *shareWorld) failOver() {
	w.t.Helper()
	s := New(Options{Image: w.current, Settings: func(Kind, string) Settings { return Settings{AssignmentIntervalMs: -1} }})
	if w.s != nil {
		w.log = append(w.log, w.s.TakeRecords()...)
	}
	for _, r := range compacted(w.log) {
		if err := s.Replay(r.Key, r.Value); err != nil {
			w.t.Fatal(err)
		}
	}
	s.Loaded(w.now)
	if w.s != nil && (s.String() != w.s.String() || s.members.Bytes() != w.s.members.Bytes()) {
		w.t.Fatalf("the replay gives %d bytes:\n%sin place of %d:\n%s", s.members.Bytes(), s, w.s.members.Bytes(), w.s)
	}
	w.s = s
}

// beat sends a heartbeat. It returns the assignment as text, or "same" for null.
func (w *shareWorld) beat(member string, topics ...string) (string, *ShareChange) {
	w.t.Helper()
	var resp wire.ShareGroupHeartbeatResponse
	r := &wire.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: member, MemberEpoch: w.epochs[member], SubscribedTopicNames: topics}
	change := w.s.ShareHeartbeat(w.now, &Client{}, r, &resp)
	if resp.ErrorCode != wire.None {
		w.t.Fatalf("%s: %s", member, resp.ErrorMessage)
	}
	w.epochs[member] = max(resp.MemberEpoch, 0)
	if resp.Assignment == nil {
		return "same", change
	}
	var parts []string
	for _, t := range resp.Assignment.TopicPartitions {
		parts = append(parts, fmt.Sprint(w.image.TopicByID(t.TopicID).Name, t.Partitions))
	}
	return strings.Join(parts, " "), change
}

func (w *shareWorld) gets(member, want string, topics ...string) {
	w.t.Helper()
	if got, change := w.beat(member, topics...); got != want || change != nil {
		w.t.Fatalf("%s gets %q and the change %+v, want %q", member, got, change, want)
	}
}

// begins expects a heartbeat to begin an initialization.
func (w *shareWorld) begins(member, want string, topics ...string) *ShareChange {
	w.t.Helper()
	_, c := w.beat(member, topics...)
	got := "none"
	if c != nil {
		got = fmt.Sprint("epoch ", c.StateEpoch)
		for _, p := range c.Partitions {
			got += fmt.Sprintf(" %d@%d", p.Partition, p.Start)
		}
	}
	if got != want {
		w.t.Fatalf("the change is %q, want %q", got, want)
	}
	return c
}

func (w *shareWorld) finish(c *ShareChange) {
	w.t.Helper()
	if !w.s.FinishShareChange(w.now, c) {
		w.t.Fatal("the shard does not wait for the change")
	}
}

func (w *shareWorld) leave(member string) {
	w.epochs[member] = leaveEpoch
	w.gets(member, "same")
}

func (w *shareWorld) has(want string) {
	w.t.Helper()
	if !strings.Contains(w.s.String(), want) {
		w.t.Fatalf("%q is not in\n%s", want, w.s)
	}
}

func TestOnlyPartitionsWithAStateAreAssigned(t *testing.T) {
	w := newShareWorld(t)
	w.grow("t", 2)
	first := w.begins("a", "epoch 2 0@-1 1@-1", "t")
	w.gets("a", "same")

	// A failed partition fails its topic, whose next attempt has a higher epoch.
	first.Partitions[1].Code = wire.CoordinatorNotAvailable
	w.finish(first)
	w.gets("a", "same")
	w.now += changeRetryMs
	second := w.begins("a", "epoch 3 0@-1 1@-1")
	w.failOver()
	if w.s.FinishShareChange(w.now, second) {
		t.Fatal("a change of an earlier coordinator is finished")
	}
	w.finish(w.begins("a", "epoch 4 0@-1 1@-1"))
	w.gets("a", "t[0 1]")

	// KAFKA-20742
	w.grow("t", 3)
	w.finish(w.begins("a", "epoch 6 2@0"))
	before := w.epochs["a"]
	w.gets("a", "t[0 1 2]")
	w.epochs["a"] = before // the answer was lost
	w.gets("a", "t[0 1 2]")
	w.failOver()
	w.gets("a", "same")
}

// KAFKA-19201, KAFKA-19454
func TestADeletedTopicLeavesTheShareGroup(t *testing.T) {
	w := newShareWorld(t)
	old, missed := w.grow("t", 1), w.grow("u", 1)
	w.finish(w.begins("a", "epoch 2 0@-1 0@-1", "u", "t"))
	w.gets("a", "t[0] u[0]")
	w.gets("a", "t[0] u[0]", "t", "u") // another order is no change
	w.apply(meta.RemoveTopicRecord{ID: old}, meta.RemoveTopicRecord{ID: missed})
	w.s.TopicRemoved(w.now, "t", old)
	w.s.RemoveGoneTopics(func(_ string, id wire.UUID) bool { return id != missed })
	w.has("ready=[] initializing=[]")
	w.gets("a", "")
	w.grow("t", 1)
	w.finish(w.begins("a", "epoch 5 0@-1"))
	w.gets("a", "t[0]")
	w.failOver()
}

func TestAShareGroupIsDeletedAfterItsStates(t *testing.T) {
	w := newShareWorld(t)
	id := w.grow("t", 2)
	alter, _ := w.s.AlterShareOffsets(w.now, "g", []SharePartition{{Topic: id, Partition: 1, Start: 7}})
	if _, code := w.s.PrepareDelete(w.now, "g"); code != wire.CoordinatorLoadInProgress {
		t.Fatalf("during another change: %v", code)
	}
	w.finish(alter)
	w.finish(w.begins("a", "epoch 2 0@0", "t"))
	if _, code := w.s.PrepareDelete(w.now, "g"); code != wire.NonEmptyGroup {
		t.Fatalf("with a member: %v", code)
	}
	w.leave("a")
	w.s.Expire(1 << 50)

	failing, _ := w.s.DeleteShareOffsets(w.now, "g", []wire.UUID{id})
	failing.Partitions[0].Code = wire.CoordinatorNotAvailable
	w.finish(failing)
	w.failOver()
	w.has("ready=[] initializing=[] deleting=[t:0]")
	change, _ := w.s.PrepareDelete(w.now, "g")
	if change == nil || !change.Delete || len(change.Partitions) != 2 {
		t.Fatalf("the change is %+v", change)
	}
	w.finish(change)
	w.s.Delete(w.now, "g")
	w.failOver()
	if len(compacted(w.log)) > 0 || w.s.members.Bytes() != 0 {
		t.Errorf("the log keeps %v", compacted(w.log))
	}
}

func TestSimpleAssignorIsEvenAndSticky(t *testing.T) {
	random := rand.New(rand.NewPCG(effort.Seed(t), 0))
	for range effort.Pick(500, 50_000) {
		p := new(pool)
		for i := range 1 + random.Int32N(12) {
			p.partitions = append(p.partitions, slot{set: "t", partition: i})
		}
		var old []slots
		for range 6 {
			members := 1 + random.IntN(20)
			old = append(old, make([]slots, max(members-len(old), 0))...)[:members]
			random.Shuffle(members, func(i, j int) { old[i], old[j] = old[j], old[i] })
			p.members = p.members[:0]
			for i := range members {
				p.members = append(p.members, i)
			}
			divide := func() []slots {
				targets := make([]slots, members)
				p.divide(old, targets, random.IntN(5))
				for i := range targets {
					targets[i] = sortSlots(targets[i])
				}
				return targets
			}
			old = divide()
			holders, loads := make([]int, len(p.partitions)), make([]int, members)
			for i, target := range old {
				for _, x := range target {
					holders[x.partition]++
					loads[i]++
				}
			}
			if slices.Min(holders) < 1 || slices.Max(holders) > p.sharing() || slices.Min(loads) < 1 || slices.Max(loads)-slices.Min(loads) > 1 {
				t.Fatalf("%d partitions have %v members with %v partitions", len(holders), holders, loads)
			}
			if again := divide(); !slices.EqualFunc(again, old, slots.same) {
				t.Fatalf("%v becomes %v without a change", old, again)
			}
		}
	}
}

func TestShareMembersGetOnlyTheirTopics(t *testing.T) {
	w := newShareWorld(t)
	w.grow("t", 2)
	w.grow("u", 1)
	w.finish(w.begins("a", "epoch 2 0@-1 1@-1 0@-1", "t", "u"))
	w.gets("a", "t[0 1] u[0]")
	w.gets("b", "u[0]", "u")
	w.gets("c", "t[1]", "t")
	w.gets("a", "t[0] u[0]")
}

func TestANewShareGroupContinuesTheEpochsOfADeletedOne(t *testing.T) {
	for _, reload := range []bool{false, true} {
		w := newShareWorld(t)
		w.grow("t", 1)
		w.finish(w.begins("a", "epoch 2 0@-1", "t"))
		w.leave("a")
		change, _ := w.s.PrepareDelete(w.now, "g")
		w.finish(change)
		w.s.Delete(w.now, "g")
		if reload { // compaction has left only the tombstones
			s := New(w.s.options)
			for _, r := range w.s.TakeRecords() {
				if r.Value == nil && s.Replay(r.Key, nil) != nil {
					t.Fatal(r)
				}
			}
			s.Loaded(w.now)
			w.s = s
		}
		w.finish(w.begins("a", "epoch 5 0@-1", "t"))
		w.gets("a", "t[0]")
	}
}
