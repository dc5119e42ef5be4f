package backup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire/record"
)

// The copy of a partition may end before the offset of a group, for example if the partition had no
// leader. The group would then skip new records. So a restore appends a record with a lower offset
// to the log of the coordinator.

// Lowered describes an offset of a group that a restore has set to the end of its partition.
type Lowered struct {
	Group     string `json:"group"`
	Share     bool   `json:"share_group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"` // for a share group, the end of the records that it has got
	To        int64  `json:"to"`
}

// correction is the record that lowers an offset.
type correction struct {
	Lowered
	key, value []byte
}

// findCorrections reads the logs of the groups. Each node reads all of them, so each restore names
// all lowered offsets.
func (r *restorer) findCorrections() (lowered []Lowered, err error) {
	r.ends = map[partitionID]int64{}
	r.corrections = map[partitionID][]correction{}
	lowered = []Lowered{}
	for _, p := range r.shape.backup.Partitions {
		r.ends[p.id()] = p.End
	}
	for _, p := range r.shape.backup.Partitions {
		var list []correction
		switch p.Topic {
		case meta.OffsetsTopic:
			list, err = r.correctOffsets(p)
		case meta.ShareStateTopic:
			list, err = r.correctShares(p)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p, err)
		}
		slices.SortFunc(list, func(a, b correction) int { return slices.Compare(a.key, b.key) })
		r.corrections[p.id()] = list
		for _, c := range list {
			lowered = append(lowered, c.Lowered)
		}
	}
	slices.SortStableFunc(lowered, func(a, b Lowered) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return lowered, nil
}

// storedOffset is a record with a committed offset, or its tombstone.
type storedOffset struct {
	at    int64       // offset of the record
	ahead *correction // nil unless the committed offset is above the end of its partition
}

// openOffsets are the offsets in the open transaction of a producer.
type openOffsets struct {
	epoch   int16
	offsets map[topicrecords.OffsetCommitKey]storedOffset
}

// correctOffsets replays a partition of __consumer_offsets, as the restored coordinator will.
func (r *restorer) correctOffsets(p *partition) (list []correction, err error) {
	valid, open := map[topicrecords.OffsetCommitKey]storedOffset{}, map[int64]*openOffsets{}
	end := func(producerID int64, commit bool) {
		if o := open[producerID]; o != nil && commit {
			for key, stored := range o.offsets {
				if other, ok := valid[key]; !ok || other.at < stored.at {
					valid[key] = stored
				}
			}
		}
		delete(open, producerID)
	}
	err = r.dir.eachBatch(p, &r.buf, func(b record.Batch) error {
		if b.Control() {
			// Compaction may have left a marker without its record.
			if m, err := record.ParseControl(r.decisions.settle(p, b)); err == nil {
				end(m.ProducerID, m.Commit)
			}
			return nil
		}
		into := valid
		if b.Transactional() {
			if open[b.ProducerID()] == nil {
				open[b.ProducerID()] = &openOffsets{offsets: map[topicrecords.OffsetCommitKey]storedOffset{}}
			}
			open[b.ProducerID()].epoch, into = b.ProducerEpoch(), open[b.ProducerID()].offsets
		}
		return b.Iterate(anyBatch, func(rec record.Record) error {
			var key topicrecords.OffsetCommitKey
			if kind, fields, err := topicrecords.CutInt16(rec.Key); err == nil && (kind == 0 || kind == 1) {
				if _, err := key.Decode(0, fields); err == nil {
					into[key] = storedOffset{rec.Offset, r.lowerOffset(&key, rec.Value)}
				}
			}
			return nil
		})
	})
	for id, o := range open {
		end(id, r.decisions.commits(&engine.Producer{ID: id, Epoch: o.epoch}))
	}
	for _, stored := range valid {
		if stored.ahead != nil {
			list = append(list, *stored.ahead)
		}
	}
	return list, err
}

