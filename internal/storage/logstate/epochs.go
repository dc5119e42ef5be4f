package logstate

import (
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
)

// epochStart is the first offset of a leader epoch.
type epochStart struct {
	epoch int32
	start int64
}

// Epochs is the history of the leader epochs of a log. Both fields of its entries strictly
// increase. It is a cache of the batch headers, and leader-epoch-checkpoint is a copy of it that
// may be old.
type Epochs struct {
	list []epochStart
}

// Latest returns the newest epoch, or -1 if none is known.
func (e *Epochs) Latest() int32 {
	if len(e.list) == 0 {
		return -1
	}
	return e.list[len(e.list)-1].epoch
}

// Clone returns a copy that later changes of e do not affect.
func (e *Epochs) Clone() Epochs { return Epochs{slices.Clone(e.list)} }

// Starts returns the first offsets of the epochs.
func (e *Epochs) Starts() []int64 {
	starts := make([]int64, len(e.list))
	for i, s := range e.list {
		starts[i] = s.start
	}
	return starts
}

// Assign stores that epoch begins at start, and reports whether that changed the history. The
// caller has checked that neither value decreases.
func (e *Epochs) Assign(epoch int32, start int64) bool {
	if epoch < 0 || epoch <= e.Latest() {
		return false
	}
	// An epoch without records is removed.
	for len(e.list) > 0 && e.list[len(e.list)-1].start >= start {
		e.list = e.list[:len(e.list)-1]
	}
	e.list = append(e.list, epochStart{epoch, start})
	return true
}

// At returns the epoch of the record at offset, or -1 for offsets below the history.
func (e *Epochs) At(offset int64) int32 {
	i := sort.Search(len(e.list), func(i int) bool { return e.list[i].start > offset })
	if i == 0 {
		return -1
	}
	return e.list[i-1].epoch
}

// End returns the result of OffsetForLeaderEpoch, as Kafka does: the largest epoch that is not
// above the given one, and its end offset. For an epoch below all known ones it returns the start
// of the first known one. For an epoch above all known ones it returns (-1, -1).
func (e *Epochs) End(epoch int32, logEnd int64) (int32, int64) {
	i := sort.Search(len(e.list), func(i int) bool { return e.list[i].epoch > epoch })
	switch {
	case epoch == -1 || len(e.list) == 0:
		return -1, -1
	case i == 0:
		return epoch, e.list[0].start
	case i < len(e.list):
		return e.list[i-1].epoch, e.list[i].start
	case e.list[i-1].epoch == epoch:
		return epoch, logEnd
	}
	return -1, -1
}

// TruncateEnd removes the epochs that began at or above offset, and reports whether anything
// changed.
func (e *Epochs) TruncateEnd(offset int64) bool {
	n := len(e.list)
	for n > 0 && e.list[n-1].start >= offset {
		n--
	}
	changed := n != len(e.list)
	e.list = e.list[:n]
	return changed
}

// TruncateStart removes the epochs that ended at or below offset. The epoch that contains offset
// then begins there.
func (e *Epochs) TruncateStart(offset int64) bool {
	i := sort.Search(len(e.list), func(i int) bool { return e.list[i].start > offset })
	if i == 0 || (i == 1 && e.list[0].start == offset) {
		return false
	}
	e.list = slices.Clone(e.list[i-1:])
	e.list[0].start = offset
	return true
}

// Append writes the contents of Kafka's leader-epoch-checkpoint.
func (e *Epochs) Append(dst []byte) []byte {
	dst = fmt.Appendf(dst, "0\n%d\n", len(e.list))
	for _, s := range e.list {
		dst = fmt.Appendf(dst, "%d %d\n", s.epoch, s.start)
	}
	return dst
}

// ParseEpochs reads a leader-epoch-checkpoint.
func ParseEpochs(b []byte) (e Epochs, err error) {
	lines, err := checkpointLines(b)
	if err != nil {
		return e, err
	}
	for _, line := range lines {
		f := strings.Fields(string(line))
		if len(f) != 2 {
			return Epochs{}, fmt.Errorf("%w: line %q", errCheckpoint, line)
		}
		epoch, err1 := strconv.ParseInt(f[0], 10, 32)
		start, err2 := strconv.ParseInt(f[1], 10, 64)
		if err1 != nil || err2 != nil || epoch < 0 || start < 0 {
			return Epochs{}, fmt.Errorf("%w: line %q", errCheckpoint, line)
		}
		if n := len(e.list); n > 0 && (int32(epoch) <= e.list[n-1].epoch || start <= e.list[n-1].start) {
			return Epochs{}, fmt.Errorf("%w: line %q goes back", errCheckpoint, line)
		}
		e.list = append(e.list, epochStart{int32(epoch), start})
	}
	return e, nil
}

// String returns the history as epoch@start, for log messages.
func (e *Epochs) String() string {
	var sb strings.Builder
	for i, s := range e.list {
		if i > 0 {
			sb.WriteByte(' ')
		}
		fmt.Fprintf(&sb, "%d@%d", s.epoch, s.start)
	}
	if len(e.list) == 0 {
		return "none"
	}
	return sb.String()
}
