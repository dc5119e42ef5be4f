// Package walltime decides whether a node may trust its wall clock. It reads no clock itself.
//
// A node deletes nothing by time while its clock disagrees with the majority of the nodes. After
// a jump only retention continues, and it counts from the last trusted time. All times are in ms. A
// clock is known by its offset: its wall time minus the time since the boot of this machine. The offset
// is constant until somebody sets the clock.
package walltime

import (
	"cmp"
	"maps"
	"slices"
)

const (
	// Tolerance is the largest difference between two clocks that agree.
	Tolerance = 60_000
	// Hold is how long a jump holds deletions back, unless another node confirms the new time.
	Hold = 60 * Tolerance
	// MaxDowntime is the longest time between two runs that does not count as a jump.
	MaxDowntime = 24 * Hold
	// keepReadings is how long the reading of a silent node counts.
	keepReadings = Hold
	// awaitObservers is how long after the start a majority of the voters is not enough. The only
	// voter of a cluster would otherwise trust its clock before the brokers have responded.
	awaitObservers = 10_000
)

// State is the judgement of a clock.
type State string

// A node deletes by its wall time only in the state Trusted.
const (
	Trusted   State = "trusted"
	Unknown   State = "unknown"   // too few nodes have responded
	Jumped    State = "jumped"    // the clock was set, or is far from the time of the last run
	Disagrees State = "disagrees" // most nodes have another time, or no time has a majority
)

// Reading is the response of a node to the question for its time. Nodes exchange it as JSON.
type Reading struct {
	Wall   int64 // This is the node's own clock. It is 0 for a release that does not tell it.
	Jumped bool  `json:",omitempty"`
}

// Fault describes a clock that is not trusted.
type Fault struct {
	Node  int32
	State State
	// AheadMs is the difference to the other nodes, or the size of the jump.
	AheadMs int64
}

// Verdict is the judgement of this node's clock at one moment.
type Verdict struct {
	Fault
	// Correction is added to the clock for timestamps. Otherwise a node that is behind would write
	// times that the other nodes take for expired.
	Correction int64
	// RetentionTime is the time up to which records have certainly aged, or 0 if that is unknown. After
	// a jump it is the earlier of the times with and without the jump, so it is safe whichever is right.
	RetentionTime int64
	// Others has the nodes whose clocks disagree with the majority to which this node belongs.
	Others []Fault
}

// Memory is what a node keeps for its next start. The zero value stands for a first start.
type Memory struct {
	TrustedAt int64 // This is the latest wall time without a jump.
	JumpedAt  int64 // This is the wall time just after a jump whose hold is not over, or 0.
}

// Judge has the knowledge of one node about all clocks. It is not safe for concurrent use.
type Judge struct {
	self    int32
	maxStep int64 // A larger change of the offset is a jump.
	started int64

	offset    int64 // This is the offset at the latest call of Verdict.
	settled   int64 // This is the offset before the jump, or offset if there is none.
	holdUntil int64 // This time since the boot is 0 without a jump.
	// jumpedAtStart states that settled comes from Memory. The downtime is unknown, so it is no clock.
	jumpedAtStart bool

	members  map[int32]bool // The value states that the node votes. The map is empty for a single node.
	readings map[int32]reading
}

type reading struct {
	Reading
	at int64 // This is the time since the boot.
}

func (r reading) offset() int64 { return r.Wall - r.at }

// NewJudge returns the judge of a node that starts. A step of its clock up to maxStep is no jump.
func NewJudge(self int32, wall, boot, maxStep int64, last Memory) *Judge {
	j := &Judge{self: self, maxStep: maxStep, started: boot, offset: wall - boot, settled: wall - boot, readings: map[int32]reading{}}
	downtime, held := wall-last.TrustedAt, wall-last.JumpedAt
	switch {
	case last.TrustedAt == 0:
	case last.JumpedAt != 0 && held >= 0 && held <= MaxDowntime: // The clock has run on since its jump.
		j.holdUntil = boot + max(Hold-held, 1)
	case downtime < -maxStep || downtime > max(MaxDowntime, maxStep):
		j.holdUntil = boot + Hold
	}
	if j.holdUntil != 0 {
		j.settled, j.jumpedAtStart = last.TrustedAt-boot, true
	}
	return j
}

// SetMembers names the nodes whose clocks count, with this one. The value states that a node votes.
func (j *Judge) SetMembers(members map[int32]bool) {
	j.members = members
	maps.DeleteFunc(j.readings, func(id int32, _ reading) bool {
		_, member := members[id]
		return !member
	})
}

