package meta

import (
	"errors"
	"slices"
	"testing"

	"github.com/millrace/millrace/wire"
)

// levelCluster returns a cluster of three brokers that are members of the quorum.
func levelCluster(t *testing.T) *Image {
	rs := Bootstrap("level")
	for id := range int32(3) {
		rs = append(rs, NodeRecord{Node{ID: id, Raft: uint64(id) + 1, Host: "h", Port: 1, Votes: true}}, BrokerRegistrationRecord{Broker{ID: id, Incarnation: wire.UUID{1}}})
	}
	return mustApply(t, Empty(), rs)
}

func TestLevelWaitsForAllNodes(t *testing.T) {
	im, s := levelCluster(t), NewSessions(1000, 0)
	report := func(id int32, level int16) {
		s.Touch(im, &Heartbeat{Broker: id, Epoch: im.Broker(id).Epoch, Level: level}, 1)
	}
	report(0, NewestLevel)
	report(1, NewestLevel)
	if rs := RaiseLevel(im, s); rs != nil {
		t.Errorf("broker 2 was never heard, and the level is raised: %v", rs)
	}
	report(2, 0) // release 0.1.0 reports no level
	if rs := RaiseLevel(im, s); rs != nil {
		t.Errorf("broker 2 runs release 0.1.0, and the level is raised: %v", rs)
	}
	report(2, NewestLevel)
	joining := mustApply(t, im, []Record{NodeRecord{Node{ID: 3, Raft: 4, Host: "h", Port: 1}}})
	if rs := RaiseLevel(joining, s); rs != nil {
		t.Errorf("node 3 has not registered its broker yet, and the level is raised: %v", rs)
	}
	if im.Level() != 1 {
		t.Errorf("level %d before it is raised", im.Level())
	}
	im = mustApply(t, im, RaiseLevel(im, s))
	if im.Level() != NewestLevel {
		t.Errorf("level %d, want %d", im.Level(), NewestLevel)
	}
	if rs := RaiseLevel(im, s); rs != nil {
		t.Errorf("the level is raised twice: %v", rs)
	}
}

// A broker may be upgraded, report its level, and come back as release 0.1.0.
func TestLevelOfAnEarlierStartDoesNotCount(t *testing.T) {
	im, s := levelCluster(t), NewSessions(1000, 0)
	for id := range int32(3) {
		s.Touch(im, &Heartbeat{Broker: id, Epoch: im.Broker(id).Epoch, Level: NewestLevel}, 1)
	}
	im = mustApply(t, im, []Record{BrokerRegistrationRecord{Broker{ID: 1, Incarnation: wire.UUID{2}}}})
	if rs := RaiseLevel(im, s); rs != nil {
		t.Errorf("broker 1 has started again without a report, and the level is raised: %v", rs)
	}
}

func TestOlderReleaseIsRefusedAtANewerLevel(t *testing.T) {
	im := levelCluster(t)
	back := &Registration{ClusterID: "level", Broker: Broker{ID: 1, Incarnation: wire.UUID{9}, Directories: []wire.UUID{{15: 200}}}, PreviousEpoch: -1}
	if _, err := BrokerRegistration(im, NewSessions(1000, 0), back, 5000, &Rules{}); err != nil {
		t.Errorf("at level 1: %v", err)
	}
	im = mustApply(t, im, RaiseLevelAlone(im))
	if _, err := BrokerRegistration(im, NewSessions(1000, 0), back, 5000, &Rules{}); !errors.Is(err, wire.UnsupportedVersion) {
		t.Errorf("release 0.1.0 at level 2: %v", err)
	}
	back.Level = NewestLevel
	if _, err := BrokerRegistration(im, NewSessions(1000, 0), back, 5000, &Rules{}); err != nil {
		t.Errorf("this release at level 2: %v", err)
	}
}

// A cluster gets the features of each level once. So an operator's lower transaction.version stays.
func TestLevelsRiseWithTheOldestRelease(t *testing.T) {
	im, s := levelCluster(t), NewSessions(1000, 0)
	raise := func(levels ...int16) {
		for id, level := range levels {
			s.Touch(im, &Heartbeat{Broker: int32(id), Epoch: im.Broker(int32(id)).Epoch, Level: level}, 1)
		}
		im = mustApply(t, im, RaiseLevel(im, s))
	}
	features := func() []int16 {
		return []int16{im.Level(), im.Feature(TransactionVersionFeature), im.Feature(GroupVersionFeature), im.Feature(ShareVersionFeature), im.Feature(StreamsVersionFeature)}
	}
	raise(3, 2, 3)
	if !slices.Equal(features(), []int16{2, 2, 0, 0, 0}) {
		t.Errorf("%v with a node of level 2", features())
	}
	if _, err := UpdateFeatures(im, []FeatureUpdate{{GroupVersionFeature, 1, Upgrade}}, 0); err == nil {
		t.Error("consumer groups are turned on before all nodes know them")
	}
	im = mustApply(t, im, []Record{FeatureLevelRecord{TransactionVersionFeature, 1}})
	raise(3, 3, 3)
	if !slices.Equal(features(), []int16{3, 1, 1, 2, 1}) {
		t.Errorf("%v after the upgrade", features())
	}
	im = mustApply(t, levelCluster(t), RaiseLevelAlone(Empty()))
	if !slices.Equal(features(), []int16{3, 2, 1, 2, 1}) {
		t.Errorf("%v after an upgrade from level 1", features())
	}
}

// Release 0.3.0 can open the directory of a single node until a feature needs a higher level.
func TestSingleNodeRisesOnlyOnNeed(t *testing.T) {
	im, s := cluster(t, 1), NewSessions(1000, 0)
	s.Touch(im, &Heartbeat{Broker: 1, Epoch: im.Broker(1).Epoch, Level: NewestLevel}, 1)
	if im = mustApply(t, im, RaiseLevel(im, s)); im.Level() != GroupLevel {
		t.Fatalf("level %d, want %d", im.Level(), GroupLevel)
	}
	rs, ok := NeedLevel(im, BucketLevel)
	if im = mustApply(t, im, rs); !ok || im.Level() != BucketLevel {
		t.Errorf("level %d, %v, want %d", im.Level(), ok, BucketLevel)
	}
	if rs, ok := NeedLevel(levelCluster(t), BucketLevel); ok || rs != nil {
		t.Errorf("a cluster rises without the reports of its nodes: %v", rs)
	}
}
