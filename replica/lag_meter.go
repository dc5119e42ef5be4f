package replica

import (
	"math"
	"slices"
)

// LagMeter measures for how long the replicas of this broker that are outside their ISRs have lacked
// committed records. It notes the high watermark of each leader, and takes the time until the replica
// has reached it. The zero value is ready for use. It is not safe for concurrent use.
type LagMeter struct {
	marks map[*Partition]lagMark
}

// lagMark is the running measurement of one replica. Times are in ms.
type lagMark struct {
	highWatermark int64 // the offset that the replica has to reach
	notedAt       int64
	previousLag   int64 // the result of the previous measurement
}

// unknownHighWatermark is the target of a replica that gets no records from its leader.
const unknownHighWatermark = math.MaxInt64

// Measure returns the largest lag in ms, and whether any replica is outside its ISR. It leaves out
// partitions without a leader, and replicas that a reassignment adds. The caller repeats it regularly.
func (m *LagMeter) Measure(t *Table, now int64) (lag int64, outOfSync bool) {
	marks := make(map[*Partition]lagMark, len(m.marks))
	t.Each(func(p *Partition) bool {
		has, committed, outside := p.progressOutsideISR()
		outOfSync = outOfSync || outside
		if has >= committed {
			return true
		}
		mark, measuring := m.marks[p]
		switch {
		case !measuring:
			mark = lagMark{highWatermark: committed, notedAt: now}
		case has >= mark.highWatermark:
			mark = lagMark{highWatermark: committed, notedAt: now, previousLag: now - mark.notedAt}
		default:
			mark.highWatermark = min(mark.highWatermark, committed)
		}
		marks[p] = mark
		lag = max(lag, mark.previousLag, now-mark.notedAt)
		return true
	})
	m.marks = marks
	return lag, outOfSync
}

// progressOutsideISR returns the progress of a follower that is missing from the ISR, and the high
// watermark of its leader. Both are 0 for any other replica.
func (p *Partition) progressOutsideISR() (has, committed int64, outside bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f, state := p.mu.following, p.mu.state
	id := p.table.o.NodeID
	switch {
	case f == nil || slices.Contains(state.ISR, id):
		return 0, 0, false
	case state.Reassignment != nil && slices.Contains(state.Reassignment.Adding, id):
		return 0, 0, false
	case f.state != streaming:
		return 0, unknownHighWatermark, true
	}
	return p.ownLocked(p.Topic.Config()), f.leaderHighWatermark, true
}
