package meta

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/wire"
)

// New replicas are spread over the two directories of a broker, also within one request. Partitions
// in a failed directory get other leaders until the broker restarts with the directory. A missing
// directory keeps its replicas, and a removed one does not.
func TestDirectoriesOfABroker(t *testing.T) {
	a := wire.UUID{1, 15: 200}
	b := wire.UUID{2, 15: 200}
	other := wire.UUID{3, 15: 200}
	third := wire.UUID{4, 15: 200}
	rules := &Rules{Partitions: 1, ReplicationFactor: 2}
	sessions := NewSessions(1000, 0)
	im := Empty()
	apply := func(rs []Record) {
		t.Helper()
		next, err := im.Apply(rs, im.Index()+1)
		if err != nil {
			t.Fatal(err)
		}
		im = next
	}
	join := func(id int32, life byte, missing bool, dirs ...wire.UUID) {
		t.Helper()
		previous := int64(-1)
		if was := im.Broker(id); was != nil {
			previous = was.Epoch
		}
		sessions.Forget(id)
		rs, err := BrokerRegistration(im, sessions, &Registration{ClusterID: "c", PreviousEpoch: previous, Intact: true, Missing: missing,
			Broker: Broker{ID: id, Incarnation: wire.UUID{byte(id), life}, Directories: dirs}}, 0, rules)
		if err != nil {
			t.Fatal(err)
		}
		apply(rs)
		rs, _, err = BrokerHeartbeat(im, sessions, &Heartbeat{Broker: id, Epoch: im.Broker(id).Epoch, Offset: im.Index()}, rules)
		if err != nil {
			t.Fatal(err)
		}
		apply(rs)
	}
	leaders := func() (ids []int32) {
		for _, name := range []string{"q", "r", "s", "t"} {
			ids = append(ids, im.TopicByName(name).Partitions[0].Leader)
		}
		return ids
	}
	apply(Bootstrap("c"))
	join(1, 1, false, a, b)
	join(2, 1, false, other)
	var topics []NewTopic
	for _, name := range []string{"q", "r", "s", "t"} {
		topics = append(topics, NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1, Assignments: []Assignment{{0, []int32{1, 2}}}})
	}
	seed := uint64(0)
	rs, _ := CreateTopics(im, topics, rules, func() uint64 { seed++; return seed * 0x9e3779b97f4a7c15 })
	apply(rs)
	if got := im.TopicByName("r").Partitions[0].Dirs; im.TopicByName("q").Partitions[0].Directory(1) != a || !slices.Equal(got, []wire.UUID{b, other}) {
		t.Fatalf("q and r are in one directory\n%s", im)
	}
	rs, _, err := BrokerHeartbeat(im, sessions, &Heartbeat{Broker: 1, Epoch: im.Broker(1).Epoch, Offset: im.Index(), Failed: []wire.UUID{b}}, rules)
	if err != nil {
		t.Fatal(err)
	}
	apply(rs)
	if got := leaders(); !slices.Equal(got, []int32{1, 2, 1, 2}) {
		t.Fatalf("led by %v\n%s", got, im)
	}
	r := im.TopicByName("r")
	if code := checkISRChange(im, 2, r, &ISRChange{TopicID: r.ID, LeaderEpoch: 1, PartitionEpoch: 1, ISR: []Member{{1, im.Broker(1).Epoch}, {2, -1}}}); code != wire.IneligibleReplica {
		t.Errorf("a replica in a failed directory gets into the ISR: %v", code)
	}
	join(1, 2, true, a)
	if rs, _, _ := ElectLeaders(im, UncleanElection, nil, rules); len(rs) > 0 || im.TopicByName("r").Partitions[0].Directory(1) != b {
		t.Errorf("a missing directory is given up\n%s", im)
	}
	join(1, 3, false, a, third)
	if got := im.TopicByName("r").Partitions[0].Directory(1); got != third && got != a {
		t.Errorf("a directory that was replaced still has its replicas\n%s", im)
	}
}
