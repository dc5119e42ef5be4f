package group

import (
	"bytes"
	"fmt"

	"github.com/millrace/millrace/wire"
)

// Replay applies a record of the partition, in the order of the log. It skips unknown types of
// records. An impossible record is an error and changes nothing.
func (s *Shard) Replay(key, value []byte) error { return s.replay(-1, key, value) }

// ReplayTransactional applies a record of a transactional batch, like Replay. An offset becomes
// valid when EndTransaction commits the transaction.
func (s *Shard) ReplayTransactional(producerID int64, key, value []byte) error {
	return s.replay(producerID, key, value)
}

// replay applies a record of the transaction of a producer, or of none if the producer id is -1.
func (s *Shard) replay(producerID int64, key, value []byte) error {
	s.position++
	k, ok, err := decodeKey(key)
	if err != nil || !ok {
		return err
	}
	if k.offset {
		return s.replayOffset(producerID, &k, value)
	}
	if k.recordType != groupKey {
		return s.replayEpochRecord(&k, value)
	}
	return s.replayGroup(&k, value)
}

func (s *Shard) replayOffset(producerID int64, k *recordKey, value []byte) error {
	g := s.groups[k.group]
	if value == nil {
		if g != nil {
			g.removeOffset(k.topic, k.partition)
			g.tidy(k.topic)
			g.removeUnstable(k.topic, k.partition)
		}
		return nil
	}
	c, err := decodeOffset(value)
	if err != nil {
		return fmt.Errorf("%w (group %s, %s-%d)", err, k.group, k.topic, k.partition)
	}
	if g == nil {
		g = s.create(c.committedAt, k.group).group
	}
	c.position = s.position
	if producerID >= 0 {
		g.addUnstable(producerID, k.topic, k.partition, &c)
	} else {
		g.setOffset(k.topic, k.partition, &c)
	}
	return nil
}

func (s *Shard) replayGroup(k *recordKey, value []byte) error {
	if value == nil {
		if g := s.groups[k.group]; g != nil {
			g.classicEnd = s.position
		}
		if g := s.classic(k.group); g != nil {
			s.dissolve(g.group)
		}
		return nil
	}
	v, err := decodeGroup(value)
	if err == nil {
		err = v.check()
	}
	if err != nil {
		return fmt.Errorf("%w (group %s)", err, k.group)
	}
	if s.groups[k.group] == nil {
		s.create(v.StateSince, k.group)
	}
	restoreClassic(s.groups[k.group], &v)
	return nil
}

// dissolve applies the tombstone of a membership. Offsets stay, because the group is about to get
// members of another kind. A deleted group has lost its offsets before.
func (s *Shard) dissolve(g *group) {
	if len(g.offsets)+len(g.unstable) == 0 {
		s.drop(g)
	} else {
		g.becomeClassic(-1)
	}
}

// restoreClassic makes the group a classic one with the members of a record.
func restoreClassic(of *group, v *groupValue) *classicGroup {
	g := of.becomeClassic(v.StateSince)
	g.generation = v.Generation
	g.protocol = v.Protocol
	g.leader = v.Leader.Value
	g.protocolType = wire.StrOrNull(v.ProtocolType)
	for i := range v.Members {
		mv := &v.Members[i]
		m := &member{id: mv.ID, instance: mv.Instance, clientID: mv.ClientID, clientHost: mv.ClientHost,
			sessionTimeoutMs: mv.SessionTimeoutMs, rebalanceTimeoutMs: mv.RebalanceTimeoutMs,
			protocols:  []Protocol{{v.Protocol.Value, bytes.Clone(mv.Subscription)}},
			assignment: bytes.Clone(mv.Assignment)}
		if mv.RebalanceTimeoutMs == -1 { // version 0 has none
			m.rebalanceTimeoutMs = mv.SessionTimeoutMs
		}
		m.session.Owner = m
		g.add(m)
	}
	if len(g.members) > 0 {
		g.state = Stable
	}
	g.subscribe()
	return g
}

// check returns an error for impossible values.
func (v *groupValue) check() error {
	ids, instances := map[string]bool{}, map[string]bool{}
	for i := range v.Members {
		m := &v.Members[i]
		switch {
		case m.ID == "":
			return fmt.Errorf("group: member %d of a group's record has no id", i)
		case ids[m.ID]:
			return fmt.Errorf("group: a group's record has member %s twice", m.ID)
		case m.Instance.Valid && instances[m.Instance.Value]:
			return fmt.Errorf("group: a group's record has instance %s twice", m.Instance.Value)
		}
		ids[m.ID] = true
		if m.Instance.Valid {
			instances[m.Instance.Value] = true
		}
	}
	return nil
}

// Loaded makes the shard active and starts the sessions of the restored members.
func (s *Shard) Loaded(now int64) {
	s.active = true
	s.members.Activate()
	s.offsets.Activate()
	for kind := range s.population {
		s.population[kind].Activate()
	}
	s.eachGroup(func(g *group) {
		g.membership.loaded(now)
		g.repeatOffsets() // Kafka and release 0.3.0 do not repeat them, and a failover may have cut them off
	})
}

// loaded begins an unfinished rebalance again. A group above the size limit rebalances after its
// members had time to commit.
func (g *classicGroup) loaded(now int64) {
	s := g.shard
	marker := g.byID[markerID]
	if marker != nil {
		s.remove(g, marker)
		g.subscribe()
	}
	for _, m := range g.members {
		s.prolong(now, m)
	}
	if marker != nil || len(g.members) > s.options.MaxSize {
		s.prepare(now, g)
	}
}
