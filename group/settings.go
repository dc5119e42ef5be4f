package group

import (
	"cmp"
	"math"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/budget"
)

// Settings are the settings of one consumer, share or streams group.
type Settings struct {
	SessionTimeoutMs int64 // 0: 45,000
	// HeartbeatIntervalMs is the interval that members are told. With 0 it is 250, and shorter for a
	// member that waits for a change.
	HeartbeatIntervalMs int64
	// AssignmentIntervalMs is the least time between two targets. 0: 1 for every four members;
	// negative: none.
	AssignmentIntervalMs int64
	MaxSize              int // members; 0: 2,147,483,647
	Streams              StreamsSettings
}

func (s Settings) withDefaults() Settings {
	s.SessionTimeoutMs = cmp.Or(s.SessionTimeoutMs, 45_000)
	s.MaxSize = cmp.Or(s.MaxSize, math.MaxInt32)
	return s
}

// A member learns of a change only by a heartbeat, so the interval decides how long a rebalance
// takes. Without a configured one it is as short as a budget of heartbeats allows.
const (
	idleIntervalMs    = 250
	busyIntervalMs    = 25
	longestIntervalMs = 5000 // Kafka's default
	// heartbeatsPerMs is the budget of all idle members of a broker, and also that of the members of
	// one group that wait for a change.
	heartbeatsPerMs = 4
)

// heartbeatInterval returns the interval that a member is told. For a member that waits it grows
// with the age of the change, because the wait may last until another member's session ends.
func (g *epochGroup[D]) heartbeatInterval(now int64, m *epochMember[D], busy bool) int32 {
	c := g.config()
	if c.HeartbeatIntervalMs >= c.SessionTimeoutMs {
		return int32(c.SessionTimeoutMs / 2)
	} else if c.HeartbeatIntervalMs > 0 {
		return int32(c.HeartbeatIntervalMs)
	}
	interval := min(max(idleIntervalMs, g.shard.options.Counters.allMembers()/heartbeatsPerMs), longestIntervalMs, c.SessionTimeoutMs/3)
	if busy || !g.atTarget(m) || g.targetEpoch < g.epoch {
		interval = min(interval, max(busyIntervalMs, int64(len(g.members))/heartbeatsPerMs, (now-g.changedAt)/8))
	}
	return int32(max(interval, 1))
}

// assignmentInterval returns the least time between two targets. Each target costs a record for
// each member, so a large group collects more changes.
func (g *epochGroup[D]) assignmentInterval() int64 {
	if ms := g.config().AssignmentIntervalMs; ms != 0 {
		return max(ms, 0)
	}
	return min(int64(len(g.members))/heartbeatsPerMs, 1000)
}

// Counters counts for the consumer, share and streams groups of all shards that share it. Any
// goroutine may read it.
type Counters struct {
	kinds [len(kindNames)]struct {
		members              budget.Usage
		assignments, expired atomic.Int64
	}
}

// Members returns the number of members in the active shards.
func (c *Counters) Members(kind Kind) int64 { return c.kinds[kind].members.Active.Load() }

// Assignments returns how many targets were stored.
func (c *Counters) Assignments(kind Kind) int64 { return c.kinds[kind].assignments.Load() }

// Expired returns how many members were removed after a time-out.
func (c *Counters) Expired(kind Kind) int64 { return c.kinds[kind].expired.Load() }

func (c *Counters) allMembers() int64 {
	return c.Members(Consumer) + c.Members(Share) + c.Members(Streams)
}