// lowerOffset returns the correction of a committed offset, or nil if it needs none. A value that
// cannot be read is left to the coordinator, which reports it.
func (r *restorer) lowerOffset(key *topicrecords.OffsetCommitKey, value []byte) *correction {
	var v topicrecords.OffsetCommitValue
	version, fields, err := topicrecords.CutInt16(value)
	if err == nil {
		_, err = v.Decode(version, fields)
	}
	end := int64(0) // a topic that is created later begins there
	if t := r.image.TopicByName(key.Topic); t != nil {
		end = r.ends[partitionID{t.ID, key.Partition}]
	}
	if err != nil || v.Offset <= end {
		return nil
	}
	c := &correction{Lowered: Lowered{Group: key.Group, Topic: key.Topic, Partition: key.Partition, From: v.Offset, To: end}}
	v.Offset, v.LeaderEpoch = end, -1
	c.key, c.value = key.Append(0, topicrecords.AppendInt16(nil, 1)), v.Append(version, topicrecords.AppendInt16(nil, version))
	return c
}

// correctShares replays a partition of __share_group_state. A corrected state starts at most at the
// end of its partition, and says nothing about later records.
func (r *restorer) correctShares(p *partition) (list []correction, err error) {
	now := r.shape.backup.Moment.UnixMilli()
	shard := share.NewShard(share.Options{Exists: func(share.TopicPartition) bool { return true }, Wall: func() int64 { return now }})
	snapshots := map[topicrecords.ShareStateKey]topicrecords.ShareSnapshotValue{} // the last one of each state
	err = r.dir.eachBatch(p, &r.buf, func(b record.Batch) error {
		return b.Iterate(anyBatch, func(rec record.Record) error {
			kind, fields, _ := topicrecords.CutInt16(rec.Key)
			// A record that cannot be read is left to the coordinator, which reports it.
			if shard.Replay(rec.Key, rec.Value) != nil || kind != topicrecords.TypeShareSnapshot {
				return nil
			}
			var key topicrecords.ShareStateKey
			var v topicrecords.ShareSnapshotValue
			_, _ = key.Decode(0, fields) // Replay has read key and value
			delete(snapshots, key)
			if version, fields, err := topicrecords.CutInt16(rec.Value); err == nil {
				_, _ = v.Decode(version, fields)
				snapshots[key] = v
			}
			return nil
		})
	})
	for key, v := range snapshots {
		k := share.Key{Group: key.Group, TopicPartition: share.TopicPartition{Topic: key.TopicID, Index: key.Partition}}
		t := r.image.TopicByID(key.TopicID)
		summary, _ := shard.Do(share.OpSummarize, k, &share.State{})
		state, refused := shard.Do(share.OpRead, k, &share.State{LeaderEpoch: max(summary.LeaderEpoch, 0)})
		end, reached := r.ends[partitionID{key.TopicID, key.Partition}], state.Start
		if n := len(state.Ranges); n > 0 {
			reached = max(reached, state.Ranges[n-1].Last+1)
		}
		if t == nil || refused != nil || reached <= end {
			continue // the coordinator removes the states of unknown topics
		}
		var ranges []share.Range
		v.SnapshotEpoch = v.SnapshotEpoch + 1
		v.LeaderEpoch = state.LeaderEpoch
		v.StartOffset = min(state.Start, end)
		v.DeliveryCompleteCount = 0
		for _, one := range state.Ranges {
			if one.Last = min(one.Last, end-1); one.First > one.Last {
				break
			}
			ranges = append(ranges, one)
			if one.State == share.Acknowledged || one.State == share.Archived {
				v.DeliveryCompleteCount += int32(one.Last - one.First + 1)
			}
		}
		v.StateBatches = share.ToBatches[topicrecords.ShareSnapshotValueBatch](ranges)
		list = append(list, correction{Lowered{key.Group, true, t.Name, key.Partition, reached, end},
			key.Append(0, topicrecords.AppendInt16(nil, topicrecords.TypeShareSnapshot)), v.Append(0, topicrecords.AppendInt16(nil, 0))})
	}
	return list, err
}
