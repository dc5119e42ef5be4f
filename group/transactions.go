package group

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/wire"
)

// A consumer that processes records in a transaction commits its offsets through the producer, with
// TxnOffsetCommit. Such an offset is unstable until the marker of the transaction:
//
//	TxnOffsetCommit --> unstable --commit marker--> valid, unless a later record is valid already
//	                             --abort marker---> forgotten
//
// A partition may have unstable offsets of several producers. Other commits do not wait for them. A
// tombstone removes them all.

// unstableOffsets are offsets of open transactions, by topic, partition and producer id.
type unstableOffsets map[string]map[int32]map[int64]*committed

// offsetID names the offsets of a partition.
type offsetID struct {
	group, topic string
	partition    int32
}

// commitUnstable stores the offsets of a topic in the transaction of a producer. It appends their
// records to buf, and returns the longer buf.
func (s *Shard) commitUnstable(wall int64, g *group, isNewGroup bool, of *Producer, t *CommitTopic, buf []byte) []byte {
	topic := strings.Clone(t.Name)
	for j := range t.Partitions {
		p := &t.Partitions[j]
		if p.Code != wire.None || p.isObsolete {
			continue
		}
		c := &committed{offset: p.Offset, leaderEpoch: p.LeaderEpoch, metadata: p.Metadata.Value, topicID: t.ID, committedAt: wall, expiresAt: -1}
		bytes := unstableBytes(topic, c)
		fits := s.fitsOffset(isNewGroup, bytes) || (g.offsets[topic][p.Partition] != nil && s.offsets.FitsGrowth(bytes))
		if !fits {
			p.Code = wire.CoordinatorNotAvailable // clients repeat the request
			continue
		}
		c.metadata = strings.Clone(c.metadata)
		c.inheritSource(g.offsets[topic][p.Partition])
		g.addUnstable(of.ID, topic, p.Partition, c)
		buf = s.emitOffset(g, of, topic, p.Partition, c, buf)
	}
	return buf
}

func unstableBytes(topic string, c *committed) int {
	return unstableOverhead + len(topic) + len(c.metadata)
}

// addUnstable stores an offset in the transaction of a producer, in place of an earlier one. It
// keeps topic and c.
func (g *group) addUnstable(producerID int64, topic string, partition int32, c *committed) {
	s := g.shard
	partitions := g.unstable[topic]
	if partitions == nil {
		if g.unstable == nil {
			g.unstable = unstableOffsets{}
		}
		partitions = map[int32]map[int64]*committed{}
		g.unstable[topic] = partitions
		s.topicUses.add(topic, 1)
	}
	if partitions[partition] == nil {
		partitions[partition] = map[int64]*committed{}
	}
	if old := partitions[partition][producerID]; old != nil {
		s.offsets.Charge(-unstableBytes(topic, old))
	}
	partitions[partition][producerID] = c
	s.offsets.Charge(unstableBytes(topic, c))
	if s.transactions[producerID] == nil {
		s.transactions[producerID] = map[offsetID]struct{}{}
	}
	s.transactions[producerID][offsetID{g.id, topic, partition}] = struct{}{}
}

// removeUnstable removes the offsets that open transactions have for a partition.
func (g *group) removeUnstable(topic string, partition int32) {
	for producerID := range g.unstable[topic][partition] {
		g.takeUnstable(producerID, topic, partition)
	}
}

// takeUnstable removes and returns the offset of one transaction. It must exist.
func (g *group) takeUnstable(producerID int64, topic string, partition int32) *committed {
	s, partitions := g.shard, g.unstable[topic]
	c := partitions[partition][producerID]
	s.offsets.Charge(-unstableBytes(topic, c))
	delete(partitions[partition], producerID)
	if len(partitions[partition]) == 0 {
		delete(partitions, partition)
	}
	if len(partitions) == 0 {
		delete(g.unstable, topic)
		s.topicUses.add(topic, -1)
	}
	of := s.transactions[producerID]
	delete(of, offsetID{g.id, topic, partition})
	if len(of) == 0 {
		delete(s.transactions, producerID)
	}
	return c
}

// EndTransaction applies the marker that ends the transaction of a producer. After a commit its
// offsets are valid. An offset stays if its record lies after that of the transaction. An active
// shard may emit records, which follow the marker.
func (s *Shard) EndTransaction(producerID int64, commit bool) {
	var repeated []offsetID
	for id := range s.transactions[producerID] {
		g := s.groups[id.group]
		c := g.takeUnstable(producerID, id.topic, id.partition)
		if old := g.offsets[id.topic][id.partition]; commit && (old == nil || old.position < c.position) {
			g.setOffset(id.topic, id.partition, c)
		}
		if s.active && g.mustRepeat(id.topic, id.partition) {
			repeated = append(repeated, id)
		}
	}
	slices.SortFunc(repeated, func(a, b offsetID) int { // the same log must give the same records
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
	for _, id := range repeated {
		s.groups[id.group].repeatOffset(id.topic, id.partition)
	}
}
