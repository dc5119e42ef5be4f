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
	expect("the cordon", alter(CordonSetting), wire.None)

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

// cordonCluster has the brokers 1 and 2 with two directories each, at a level.
func cordonCluster(t *testing.T, level int16) *Image {
	t.Helper()
	rs := append(Bootstrap("c"), FeatureLevelRecord{LevelFeature, level})
	for id := byte(1); id <= 2; id++ {
		rs = append(rs, BrokerRegistrationRecord{Broker{ID: int32(id), Incarnation: wire.UUID{id}, Directories: []wire.UUID{{id, 1}, {id, 2}}}})
	}
	return followedBy(t, Empty(), rs)
}

func followedBy(t *testing.T, im *Image, rs []Record) *Image {
	t.Helper()
	next, err := im.Apply(rs, im.Index()+1)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func TestControllerAvoidsCordonedDirectories(t *testing.T) {
	im, rules := cordonCluster(t, CordonLevel), &Rules{}
	first, second := wire.UUID{1, 1}, wire.UUID{1, 2}
	counter := uint64(1000)
	rand := func() uint64 { counter += 0x9e3779b97f4a7c15; return counter }
	report := &CordonReport{Broker: 1, Incarnation: wire.UUID{1}, Directories: []wire.UUID{first}}
	im = followedBy(t, im, ChangeCordons(im, report))
	if im.Cordoned(1) || ChangeCordons(im, report) != nil {
		t.Fatalf("after the report: %s", im.Broker(1))
	}
	rs, _ := CreateTopics(im, []NewTopic{{Name: "both", Partitions: 4, ReplicationFactor: 2},
		{Name: "moved", Partitions: -1, ReplicationFactor: -1, Assignments: []Assignment{{Replicas: []int32{2}}}}}, rules, rand)
	im = followedBy(t, im, rs)
	rs, _ = AlterPartitionReassignments(im, []PartitionReassignment{{Topic: "moved", Replicas: []int32{2, 1}}}, false, rules)
	im = followedBy(t, im, rs)
	allIn := func(what string, im *Image, want wire.UUID) {
		t.Helper()
		for _, p := range slices.Concat(im.TopicByName("both").Partitions, im.TopicByName("moved").Partitions) {
			if p.Directory(1) != want {
				t.Errorf("%s: a replica is in %s", what, p.Directory(1))
			}
		}
	}
	allIn("new replicas", im, second)

	// The second disk is replaced. Its replicas go to the new one, unless that is cordoned, too.
	third := wire.UUID{1, 3}
	returned := func(directories, cordoned []wire.UUID) *Image {
		r := &Registration{ClusterID: "c", Level: NewestLevel, Broker: Broker{ID: 1, Incarnation: wire.UUID{9}, Directories: directories, Cordoned: cordoned}}
		rs, err := BrokerRegistration(im, NewSessions(1000, 0), r, 0, rules)
		if err != nil {
			t.Fatal(err)
		}
		return followedBy(t, im, rs)
	}
	allIn("a replaced disk", returned([]wire.UUID{first, third}, []wire.UUID{first}), third)
	allIn("no other disk", returned([]wire.UUID{first}, []wire.UUID{first}), first)

	im = followedBy(t, im, FailDirectories(im, im.Broker(1), []wire.UUID{second}, rules))
	if !im.Cordoned(1) {
		t.Errorf("a broker takes replicas although its only working directory is cordoned")
	}
}

func TestCordonReportsThatAreIgnored(t *testing.T) {
	im := cordonCluster(t, CordonLevel)
	all := followedBy(t, im, []Record{ConfigRecord{Resource: Resource{BrokerResource, "1"}, Name: CordonSetting, Value: "*"}})
	dirs := []wire.UUID{{1, 1}}
	for what, rs := range map[string][]Record{
		"another incarnation": ChangeCordons(im, &CordonReport{Broker: 1, Incarnation: wire.UUID{9}, Directories: dirs}),
		"an earlier setting":  ChangeCordons(im, &CordonReport{Broker: 1, Incarnation: wire.UUID{1}, Setting: new("/a"), Directories: dirs}),
		"an unknown broker":   ChangeCordons(im, &CordonReport{Broker: 3, Directories: dirs}),
		"the value *":         ChangeCordons(all, &CordonReport{Broker: 1, Incarnation: wire.UUID{1}, Setting: new("*"), Directories: dirs}),
		"a lower level":       ChangeCordons(cordonCluster(t, CordonLevel-1), &CordonReport{Broker: 1, Incarnation: wire.UUID{1}, Directories: dirs}),
	} {
		if rs != nil {
			t.Errorf("%s: %v", what, rs)
		}
	}
	old := cordonCluster(t, CordonLevel-1)
	r := &Registration{ClusterID: "c", Level: NewestLevel, Broker: Broker{ID: 1, Incarnation: wire.UUID{9}, Directories: dirs, Cordoned: dirs}}
	if rs, err := BrokerRegistration(old, NewSessions(1000, 0), r, 0, &Rules{}); err != nil || followedBy(t, old, rs).Broker(1).Cordoned != nil {
		t.Errorf("a registration at a lower level: %v, %v", rs, err)
	}
}

func TestPathsOfACordonNeedTheirBrokerAndTheLevel(t *testing.T) {
	for _, c := range []struct {
		level            int16
		checkedBy, value string
		want             wire.Code
	}{
		{CordonLevel, "1", "/a,/c", wire.None},
		{CordonLevel, "2", "/a,/c", wire.InvalidConfig},
		{CordonLevel, "", " /b", wire.None},
		{CordonLevel, "", "", wire.None},
		{CordonLevel - 1, "1", "/c", wire.InvalidConfig},
		{CordonLevel - 1, "2", "*", wire.None},
	} {
		broker := Resource{BrokerResource, "1"}
		im := followedBy(t, cordonCluster(t, c.level), []Record{ConfigRecord{Resource: broker, Name: CordonSetting, Value: "/a,/b"}})
		change := ResourceChange{Resource: broker, Changes: []ConfigChange{{Name: CordonSetting, Value: c.value}}}
		if _, results := AlterConfigs(im, []ResourceChange{change}, 1, &Rules{CheckedBy: c.checkedBy}); results[0].Code != c.want {
			t.Errorf("%+v: %+v", c, results[0])
		}
	}
}
