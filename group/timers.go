package group

import "github.com/millrace/millrace/internal/base/schedule"

// timerOwner is a group, a member or a pending member id.
type timerOwner interface{ expire(s *Shard, now int64) }

// timer is one planned event of a shard.
type timer = schedule.Timer[timerOwner]

// Deadline returns the earliest time at which Advance may have work, or -1.
func (s *Shard) Deadline() int64 { return s.timers.Deadline() }

// Advance handles all due events: time-outs of sessions and rebalances, and ends of delays.
func (s *Shard) Advance(now int64) {
	for x := s.timers.Next(now); x != nil; x = s.timers.Next(now) {
		x.Owner.expire(s, now)
	}
}
