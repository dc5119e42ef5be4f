package sim

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire/record"
)

// isLinked reports whether the topic of a seed with outages begins as the copy of a cluster link.
func isLinked(seed uint64) bool { return seed%17 < 3 }

const linkName = "link"

// linkSource is the source of a cluster link. Whichever broker believes that it leads copies the next
// batches, until the topic fails over after two thirds of the events. The leader epochs of these
// batches have nothing to do with the elections, and the invariants must hold all the same. They
// carry the ID of a real producer, whose batches must not count as duplicates afterwards.
type linkSource struct {
	w           *world
	batches     []record.Batch
	end         int64
	leaderEpoch int32
}

// link makes the records that create the topic those of a copy. The last one is its partition.
func (s *linkSource) link(rs []meta.Record) []meta.Record {
	p := rs[len(rs)-1].(meta.PartitionRecord)
	p.Partition.LeaderEpoch = meta.RestoreEpochs
	return append(rs[:len(rs)-1], p, meta.ClusterLink{Name: linkName},
		meta.TopicCopyRecord{TopicID: topicID, Copy: meta.TopicCopy{Link: linkName, OwnFrom: meta.RestoreEpochs, State: meta.Following}})
}

func (s *linkSource) failOver() {
	c := &s.w.controller
	step := &meta.LinkStep{Kind: meta.FailOver, Topics: []meta.StepTopic{{ID: topicID}}}
	rs, _, err := meta.ChangeLink(c.newest(), &meta.LinkChange{Link: linkName, Step: step}, &c.rules, nil)
	if err != nil {
		s.w.fail("controller: failover: %v", err)
	}
	c.commit("the topic fails over", rs...)
}

// fetch returns a few batches from an offset on, and produces them first if necessary.
func (s *linkSource) fetch(offset int64) []record.Batch {
	w := s.w
	for s.end <= offset+3 {
		if w.r.IntN(20) == 0 {
			s.leaderEpoch++
		}
		b, _ := w.build(record.BuildOptions{Idempotent: true, ProducerID: w.producers[0].id})
		b.Stamp(s.end, s.leaderEpoch)
		s.batches = append(s.batches, b)
		s.end = b.NextOffset()
	}
	first := slices.IndexFunc(s.batches, func(b record.Batch) bool { return b.NextOffset() > offset })
	return s.batches[first : first+1+w.r.IntN(2)]
}

// copyTo appends the next batches at a broker that believes that it leads a following topic.
func (s *linkSource) copyTo(n *node) {
	w, life := s.w, n.table
	p := n.partition()
	if p.Open() != nil {
		return
	}
	end := p.Log().LogEnd()
	batches := s.fetch(end)
	acked := func(_ *replica.AckWaiter, err error) {
		if err == nil && n.table == life {
			w.sum.Acked++
			w.check.acked(n, end)
		}
	}
	writer := replica.CopyWriter{Partition: p, LeaderEpoch: p.LeaderEpoch()}
	count, pending, err := writer.Append(batches, w.now, &replica.AckWaiter{Done: acked})
	if errors.Is(err, replica.ErrCannotCopy) && p.LogStart() < end {
		w.fail("broker %d: copy: %v", n.id, err)
	}
	if count == 0 {
		return
	}
	end = batches[count-1].NextOffset()
	w.tell("broker %d copies [%d,%d)", n.id, batches[0].BaseOffset(), end)
	if !pending {
		acked(nil, nil)
	}
}
