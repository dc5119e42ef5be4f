package group

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func commitOne(s *Shard, groupID, topic string, id wire.UUID, offset int64) {
	s.Commit(0, &CommitRequest{Group: groupID, Generation: -1, RetentionMs: -1,
		Topics: []CommitTopic{{Name: topic, ID: id, Partitions: []CommitPartition{{Offset: offset}}}}})
}

func shardWithGroups(n int) *Shard {
	s := New(Options{})
	s.Loaded(0)
	for i := range n {
		commitOne(s, fmt.Sprint("g", i), "t", wire.UUID{1}, 1)
	}
	s.TakeRecords()
	return s
}

func TestTheDeletionOfAnUnreadTopicVisitsNoGroup(t *testing.T) {
	s := shardWithGroups(1000)
	commitOne(s, "former", "unread", wire.UUID{2}, 1)
	s.Delete(0, "former")
	s.MarkTopicRemoved("unread", wire.UUID{2})
	if s.RemoveMarked() {
		t.Error("a pass over the groups has begun")
	}
}

func TestManyDeletionsShareOnePassOfShortSteps(t *testing.T) {
	const groups, topics = 1000, 200
	s := shardWithGroups(groups)
	for i := range topics {
		commitOne(s, fmt.Sprint("g", i), fmt.Sprint("old", i), wire.UUID{2}, 1)
		s.MarkTopicRemoved(fmt.Sprint("old", i), wire.UUID{2})
	}
	s.TakeRecords()
	steps, tombstones := 0, 0
	for more := true; more; steps++ {
		more = s.RemoveMarked()
		n := len(s.TakeRecords())
		if n > stepCost {
			t.Errorf("a step has emitted %d records", n)
		}
		tombstones += n
	}
	if tombstones != topics || steps < groups/stepCost || steps > 4*groups/stepCost {
		t.Errorf("%d tombstones in %d steps", tombstones, steps)
	}
}

// The model is a map from which a deletion removes its offsets at once.
func TestClientsDoNotSeeThatDeletionsAreAppliedLater(t *testing.T) {
	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 0))
	type stored struct {
		id     wire.UUID
		offset int64
	}
	s, replayed := shardWithGroups(0), New(Options{})
	model := map[[2]string]stored{}
	check := func(s *Shard, groupID, topic string) {
		got := s.FetchOffsets(0, &FetchRequest{Group: groupID, Topics: []FetchTopic{{Name: topic, Partitions: []int32{0}}}})
		if got, want := got.Topics[0].Partitions[0].Offset, model[[2]string{groupID, topic}].offset-1; got != want {
			t.Fatalf("%s has the offset %d for %s, want %d", groupID, got, topic, want)
		}
	}
	for i := range int64(20_000) {
		groupID := fmt.Sprint("g", r.IntN(200))
		topic := fmt.Sprint("t", r.IntN(4))
		id := wire.UUID{byte(r.IntN(3))}
		switch n := r.IntN(100); {
		case n < 60:
			commitOne(s, groupID, topic, id, i)
			model[[2]string{groupID, topic}] = stored{id, i + 1}
		case n < 62:
			s.MarkTopicRemoved(topic, id)
			for key, c := range model {
				if key[1] == topic && (c.id.IsZero() || c.id == id) {
					delete(model, key)
				}
			}
		case n < 70:
			s.RemoveMarked()
		default:
			check(s, groupID, topic)
		}
	}
	for s.RemoveMarked() {
		continue
	}
	for _, x := range s.TakeRecords() {
		if err := replayed.Replay(x.Key, x.Value); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 800 {
		check(replayed, fmt.Sprint("g", i/4), fmt.Sprint("t", i%4))
	}
	if !reflect.DeepEqual(s.topicUses, replayed.topicUses) {
		t.Errorf("the topics have the counts %v, and after a replay %v", s.topicUses, replayed.topicUses)
	}
}

func TestAListIsMadeInShortSteps(t *testing.T) {
	s := shardWithGroups(1000)
	var list []Listing
	allSteps(func(from string) string {
		before := len(list)
		next := s.ListFrom(NewFilter(nil, nil), from, &list)
		if n := len(list) - before; n > stepCost {
			t.Errorf("a step has listed %d groups", n)
		}
		return next
	})
	if len(slices.Compact(list)) != 1000 {
		t.Errorf("%d groups are listed", len(list))
	}
}

func TestTheHashOfManyTopicsFollowsTheChanges(t *testing.T) {
	r := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 0))
	lists := topicLists{wanted: map[string]int{}}
	for i := range 2 * maxRehashed {
		lists.wanted[fmt.Sprint("t", i)] = 1
	}
	im := meta.Empty()
	for i := range 2000 {
		name, id := fmt.Sprint("t", r.IntN(3*maxRehashed)), wire.UUID{1, byte(i), byte(i >> 8)}
		var change meta.Record = meta.TopicRecord{Name: name, ID: id}
		switch old := im.TopicByName(name); {
		case old != nil && r.IntN(2) == 0:
			change = meta.RemoveTopicRecord{ID: old.ID}
		case old != nil:
			change = meta.PartitionRecord{TopicID: old.ID, Number: int32(len(old.Partitions)),
				Partition: meta.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}
		}
		var err error
		if im, err = im.Apply([]meta.Record{change}, im.Index()+1); err != nil {
			t.Fatal(err)
		}
		if fresh := (topicLists{wanted: lists.wanted}); r.IntN(10) == 0 && lists.topicsHash(im) != fresh.topicsHash(im) {
			t.Fatalf("the hash is wrong after change %d", i)
		}
	}
}
