package meta

import (
	"fmt"

	"github.com/millrace/millrace/wire"
)

// Controller is the registration of a node that has only the controller role. It is immutable. A node
// is registered as a broker or as a controller, never as both.
type Controller struct {
	ID          int32
	Epoch       int64     // offset of the record that registered this incarnation
	Incarnation wire.UUID // id of the process; each start has a new one
	Level       int16     // newest level that its release knows
}

// String prints the registration.
func (c *Controller) String() string {
	return fmt.Sprintf("controller %d controllerEpoch=%d level=%d incarnation=%s", c.ID, c.Epoch, c.Level, c.Incarnation)
}

// ControllerRegistrationRecord adds a controller, or replaces its registration.
type ControllerRegistrationRecord struct {
	// Controller is the new registration. Epoch 0 stands for the offset of this record.
	Controller Controller
}

// UnregisterControllerRecord removes the registration of a controller.
type UnregisterControllerRecord struct {
	ID int32
}

func (ControllerRegistrationRecord) kind() kind { return kindControllerRegistration }
func (UnregisterControllerRecord) kind() kind   { return kindUnregisterController }

// Controller returns the node with that id if it has only the controller role, or nil.
func (im *Image) Controller(id int32) *Controller {
	c, _ := getKey(im.controllers, id)
	return c
}

// EachController calls f for every node with only the controller role, ordered by id, until f
// returns false.
func (im *Image) EachController(f func(*Controller) bool) {
	im.controllers.each(func(_ int32, c *Controller) bool { return f(c) })
}

// ControllerCount returns the number of nodes with only the controller role.
func (im *Image) ControllerCount() int { return im.controllers.count }

// SeparateFeature is the name of the feature that marks a cluster which was created by nodes with only
// the controller role. Its brokers replicate over the listener between brokers, as in Kafka. Only the
// creation of a cluster sets it, so a running cluster never changes its path. Clients do not see it.
const SeparateFeature = "millrace.separate.controllers"

// CreateSeparate returns the records that mark a new cluster with SeparateFeature.
func CreateSeparate() []Record { return []Record{FeatureLevelRecord{SeparateFeature, 1}} }

// CreatedSeparate reports whether the cluster was created with CreateSeparate.
func (im *Image) CreatedSeparate() bool { return im.Feature(SeparateFeature) > 0 }

// ActingBroker returns the broker that does the controller's work with log data, such as the deletion
// of objects in the bucket. That is the leader of the quorum if it is a broker, and otherwise the
// active broker with the lowest id. It is NoLeader without a leader or such a broker.
func (im *Image) ActingBroker(leader int32) int32 {
	if im.Controller(leader) == nil {
		return leader
	}
	acting := NoLeader
	im.EachBroker(func(b *Broker) bool {
		if im.active(b.ID) {
			acting = b.ID
		}
		return acting == NoLeader
	})
	return acting
}

// RegisterController decides on the start of a node with only the controller role. c.Epoch is 0 in
// the first request. A request with the granted epoch asks whether the node is still registered.
//
// A node that was a broker loses that registration, but only if it has no replica.
func RegisterController(im *Image, s *Sessions, clusterID string, c Controller, now int64, rules *Rules) ([]Record, error) {
	switch was := im.Controller(c.ID); {
	case clusterID != im.ClusterID():
		return nil, refused(wire.InconsistentClusterID, "Expected cluster ID %s, but got cluster ID %s", im.ClusterID(), clusterID)
	case was != nil && was.Incarnation == c.Incarnation:
		return nil, nil
	case c.Epoch != 0:
		return nil, refused(wire.BrokerIDNotRegistered, "Controller %d has been removed from the cluster", c.ID)
	case c.Incarnation.IsZero():
		return nil, refused(wire.InvalidRegistration, "Controller %d has no incarnation", c.ID)
	case im.Node(c.ID) == nil:
		return nil, refused(wire.NotController, "Node %d is not a member of the metadata quorum yet", c.ID)
	case c.Level < im.Level():
		return nil, refused(wire.UnsupportedVersion, "Controller %d runs a release of level %d, but the cluster has level %d since all of its nodes "+
			"were upgraded. Start the controller with the newer release", c.ID, c.Level, im.Level())
	}
	rs, ok := NeedLevel(im, ControllerLevel)
	if !ok {
		return nil, LevelTooLow(im.Level(), "process.roles=controller")
	}
	if b := im.Broker(c.ID); b != nil {
		if err := CheckNoOtherProcess(im, s, c.ID, c.Incarnation, now); err != nil {
			return nil, err
		}
		if count := im.replicasOn(c.ID); count > 0 {
			return nil, refused(wire.InvalidRegistration, "Node %d is a broker with %d replicas, and a controller holds none. "+
				"Start it with the broker role, and move its replicas to other brokers first", c.ID, count)
		}
		rs = append(rs, removeBroker(im, b, rules)...)
	}
	return append(rs, ControllerRegistrationRecord{c}), nil
}

// LevelTooLow returns the refusal of a node whose setting needs ControllerLevel.
func LevelTooLow(level int16, setting string) error {
	return refused(wire.UnsupportedVersion, "%s needs a cluster of level %d, and this one has level %d. "+
		"Upgrade and start all of its nodes first, with their present settings", setting, ControllerLevel, level)
}

func (im *Image) replicasOn(id int32) (count int) {
	im.EachTopic(func(t *Topic) bool {
		for i := range t.Partitions {
			if contains(t.Partitions[i].Replicas, id) {
				count++
			}
		}
		return true
	})
	return count
}

// UnregisterController removes a node with only the controller role from the cluster. If it runs, it
// shuts down. A later start joins it as a new node. leader is the active controller.
//
// A voter is refused, because the quorum would wait for a node that the cluster does not list. Kafka
// removes the registration of any controller but the active one.
func UnregisterController(im *Image, id, leader int32) ([]Record, error) {
	n, registered := im.Node(id), im.Controller(id) != nil
	switch {
	case id == leader:
		return nil, refused(wire.InvalidRequest, "Controller cannot unregister itself while it is active.")
	case n != nil && n.Votes:
		return nil, refused(wire.InvalidRequest, "Controller %d votes in the metadata quorum. Remove its vote first: millrace cluster voter remove %[1]d", id)
	case !registered && (n == nil || im.Broker(id) != nil):
		return nil, refused(wire.ControllerIDNotRegistered, "Controller ID %d is not currently registered.", id)
	}
	var rs []Record
	if n != nil { // it may have ended before its registration
		rs = append(rs, RemoveNodeRecord{id})
	}
	if registered {
		rs = append(rs, UnregisterControllerRecord{id})
	}
	return rs, nil
}
