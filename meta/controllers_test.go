package meta

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/wire"
)

// An old controller holds the level down until it is upgraded or unregistered (KAFKA-20395).
func TestControllersCountForTheLevel(t *testing.T) {
	old := Controller{ID: 7, Incarnation: wire.UUID{7}, Level: 4}
	im := mustApply(t, levelCluster(t), []Record{NodeRecord{Node{ID: 7, Raft: 8, Host: "h", Port: 1}}, ControllerRegistrationRecord{old}})
	s := NewSessions(1000, 0)
	for id := range int32(3) {
		s.Touch(im, &Heartbeat{Broker: id, Epoch: im.Broker(id).Epoch, Level: NewestLevel}, 1)
	}
	if im = mustApply(t, im, RaiseLevel(im, s)); im.Level() != 4 {
		t.Fatalf("level %d beside a controller of level 4", im.Level())
	}
	rs, err := UnregisterController(im, 7, 0)
	if err != nil {
		t.Fatal(err)
	}
	im = mustApply(t, im, rs)
	if im = mustApply(t, im, RaiseLevel(im, s)); im.Level() != NewestLevel {
		t.Fatalf("level %d after the removal of the old controller", im.Level())
	}
	im = mustApply(t, im, []Record{NodeRecord{Node{ID: 7, Raft: 9, Host: "h", Port: 1}}})
	if _, err := RegisterController(im, s, im.ClusterID(), old, 1, nil); !errors.Is(err, wire.UnsupportedVersion) {
		t.Errorf("the old release registers again: %v", err)
	}
}

func TestAVoterIsNotUnregistered(t *testing.T) {
	im := mustApply(t, levelCluster(t), []Record{
		NodeRecord{Node{ID: 7, Raft: 8, Host: "h", Port: 1, Votes: true}}, ControllerRegistrationRecord{Controller{ID: 7, Incarnation: wire.UUID{7}}},
	})
	if rs, err := UnregisterController(im, 7, 0); !errors.Is(err, wire.InvalidRequest) {
		t.Errorf("%v, %v", rs, err)
	}
}

func TestSnapshotsKeepControllersAndDefaults(t *testing.T) {
	im := mustApply(t, levelCluster(t), []Record{
		ControllerRegistrationRecord{Controller{ID: 7, Incarnation: wire.UUID{7}, Level: 6}},
		BrokerRegistrationRecord{Broker{ID: 1, Incarnation: wire.UUID{1}, InterBroker: "SSL", Defaults: map[string]string{"num.partitions": "3"}}},
	})
	back, err := DecodeSnapshot(im.AppendSnapshot(nil))
	if err != nil {
		t.Fatal(err)
	}
	if b := back.Broker(1); *back.Controller(7) != *im.Controller(7) || b.InterBroker != "SSL" || b.Defaults["num.partitions"] != "3" {
		t.Errorf("got\n%s\nwant\n%s", back, im)
	}
}

func TestTheListenerBetweenBrokersWaitsForItsLevel(t *testing.T) {
	im := levelCluster(t)
	r := &Registration{ClusterID: im.ClusterID(), Level: NewestLevel,
		Broker: Broker{ID: 5, Incarnation: wire.UUID{5}, Directories: []wire.UUID{{5}}, InterBroker: "SSL"}}
	if rs, err := BrokerRegistration(im, NewSessions(1000, 0), r, 1, nil); !errors.Is(err, wire.UnsupportedVersion) {
		t.Errorf("%v, %v", rs, err)
	}
}
