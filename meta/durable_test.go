package meta

import (
	"cmp"
	"slices"
	"testing"

	"github.com/millrace/millrace/wire"
)

// switching has the topics t and own. The second one has fsync as its own setting.
type switching struct{ *compared }

func newSwitching(t *testing.T, level int16) switching {
	c := switching{newCompared(t, level, 2)}
	c.rules.Topics = func(im *Image) func(*Topic) TopicRules {
		return func(t *Topic) TopicRules {
			mode := cmp.Or(t.Config[durabilitySetting], im.Config(Resource{Type: BrokerResource})[durabilitySetting])
			return TopicRules{MinISR: 2, Fsync: mode != "os"}
		}
	}
	all, id := []int32{1, 2, 3}, wire.UUID{2}
	c.apply([]Record{TopicRecord{"own", id}, ConfigRecord{Resource{TopicResource, "own"}, durabilitySetting, "fsync", false},
		PartitionRecord{id, 0, Partition{Replicas: all, ISR: all, Leader: 1}}}, nil)
	return c
}

func (c switching) switchBack(r Resource) (records []Record) {
	for _, mode := range []string{"os", "fsync"} {
		records, _ = AlterConfigs(c.im, []ResourceChange{{Resource: r, Changes: []ConfigChange{{Name: durabilitySetting, Value: mode}}}}, 1, &c.rules)
		c.apply(records, nil)
	}
	return records
}

// survivors returns the topics in which broker 1 stays eligible after a power cut of all nodes.
func (c switching) survivors() (names []string) {
	r := &Registration{ClusterID: "c", PreviousEpoch: c.im.Broker(1).Epoch, Level: NewestLevel,
		Broker: Broker{ID: 1, Incarnation: wire.UUID{99}, Directories: []wire.UUID{{1}}}}
	rs, err := BrokerRegistration(c.im, NewSessions(1, 0), r, 0, &c.rules)
	for _, r := range rs {
		if change, ok := r.(PartitionChangeRecord); ok && err == nil && contains(change.ELR, 1) {
			names = append(names, c.im.TopicByID(change.TopicID).Name)
		}
	}
	return names
}

func TestASwitchToFsyncConcernsOnlyTheSwitchedTopics(t *testing.T) {
	for _, switched := range []Resource{{TopicResource, "t"}, {BrokerResource, ""}} {
		c := newSwitching(t, topicDurableLevel)
		c.switchBack(switched)
		if got := c.survivors(); !slices.Equal(got, []string{"own"}) {
			t.Errorf("after a switch of %v, broker 1 stays eligible in %v", switched, got)
		}
		c.crash(1)
		c.start(1, logOf(0, 5))
		c.join(1)
		if got := c.survivors(); !slices.Contains(got, "t") {
			t.Errorf("after a switch of %v and a restart, broker 1 stays eligible in %v", switched, got)
		}
	}
}

func TestASwitchBelowLevel12ConcernsAllTopicsAfterTheUpgrade(t *testing.T) {
	c := newSwitching(t, topicDurableLevel-1)
	if rs := c.switchBack(Resource{TopicResource, "t"}); rs[len(rs)-1] != (DurableRecord{}) || len(rs) != 2 {
		t.Errorf("the records are %v", rs)
	}
	c.apply(raiseTo(c.im, topicDurableLevel), nil)
	if got := c.survivors(); len(got) > 0 {
		t.Errorf("broker 1 stays eligible in %v", got)
	}
}
