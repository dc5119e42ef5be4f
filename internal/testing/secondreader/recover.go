package secondreader

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// ErrDamaged means that a start takes the log offline.
var ErrDamaged = errors.New("the log is damaged")

const (
	infinite        = math.MaxInt64
	largestVerified = 32 << 10 // bytes of the last trusted batch
)

const (
	segmentName = `^[0-9]{20}\.log$`
	swapName    = `^[0-9]{20}\.log\.swap$`
)

// Topic is what a broker takes from the metadata log and its settings.
type Topic struct {
	Name    string
	ID      ID
	Fsync   bool // the durability is fsync
	Compact bool // cleanup.policy contains compact
}

// Log is a partition after a start.
type Log struct {
	Start, End int64
	Batches    []Batch
	// HasUnseenDamage means that a part of the log that a start does not verify is damaged, or
	// lacks records. Readers may then get an error instead of some batches.
	HasUnseenDamage bool
	// ReachesIntoNextSegment means that this damage includes a batch whose offsets belong to a later
	// segment, where no reader looks for it.
	ReachesIntoNextSegment bool
	// Alternatives are the batches that were refused only for a leader epoch below the mark. A start
	// may not know that epoch, and may then take them instead of the batches at their offsets.
	Alternatives []Batch

	inherited []transaction // transactions that began before the first segment
}

// recovery has the values of steps 3 to 6, with the names of the page.
type recovery struct {
	*Directory
	log          *Log
	topic        Topic
	dirName      string
	slot         slot
	hasSlot      bool
	redo         []journalEntry
	synced, mark int64
	segments     map[int64][]byte
	gaps         bool
	// verifiedEpoch is the largest leader epoch in the verified parts so far.
	verifiedEpoch int32
	// mayAcceptMore means that a batch was refused only for an epoch below the mark.
	mayAcceptMore bool
}

