package broker

import (
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// partKey identifies a partition by the name of its topic.
type partKey struct {
	name  string
	index int32
}

// topic finds a topic by name or by ID. Without a topic it returns the error for the client.
func (h *brokerHalf) topic(name string, id wire.UUID, byID bool) (*replica.Topic, error) {
	if byID {
		if t := h.table.TopicByID(id); t != nil {
			return t, nil
		}
		return nil, wire.UnknownTopicID
	}
	if t := h.table.Topic(name); t != nil {
		return t, nil
	}
	return nil, wire.UnknownTopicOrPartition
}

// partitionOf returns this broker's replica of a partition, or the error for the client.
func partitionOf(t *replica.Topic, index int32) (*replica.Partition, error) {
	p, exists := t.Partition(index)
	switch {
	case !exists:
		return nil, wire.UnknownTopicOrPartition
	case p == nil:
		return nil, wire.NotLeaderOrFollower
	}
	return p, nil
}

// partitionNamed is partitionOf for the name of a topic.
func partitionNamed(table *replica.Table, topic string, index int32) (*replica.Partition, error) {
	if t := table.Topic(topic); t != nil {
		return partitionOf(t, index)
	}
	return nil, wire.UnknownTopicOrPartition
}

// hint has the leader of a partition and its address, for responses (KIP-951).
type hint struct {
	id, epoch, port int32
	host, rack      string // host is "" if the leader's address is not known
}

// leaderOf returns the leader of a partition in the newest image, with its address for clients of
// this connection's listener.
func (h *brokerHalf) leaderOf(t *replica.Topic, index int32, conn *netio.Conn) (leader hint, ok bool) {
	im := h.image()
	mt := im.TopicByID(t.ID)
	if mt == nil {
		return leader, false
	}
	p := h.registration.Successors().Update(mt, index)
	if p == nil || (p == mt.Partition(index) && noteIsolatedRefusal(t, index, conn)) {
		return leader, false
	}
	leader.id, leader.epoch = p.Leader, p.LeaderEpoch
	if b := im.Broker(p.Leader); b != nil {
		leader.rack = b.Rack
		leader.host, leader.port, _ = h.advertiser.addressOf(b, conn)
	}
	return leader, true
}

// otherRack returns the rack of a client if a replica there may be nearer than this broker and
// replica.selector.class is set (KIP-392). Otherwise it returns "". The string belongs to the
// image, not to the frame.
func (h *brokerHalf) otherRack(rack string) (other string) {
	if rack == "" || !h.limits.rackAware {
		return ""
	}
	im := h.image()
	if b := im.Broker(h.id); b == nil || b.Rack == rack {
		return ""
	}
	im.EachBroker(func(b *meta.Broker) bool {
		if b.Rack == rack {
			other = b.Rack
		}
		return other == ""
	})
	return other
}
