package engine

import "math"

// contiguousTail is the statement of a slot that a log with offset gaps has none from an offset on.
//
// No checksum covers the base offset of a batch, so a corrupt one looks like a gap. If a recovery
// accepted it, the log would seem longer than its intact replicas and win a leader election.
// Compaction changes only the part below the durable mark. Above that mark only a follower adds
// gaps, and it durably withdraws the statement first (see offsetGapsJob).
type contiguousTail struct {
	known bool
	from  int64
}

// tail returns the statement of a record that is not clean. It takes the place of activeSize, both
// in memory and in the file.
func (r logRecord) tail() contiguousTail {
	if !r.hasTail {
		return contiguousTail{}
	}
	return contiguousTail{true, r.activeSize}
}

func (r *logRecord) setTail(from int64) { r.hasTail, r.activeSize = true, from }

func (r *logRecord) dropTail() {
	if r.hasTail {
		r.hasTail, r.activeSize = false, 0
	}
}

// Earlier releases keep activeSize while they append gaps, so the statement counts only for one
// sequence of the slot.
const (
	tailFlag         = 1 << 62
	tailSequenceMask = 1<<30 - 1
)

func tailTag(sequence uint32) int64 { return tailFlag | int64(sequence&tailSequenceMask)<<32 }

// encodeActiveSize returns the field activeSize for the copy with this sequence.
func (r *logRecord) encodeActiveSize(sequence uint32) int64 {
	if !r.hasTail {
		return r.activeSize
	}
	distance := max(r.tail().from-r.durable, 0)
	if distance > math.MaxUint32 {
		return 0
	}
	return tailTag(sequence) | distance
}

// decodeActiveSize is the inverse of encodeActiveSize. It needs clean and durable.
func (r *logRecord) decodeActiveSize(field int64, sequence uint32) {
	r.activeSize = field
	r.hasTail = false
	if r.clean || field < tailFlag {
		return
	}
	r.activeSize = 0
	if distance := field & math.MaxUint32; field-distance == tailTag(sequence) {
		r.setTail(r.durable + distance)
	}
}

// renewTailLocked makes the statement again after a follower has withdrawn it, or after a
// truncation below its offset. The caller holds slot.mu and Log.mu.
func (o *opened) renewTailLocked(logEnd int64) {
	if tail := o.slot.record.tail(); !tail.known || tail.from > logEnd {
		o.slot.record.setTail(logEnd)
		o.mayAppendGaps = false
	}
}