// Recover returns the log of a partition, or an error that wraps ErrDamaged.
func (d *Directory) Recover(topic Topic, partition int32) (*Log, error) {
	r := &recovery{Directory: d, log: &Log{}, topic: topic, verifiedEpoch: -1}
	r.dirName = dirName(topic.Name, partition)
	if !r.findMarks() || r.isStray() {
		return &Log{}, nil
	}
	if err := r.listSegments(); err != nil {
		return nil, err
	}
	bases := slices.Sorted(maps.Keys(r.segments))
	if len(bases) == 0 {
		if r.mark > r.log.Start {
			return nil, damaged("it has no segment, but the mark is %d", r.mark)
		}
		m := cmp.Or(r.readManifest(), &manifest{})
		if m.end() > r.log.Start {
			return nil, damaged("it has no segment, but a listed one ends at %d", m.end())
		}
		if n := len(r.redo); n > 0 && r.redo[n-1].to > max(r.log.Start, m.start) {
			return nil, damaged("it has no segment, but the journal has records up to %d", r.redo[n-1].to)
		}
		return &Log{Start: r.log.Start, End: r.log.Start}, nil
	}
	if r.takeShortcut(bases) {
		r.mark = r.log.End
	} else if r.log.HasUnseenDamage {
		return r.log, nil // a start takes the shortcut or not, depending on the place of the damage
	} else if err := r.takeBatches(bases); err != nil && !r.mayAcceptMore {
		return nil, err
	}
	if err := r.compareManifest(bases[0]); err != nil && !r.mayAcceptMore {
		return nil, err
	}
	r.log.Start = min(max(r.log.Start, bases[0]), r.log.End)
	r.log.inherited = r.inheritedTransactions(bases[0])
	return r.log, nil
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// findMarks is step 3. It returns false if the log is empty because its partition directory is
// missing.
func (r *recovery) findMarks() bool {
	s, found := r.slots[hashFNV(r.dirName)]
	if found && idsMatch(s.topic, r.topic.ID) {
		r.slot = s
		r.hasSlot = true
		r.log.Start = s.logStart
		r.synced = s.durable
	} else if !r.slotsCount() {
		r.log.Start = OffsetCheckpoint(r.read("log-start-offset-checkpoint"))[r.dirName]
		r.synced = OffsetCheckpoint(r.read("recovery-point-offset-checkpoint"))[r.dirName]
	} else if _, oldStarts := note(r.read("millrace-logs")); oldStarts && !found {
		r.log.Start = OffsetCheckpoint(r.read("log-start-offset-checkpoint"))[r.dirName]
	}
	for _, e := range r.journal[r.dirName] {
		if idsMatch(e.topic, r.topic.ID) && e.to > r.synced {
			r.redo = append(r.redo, e)
		}
	}
	if _, err := fs.Stat(r.files, r.dirName); err != nil {
		if r.synced != 0 || len(r.redo) == 0 ||
			r.redo[0].synced > r.redo[0].segmentBase {
			return false
		}
	}
	for _, e := range r.redo {
		r.synced = max(r.synced, e.synced)
	}
	r.mark = r.synced
	if r.hasSlot && r.isPresentBoot(s.boot) && !r.TailLost && !r.topic.Fsync {
		r.mark = max(r.mark, s.written)
	}
	return true
}

// isStray reports whether the partition directory belongs to another topic.
func (r *recovery) isStray() bool {
	if _, err := fs.Stat(r.files, r.dirName); err != nil {
		return false // step 3 has begun an empty directory of this topic
	}
	s, found := r.slots[hashFNV(r.dirName)]
	lines := strings.Split(string(r.read(r.dirName+"/partition.metadata"))+"\n", "\n")
	text, hasPrefix := strings.CutPrefix(strings.TrimSpace(lines[1]), "topic_id: ")
	if id, err := parseID(text); strings.TrimSpace(lines[0]) == "version: 0" && hasPrefix && err == nil {
		return r.topic.ID != ID{} && id != r.topic.ID && !(found && s.topic == r.topic.ID)
	}
	return found && !r.hasSlot
}

// offsetNames returns the files of the partition directory that match the pattern, by the offset in
// their name.
func (r *recovery) offsetNames(pattern string) map[int64][]byte {
	files := map[int64][]byte{}
	for _, name := range r.names(r.dirName, pattern) {
		if offset, err := strconv.ParseInt(name[:20], 10, 64); err == nil {
			files[offset] = r.read(r.dirName + "/" + name)
		}
	}
	return files
}

// listSegments is the list of step 4.
func (r *recovery) listSegments() error {
	r.segments = r.offsetNames(segmentName)
	swaps := r.offsetNames(swapName)
	for _, base := range slices.Sorted(maps.Keys(swaps)) {
		batches, rest := Split(swaps[base], base)
		if len(rest) > 0 {
			return damaged("the swap file of segment %d is malformed", base)
		}
		maps.DeleteFunc(r.segments, func(old int64, _ []byte) bool {
			return old > base && old < endOf(batches, base)
		})
		r.segments[base] = swaps[base]
	}
	for _, e := range r.redo {
		bases := slices.Collect(maps.Keys(r.segments))
		if e.synced <= e.segmentBase && (len(bases) == 0 || e.segmentBase > slices.Max(bases)) {
			r.segments[e.segmentBase] = nil
		}
	}
	return nil
}

func endOf(batches []Batch, base int64) int64 {
	if len(batches) == 0 {
		return base
	}
	return batches[len(batches)-1].End()
}

// takeShortcut takes all segments as they are, if step 4 allows that.
func (r *recovery) takeShortcut(bases []int64) bool {
	base := bases[len(bases)-1]
	file := r.segments[base]
	batches, rest := Split(file, base)
	if len(r.redo) > 0 || len(rest) > 0 {
		return false
	}
	end := endOf(batches, base)
	if r.stop != stopKafka && !(r.slot.clean && r.slot.activeBase == base &&
		r.slot.activeSize == int64(len(file)) && r.slot.written == end) {
		return false
	}
	for i, b := range batches {
		if b.Base() < endOf(batches[:i], base) || b.End()-1-base > math.MaxInt32 {
			r.log.HasUnseenDamage = true // a start compares only the last batches
			return false
		}
		if i == len(batches)-1 && len(b) <= largestVerified && !b.ChecksumIsRight() {
			return false
		}
	}
	r.takeAsTheyAre(bases)
	r.log.End = end
	return true
}

func (r *recovery) takeAsTheyAre(bases []int64) {
	for _, base := range bases {
		batches, rest := Split(r.segments[base], base)
		r.log.HasUnseenDamage = r.log.HasUnseenDamage || len(rest) > 0
		for _, b := range batches {
			r.take(b, base)
		}
	}
}

// take adds a batch of the segment with that base offset to the log.
func (r *recovery) take(b Batch, base int64) {
	for later := range r.segments {
		r.log.ReachesIntoNextSegment = r.log.ReachesIntoNextSegment || (later > base && b.End() > later)
	}
	if r.log.ReachesIntoNextSegment || !b.ChecksumIsRight() || b.Base() < endOf(r.log.Batches, 0) {
		r.log.HasUnseenDamage = true
	}
	// A read compares the leader epoch of a batch with its neighbours and with the checkpoint.
	if n := len(r.log.Batches); b.LeaderEpoch() < -1 || (n > 0 && b.LeaderEpoch() < r.log.Batches[n-1].LeaderEpoch()) {
		r.log.HasUnseenDamage = true
	}
	r.log.Batches = append(r.log.Batches, b)
}

func allZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

// takeBatches is step 5.
func (r *recovery) takeBatches(bases []int64) error {
	cleaned, wasCleaned := OffsetCheckpoint(r.read("cleaner-offset-checkpoint"))[r.dirName]
	r.gaps = r.topic.Compact || r.slot.gaps || wasCleaned
	gapsBelow := max(r.mark, cleaned)
	if !r.slotsCount() {
		gapsBelow = infinite
	} else if !r.hasSlot && !r.TailLost {
		gapsBelow, r.gaps = infinite, true
	} else if !r.hasSlot {
		gapsBelow = max(gapsBelow, OffsetCheckpoint(r.read("recovery-point-offset-checkpoint"))[r.dirName])
	}
	first := 0
	for i, base := range bases {
		if base < r.synced {
			first = i
		}
	}
	r.takeAsTheyAre(bases[:first])
	for i := first; i < len(bases); i++ {
		limit, isLast := int64(infinite), i == len(bases)-1
		if !isLast {
			limit = bases[i+1]
		}
		next, torn, err := r.takeSegment(bases[i], limit, isLast)
		if err != nil {
			return err
		}
		if next > limit {
			return damaged("segment %d ends at %d, inside the next one", bases[i], next)
		}
		r.log.End = next
		if isLast || torn || (next < limit && !(r.gaps && limit <= gapsBelow)) {
			if limit < r.mark {
				return damaged("segment %d is incomplete below the mark %d", bases[i], r.mark)
			}
			break
		}
	}
	if r.log.End < r.mark {
		return damaged("it ends at %d, below the mark %d", r.log.End, r.mark)
	}
	return nil
}

// takeSegment is points 1 to 4 of step 5.
func (r *recovery) takeSegment(base, limit int64, isLast bool) (next int64, torn bool, err error) {
	rest, next := r.segments[base], base
	allowsGaps := func() bool { return r.gaps || (!r.hasSlot && !isLast) }
	contiguous := int64(infinite)
	if s := r.slot; r.hasSlot && !s.clean && s.activeSize>>32 == 1<<30+int64(s.sequence%(1<<30)) {
		contiguous = max(s.durable+s.activeSize%(1<<32), min(r.mark, limit))
	}
	follows := func(b Batch) bool {
		return b.Base() == next || (b.Base() > next && ((allowsGaps() && next < contiguous) || b.Magic() < 2))
	}
	take := func(b Batch) {
		r.gaps = r.gaps || (b.Magic() == 2 && b.Base() > next)
		r.take(b, base)
		rest, next = rest[min(len(b), len(rest)):], b.End()
	}
	trusted, lastGap := min(r.mark, limit), int64(0)
	for next < trusted && len(rest) > 0 {
		b := WellFormed(rest, base)
		if b == nil || !follows(b) {
			return 0, false, damaged("no batch follows offset %d, below the mark %d", next, r.mark)
		}
		if b.End() > trusted && b.Magic() == 2 && b.Base() > next && isLast && r.hasSlot && r.mark > r.log.Start {
			return 0, false, damaged("a gap follows offset %d, but a batch has ended at the mark %d", next, r.mark)
		}
		if b.End() > trusted {
			break
		}
		if b.End() == trusted && len(b) <= largestVerified && !b.ChecksumIsRight() {
			return 0, false, damaged("the batch that ends at %d has a wrong checksum", trusted)
		}
		lastGap = 0
		if b.Magic() == 2 {
			lastGap = b.Base() - next
		}
		take(b)
	}
	if b := WellFormed(rest, math.MinInt64); b != nil && b.Base() >= next-lastGap && b.Base() < next &&
		b.ChecksumIsRight() && r.journalBatch(next, limit) == nil {
		return 0, false, damaged("offset %d follows a batch that ends at %d, behind a gap", b.Base(), next)
	}
	if next < trusted && len(rest) == 0 && !allowsGaps() {
		return 0, false, damaged("the file of segment %d ends at %d, below %d", base, next, trusted)
	}
	for gap := int64(0); ; {
		if b := r.journalBatch(next, limit); b != nil && r.isAcceptable(b, base) {
			gap = 0
			take(b)
		} else if b := WellFormed(rest, base); b != nil && follows(b) && r.isAcceptable(b, base) {
			gap = 0
			if b.Magic() == 2 {
				gap = b.Base() - next
			}
			take(b)
		} else if b != nil && gap > 0 && b.Base() == next-gap && b.ChecksumIsRight() {
			return 0, false, damaged("offset %d contradicts the gap before the previous batch", b.Base())
		} else {
			break
		}
	}
	if next < trusted && !allowsGaps() {
		return 0, false, damaged("segment %d ends at %d, below %d", base, next, trusted)
	}
	return next, !allZero(rest), nil
}

func (r *recovery) isAcceptable(b Batch, base int64) bool {
	if !b.ChecksumIsRight() || b.End()-1-base > math.MaxInt32 {
		return false
	}
	if b.Magic() == 2 && b.LeaderEpoch() < r.verifiedEpoch {
		return false
	}
	for _, earlier := range r.log.Batches {
		if b.Magic() == 2 && b.LeaderEpoch() < earlier.LeaderEpoch() {
			r.log.HasUnseenDamage, r.mayAcceptMore = true, true // a start may not know the epochs below the mark
			r.log.Alternatives = append(r.log.Alternatives, b)
			return false
		}
	}
	r.verifiedEpoch = max(r.verifiedEpoch, b.LeaderEpoch())
	return true
}

// journalBatch returns the journal's batch for next, or nil.
func (r *recovery) journalBatch(next, limit int64) Batch {
	for _, e := range r.redo {
		if e.to <= next {
			continue
		}
		if e.from > next {
			return nil
		}
		for rest := e.batches; len(rest) >= 61 && rest[16] == 2; {
			size := 12 + i32(rest, 8)
			if size < 61 || size > int64(len(rest)) {
				break
			}
			b := Batch(rest[:size])
			rest = rest[size:]
			if b.End() > next {
				if b.Base() < next || b.Base() >= limit {
					return nil
				}
				return b
			}
		}
	}
	return nil
}
