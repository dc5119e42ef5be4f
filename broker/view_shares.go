package broker

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// ShareStats has the share groups that this broker serves as the leader of partitions. The counters
// count records since the start.
type ShareStats struct {
	Sessions, Partitions int
	WaitingFetches       int64
	LeaderBytes          int64 // memory of the share partitions
	CoordinatorBytes     int64 // memory of the states that this broker coordinates

	FirstDeliveries, LaterDeliveries            int64
	Gaps, Accepted, Released, Rejected, Renewed int64 // counts by the type of the acknowledgement
	Expired                                     int64 // records whose locks have timed out
	DeadLetters, LostDeadLetters                int64
}

func (s *shares) stats() ShareStats {
	l := s.leader.Stats()
	written, lost := s.letters.Counts()
	acks := &l.Acknowledged
	return ShareStats{l.Sessions, l.Partitions, l.Waiting, l.Bytes, int64(s.memory.Used()), l.First, l.Repeated,
		acks[share.AckGap], acks[share.AckAccept], acks[share.AckRelease], acks[share.AckReject], acks[share.AckRenew], l.Expired, written, lost}
}

// findProgress sets the offsets of share groups to the start offset plus the finished records
// behind it. The lag then follows as for a committed offset. A partition without a start is left
// out. So is a whole topic if one of its coordinators does not respond, because its sum would be
// too low.
func (gl *groupLags) findProgress(ctx context.Context, groups []GroupStats) {
	type result struct {
		topic *GroupTopicStats
		calls []*sharelink.Call
	}
	im, due := gl.image(), 0
	for i := range groups {
		if groups[i].shared {
			due += len(groups[i].Topics)
		}
	}
	results := make(chan result, due)
	for i := range groups {
		for j := 0; groups[i].shared && j < len(groups[i].Topics); j++ {
			a := result{topic: &groups[i].Topics[j]}
			if t := im.TopicByName(a.topic.Topic); t != nil {
				for _, p := range a.topic.Partitions {
					a.calls = append(a.calls, &sharelink.Call{TopicPartition: share.TopicPartition{Topic: t.ID, Index: p.Partition}})
				}
			}
			a.topic.Partitions = nil
			gl.shares.Ask(share.OpSummarize, groups[i].Name, a.calls, func() { results <- a })
		}
	}
	for ; due > 0 && ctx.Err() == nil; due-- {
		select {
		case <-ctx.Done():
		case a := <-results:
			a.topic.Partitions, a.topic.done = progressOf(a.calls)
		}
	}
	for i := range groups {
		if g := &groups[i]; g.shared {
			g.Topics = slices.DeleteFunc(g.Topics, func(t GroupTopicStats) bool { return t.Partitions == nil })
		}
	}
}

func progressOf(calls []*sharelink.Call) (progress []OffsetStats, done map[int32]int64) {
	done = map[int32]int64{}
	for _, c := range calls {
		if c.Code != wire.None {
			return nil, nil
		}
		if c.Result.Start >= 0 {
			done[c.Index] = int64(max(c.Result.Complete, 0))
			progress = append(progress, OffsetStats{c.Index, c.Result.Start + done[c.Index], -1})
		}
	}
	return progress, done
}