// Note records the response of another node.
func (j *Judge) Note(node int32, r Reading, boot int64) {
	if _, member := j.members[node]; member && node != j.self {
		j.readings[node] = reading{r, boot}
	}
}

// Reading returns the response of this node. Verdict must have been called with the same time.
func (j *Judge) Reading(wall int64) Reading { return Reading{Wall: wall, Jumped: j.holdUntil != 0} }

// Memory returns the state for the next start, as of the latest Verdict.
func (j *Judge) Memory(boot int64) Memory {
	m := Memory{TrustedAt: j.settled + boot}
	if j.holdUntil != 0 {
		m.JumpedAt = j.offset + j.holdUntil - Hold
	}
	return m
}

// Verdict judges the clock of this node.
func (j *Judge) Verdict(wall, boot int64) Verdict {
	j.noteOwn(wall-boot, boot)
	maps.DeleteFunc(j.readings, func(_ int32, r reading) bool { return boot-r.at > keepReadings })
	offsets, untold := []int64{j.offset}, 0
	for _, r := range j.readings {
		if r.Wall == 0 {
			untold++
		} else {
			offsets = append(offsets, r.offset())
		}
	}
	slices.Sort(offsets)
	agreeing := countNear(offsets, j.offset)
	if 2*agreeing <= len(offsets) {
		return j.disagreement(offsets)
	}
	known := 2*(agreeing+untold) > j.electorate(boot)
	if j.holdUntil != 0 && (boot >= j.holdUntil || (known && j.confirmed())) {
		j.settle()
	}
	v := Verdict{Fault: Fault{Node: j.self, State: Trusted}}
	if j.holdUntil != 0 {
		v.State, v.AheadMs = Jumped, j.offset-j.settled
	} else if !known {
		v.State = Unknown
	}
	if known {
		v.RetentionTime = min(wall, j.settled+boot)
	}
	for id, r := range j.readings {
		if known && r.Wall != 0 && !near(r.offset(), j.offset) && 2*countNear(offsets, r.offset()) <= len(offsets) {
			v.Others = append(v.Others, Fault{id, Disagrees, r.offset() - j.offset})
		}
	}
	slices.SortFunc(v.Others, func(a, b Fault) int { return cmp.Compare(a.Node, b.Node) })
	return v
}

// noteOwn begins a hold at each jump, and ends it if the clock is set back to its earlier time.
func (j *Judge) noteOwn(offset, boot int64) {
	step := offset - j.offset
	j.offset = offset
	switch {
	case abs(step) <= j.maxStep && j.holdUntil != 0:
	case abs(offset-j.settled) <= j.maxStep:
		j.settle()
	default:
		j.holdUntil = boot + Hold
	}
}

func (j *Judge) settle() {
	j.settled, j.holdUntil = j.offset, 0
	j.jumpedAtStart = false
}

// electorate returns the number of nodes of which more than half must agree.
func (j *Judge) electorate(boot int64) (count int) {
	for _, votes := range j.members {
		if votes || boot-j.started < awaitObservers {
			count++
		}
	}
	return count
}

// confirmed reports whether a node whose clock has not jumped has the time of this one.
func (j *Judge) confirmed() bool {
	for _, r := range j.readings {
		if r.Wall != 0 && !r.Jumped && near(r.offset(), j.offset) {
			return true
		}
	}
	return false
}

// disagreement returns the verdict on a clock without a majority. offsets is sorted. If no time has a
// majority, only a jump of this clock shows which one is wrong.
func (j *Judge) disagreement(offsets []int64) Verdict {
	other := offsets[len(offsets)/2]
	corrects := 2*countNear(offsets, other) > len(offsets)
	if !corrects {
		other = slices.MaxFunc(offsets, func(a, b int64) int { return cmp.Compare(abs(a-j.offset), abs(b-j.offset)) })
		corrects = j.holdUntil != 0 && (j.jumpedAtStart || near(other, j.settled)) && abs(other-j.settled) < abs(j.offset-j.settled)
	}
	v := Verdict{Fault: Fault{j.self, Disagrees, j.offset - other}}
	if corrects {
		v.Correction = -v.AheadMs
	}
	return v
}

func countNear(offsets []int64, to int64) (count int) {
	for _, offset := range offsets {
		if near(offset, to) {
			count++
		}
	}
	return count
}

func near(a, b int64) bool { return abs(a-b) <= Tolerance }
func abs(n int64) int64    { return max(n, -n) }
