package meta

import (
	"errors"
	"slices"
	"testing"

	"github.com/millrace/millrace/wire"
)

func TestCordon(t *testing.T) {
	im, rules := Empty(), &Rules{}
	counter := uint64(1000)
	rand := func() uint64 { counter += 0x9e3779b97f4a7c15; return counter }
	apply := func(rs []Record, err error) {
		t.Helper()
		if err == nil {
			im, err = im.Apply(rs, im.Index()+1)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	apply(Bootstrap("c"), nil)
	for id := int32(1); id <= 3; id++ {
		apply([]Record{BrokerRegistrationRecord{Broker{ID: id}}, NodeRecord{Node{ID: id, Raft: uint64(id), Votes: true}}}, nil)
	}
	create := func(topic NewTopic) wire.Code {
		rs, results := CreateTopics(im, []NewTopic{topic}, rules, rand)
		apply(rs, nil)
		return results[0].Code
	}
	reassign := func(replicas ...int32) wire.Code {
		rs, results := AlterPartitionReassignments(im, []PartitionReassignment{{Topic: "old", Replicas: replicas}}, false, rules)
		apply(rs, nil)
		return results[0].Code
	}
	byHand := func(name string, replicas ...int32) NewTopic {
		return NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1, Assignments: []Assignment{{Replicas: replicas}}}
	}
	expect := func(what string, got, want wire.Code) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %v, want %v", what, got, want)
		}
	}
	staysRegistered := func(why string) {
		t.Helper()
		if _, err := UnregisterBroker(im, 3, rules); err == nil {
			t.Errorf("a running broker is unregistered %s", why)
		}
	}
	expect("before the cordon", create(byHand("old", 3, 1)), wire.None)

	// Broker 1 passes the cordon of broker 3 on, but no other setting.
	alter := func(name string) wire.Code {
		rs, results := AlterConfigs(im, []ResourceChange{{Resource: Resource{BrokerResource, "3"}, Changes: []ConfigChange{{Name: name, Value: "*"}}}}, 1, rules)
		apply(rs, nil)
		return results[0].Code
	}
	expect("another setting", alter("other"), wire.InvalidRequest)
	expect("the cordon", alter(cordonSetting), wire.None)

	expect("two replicas", create(NewTopic{Name: "new", Partitions: 9, ReplicationFactor: 2}), wire.None)
	for _, p := range im.TopicByName("new").Partitions {
		if slices.Contains(p.Replicas, 3) {
			t.Errorf("a new partition has the replicas %v", p.Replicas)
		}
	}
	expect("three replicas", create(NewTopic{Name: "wide", Partitions: 1, ReplicationFactor: 3}), wire.InvalidReplicationFactor)
	expect("by hand", create(byHand("hand", 1, 3)), wire.InvalidReplicaAssignment)
	expect("another order", reassign(1, 3), wire.None)

	apply(RemoveVoter(im, 3, wire.UUID{}))
	staysRegistered("with a replica")
	expect("away", reassign(1), wire.None)
	expect("back", reassign(1, 3), wire.InvalidReplicaAssignment)
	apply(AddVoter(im, 3, wire.UUID{}))
	staysRegistered("with a vote")
	apply(RemoveVoter(im, 3, wire.UUID{}))

	epoch := im.Broker(3).Epoch
	if err := CheckNotRemoved(im, 3, epoch); err != nil {
		t.Error(err)
	}
	apply(UnregisterBroker(im, 3, rules))
	if im.Node(3) != nil || im.Cordoned(3) {
		t.Errorf("after the removal: node %v, cordoned %t", im.Node(3), im.Cordoned(3))
	}
	var refusal *Refusal
	if err := CheckNotRemoved(im, 3, epoch); !errors.As(err, &refusal) || refusal.Code != wire.BrokerIDNotRegistered {
		t.Errorf("the removed broker is told %v", err)
	}
	if err := CheckNotRemoved(im, 4, im.Index()+1); err != nil {
		t.Errorf("an image from before the registration: %v", err)
	}
}
