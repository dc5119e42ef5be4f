package sim

import (
	"context"
	"encoding/binary"
	"hash/fnv"
	"time"
)

// Sum is the combined result of several clusters.
type Sum struct {
	Result
	First, Last uint64 // seeds
	Worlds      int
	Most        int // largest number of brokers in one cluster
}

// Play simulates one cluster after the other, each with the next seed, until span has passed in
// them. The error is a *Violation, or that of the context.
func Play(ctx context.Context, o Options, span time.Duration) (Sum, error) {
	all := Sum{First: o.Seed}
	hash := fnv.New64a()
	for ; all.Simulated < span.Milliseconds(); o.Seed++ {
		if err := ctx.Err(); err != nil {
			return all, err
		}
		all.Last = o.Seed
		r, err := Run(o)
		if err != nil {
			return all, err
		}
		hash.Write(binary.LittleEndian.AppendUint64(nil, r.Hash))
		all.add(&r)
	}
	all.Hash = hash.Sum64()
	return all, nil
}

func (s *Sum) add(r *Result) {
	s.Worlds++
	s.Most = max(s.Most, r.Nodes)
	s.Events += r.Events
	s.Simulated += r.Simulated
	s.Committed += r.Committed
	s.Acked += r.Acked
	s.Read += r.Read
	s.Epochs += r.Epochs
	s.Crashes += r.Crashes
	s.Disks += r.Disks
	s.Damages += r.Damages
	s.Errors += r.Errors
	s.Full += r.Full
	s.Pauses += r.Pauses
	s.ClockSteps += r.ClockSteps
	s.Moves += r.Moves
	s.Kept += r.Kept
	s.Unclean += r.Unclean
	s.Cuts += r.Cuts
	s.BuffersLost += r.BuffersLost
	s.OnlyInJournal += r.OnlyInJournal
	s.Submitted += r.Submitted
	s.Unfinished += r.Unfinished
	s.CrashesInWrite += r.CrashesInWrite
	s.ModeChanges += r.ModeChanges
	s.Outages += r.Outages
	s.Demotions += r.Demotions
	s.Additional += r.Additional
	s.TxnsCommitted += r.TxnsCommitted
	s.TxnsAborted += r.TxnsAborted
	s.TxnsLeft += r.TxnsLeft
	s.Handovers += r.Handovers
	s.TaskHandovers += r.TaskHandovers
	s.Shared += r.Shared
	s.Checkpoints += r.Checkpoints
	s.Overload.add(&r.Overload)
	s.Late.add(&r.Late)
	s.Bucket.add(&r.Bucket)
	s.Quorum.add(&r.Quorum)
}
