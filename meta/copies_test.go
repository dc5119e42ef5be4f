package meta

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/wire"
)

// copiesImage returns a cluster of two brokers. Its partition has no leader and the given eligible
// replicas.
func copiesImage(t *testing.T, eligible []int32, more ...Record) *Image {
	t.Helper()
	topic := wire.UUID{9}
	rs := append(Bootstrap("c"), more...)
	for id := range byte(2) {
		rs = append(rs, BrokerRegistrationRecord{Broker{ID: int32(id + 1), Epoch: 5, Incarnation: wire.UUID{id + 1}, Fenced: true, Directories: []wire.UUID{{id + 1}}}})
	}
	rs = append(rs, TopicRecord{"t", topic}, PartitionRecord{topic, 0, Partition{Leader: NoLeader, Replicas: []int32{1, 2}, ELR: eligible}})
	im, err := Empty().Apply(rs, 0)
	if err != nil {
		t.Fatal(err)
	}
	return im
}

func returnOfBroker1() *Registration {
	return &Registration{ClusterID: "c", Broker: Broker{ID: 1, Incarnation: wire.UUID{7}, Directories: []wire.UUID{{1}}}, PreviousEpoch: 5, Intact: true}
}

// A copy that was made while the broker ran has the right epoch, but may lack records.
func TestACopiedReplicaYieldsToOthers(t *testing.T) {
	rules := &Rules{Topics: func(*Image) func(*Topic) TopicRules {
		return func(*Topic) TopicRules { return TopicRules{MinISR: 2} }
	}}
	for _, c := range []struct {
		eligible      []int32
		copied, stays bool
	}{{[]int32{1, 2}, false, true}, {[]int32{1, 2}, true, false}, {[]int32{1}, true, true}} {
		im, r := copiesImage(t, c.eligible), returnOfBroker1()
		r.Copied = c.copied
		rs, err := BrokerRegistration(im, NewSessions(1000, 0), r, 0, rules)
		if err == nil {
			im, err = im.Apply(rs, im.Index()+1)
		}
		if err != nil {
			t.Fatal(err)
		}
		if elr := im.TopicByName("t").Partitions[0].ELR; contains(elr, 1) != c.stays {
			t.Errorf("%+v: eligible are %v", c, elr)
		}
	}
}

func TestOnlyALiveSessionKeepsAnotherProcessOut(t *testing.T) {
	im, s := copiesImage(t, nil), NewSessions(1000, 0)
	s.Touch(im, &Heartbeat{Broker: 1, Epoch: 5}, 0)
	if err := CheckNoOtherProcess(im, s, 1, wire.UUID{7}, 999); !errors.Is(err, wire.DuplicateBrokerRegistration) {
		t.Errorf("another process: %v", err)
	}
	if err := errors.Join(CheckNoOtherProcess(im, s, 1, wire.UUID{1}, 999), CheckNoOtherProcess(im, s, 1, wire.UUID{7}, 1000)); err != nil {
		t.Errorf("the same process, or after the session: %v", err)
	}
}

func TestABrokerMustKnowTheDefaultsOfItsCluster(t *testing.T) {
	im, r := copiesImage(t, nil, ReplicateByDefault()...), returnOfBroker1()
	if _, err := BrokerRegistration(im, NewSessions(1000, 0), r, 0, &Rules{}); !errors.Is(err, wire.UnsupportedVersion) {
		t.Errorf("an older release: %v", err)
	}
	r.KnowsDefaults = true
	if _, err := BrokerRegistration(im, NewSessions(1000, 0), r, 0, &Rules{}); err != nil {
		t.Error(err)
	}
}
