package engine

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"math"
	"math/bits"
	"os"
	"slices"
	"sort"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// A transaction index does not show whether it is complete. A segment without aborted transactions
// has no such file, and a file that was cut is still valid. The file millrace-aborts therefore has
// a hash of the aborted transactions for each range of offsets whose index was complete.
// docs/format.md has the layout under "Hashes of transaction indexes".
//
// A range is a segment, its first part, or several segments without aborted transactions. The file
// is a cache, too: offsets that it does not cover are compared with the batches when a reader needs
// them (see txn_check.go).
//
// That comparison cannot show that a transaction began in an earlier segment than its entry says.
// So a range whose index was derived past damage is marked as distrusted until a replay has rebuilt
// it. No writer drops such a mark, a file with marks is always synced, and an invalid file counts
// as a mark for all offsets. A file without marks is synced only at a close.
const (
	// AbortSumsName is the name of that file in a partition directory. A tool that changes segments
	// or transaction indexes passes it through WithoutAbortHashes.
	AbortSumsName = "millrace-aborts"

	abortSumsMagic  = 0x4d52_6162 // "MRab"
	abortSumsHeader = 8
	abortSumSize    = 24

	// smallLog is the size below which a log of one segment and without transactions gets no such
	// file. Reading all its batches costs about as much as writing the file. With transactions, an
	// offline repair needs the file to tell a lost commit marker from a lost abort marker.
	smallLog = 256 << 10
)

// abortSum is the hash of the aborted transactions whose markers lie in a range of offsets.
type abortSum struct {
	from, to int64
	hash     uint64
}

// sumAborted returns the sum of the entries of a segment's index that lie below to.
func sumAborted(entries []index.Aborted, base, to int64) abortSum {
	sum := abortSum{from: base, to: max(base, to)}
	for _, a := range entries {
		if a.LastOffset >= to {
			break
		}
		for _, v := range [...]int64{a.ProducerID, a.FirstOffset, a.LastOffset, a.LastStable} {
			sum.hash = (bits.RotateLeft64(sum.hash, 29) + uint64(v) + 1) * 0x9e37_79b9_7f4a_7c15
		}
	}
	return sum
}

// distrustedSum returns a sum that no index matches, so that its entries are replayed before their
// next use.
func distrustedSum(base, to int64) abortSum { return abortSum{from: base, to: max(base, to), hash: 1} }

func (s abortSum) isDistrusted() bool { return s == distrustedSum(s.from, s.to) }

type abortSums []abortSum

// of returns the sum for the segment from base to next, or for its first part. The range is empty
// if nothing is known.
func (list abortSums) of(base, next int64) abortSum {
	i := sort.Search(len(list), func(i int) bool { return list[i].to > base })
	for j := i; j < len(list) && list[j].from < next; j++ {
		if list[j].isDistrusted() { // a repair may have changed the bounds of the segments since
			return distrustedSum(base, next)
		}
	}
	switch {
	case i == len(list) || list[i].from > base:
	case list[i].hash == 0:
		return abortSum{from: base, to: min(list[i].to, next)}
	case list[i].from == base && list[i].to <= next:
		return list[i]
	}
	return abortSum{from: base, to: base}
}

// add appends a range, and joins neighbours without aborted transactions.
func (list abortSums) add(sum abortSum) abortSums {
	last := len(list) - 1
	switch {
	case sum.from == sum.to:
	case last >= 0 && list[last].to == sum.from && list[last].hash == 0 && sum.hash == 0:
		list[last].to = sum.to
	default:
		list = append(list, sum)
	}
	return list
}

// below returns a copy of the ranges up to the base offset of a segment.
func (list abortSums) below(base int64) (kept abortSums) {
	for _, sum := range list {
		if sum.to <= base || (sum.from < base && (sum.hash == 0 || sum.isDistrusted())) {
			sum.to = min(sum.to, base)
			kept = append(kept, sum)
		}
	}
	return kept
}

// distrustedIn returns the parts of the distrusted ranges that lie between two offsets.
func (list abortSums) distrustedIn(from, to int64) (kept abortSums) {
	for _, sum := range list {
		if sum.isDistrusted() {
			kept = kept.add(distrustedSum(max(sum.from, from), min(sum.to, to)))
		}
	}
	return kept
}

// end returns the first offset above all ranges.
func (list abortSums) end() int64 {
	if len(list) == 0 {
		return 0
	}
	return list[len(list)-1].to
}

func (list abortSums) encode() []byte {
	b := make([]byte, abortSumsHeader, abortSumsHeader+len(list)*abortSumSize)
	for _, sum := range list {
		b = binary.BigEndian.AppendUint64(b, uint64(sum.from))
		b = binary.BigEndian.AppendUint64(b, uint64(sum.to))
		b = binary.BigEndian.AppendUint64(b, sum.hash)
	}
	binary.BigEndian.PutUint32(b, abortSumsMagic)
	binary.BigEndian.PutUint32(b[4:], record.CRC32C(b[abortSumsHeader:]))
	return b
}

// parseAbortSums returns no ranges for an invalid file.
func parseAbortSums(b []byte) (list abortSums) {
	if len(b) < abortSumsHeader || (len(b)-abortSumsHeader)%abortSumSize != 0 || binary.BigEndian.Uint32(b) != abortSumsMagic ||
		binary.BigEndian.Uint32(b[4:]) != record.CRC32C(b[abortSumsHeader:]) {
		return nil
	}
	for e := range slices.Chunk(b[abortSumsHeader:], abortSumSize) {
		sum := abortSum{int64(binary.BigEndian.Uint64(e)), int64(binary.BigEndian.Uint64(e[8:])), binary.BigEndian.Uint64(e[16:])}
		if sum.from < list.end() || sum.to <= sum.from {
			return nil
		}
		list = append(list, sum)
	}
	return list
}

// loadAbortSums returns the ranges that apply after a read of the file. An invalid or unreadable
// file may have had marks. An empty one had none, because only an unsynced file can become empty in
// a power failure.
func loadAbortSums(b []byte, readErr error) abortSums {
	list := parseAbortSums(b)
	isInvalid := len(list) == 0 && len(b) > 0 && !bytes.Equal(b, list.encode())
	if isInvalid || (readErr != nil && !errors.Is(readErr, fs.ErrNotExist)) {
		return abortSums{distrustedSum(0, math.MaxInt64)}
	}
	return list
}

// WithoutAbortHashes returns the content that millrace-aborts must have after a tool has changed
// segments or transaction indexes, or nil if the tool must remove the file. It takes the results of
// reading the old file.
func WithoutAbortHashes(sums []byte, readErr error) []byte {
	marks := loadAbortSums(sums, readErr).distrustedIn(0, math.MaxInt64)
	if len(marks) == 0 {
		return nil
	}
	return marks.encode()
}

// HasAllAborted reports whether entries, which are ordered by marker, include all aborted
// transactions with a marker between two offsets. sums is the content of millrace-aborts. isKnown
// is false if that file does not tell.
func HasAllAborted(sums []byte, entries []index.Aborted, from, to int64) (isComplete, isKnown bool) {
	for _, sum := range parseAbortSums(sums) {
		switch {
		case sum.to <= from || from >= to:
		case sum.from > from || sum.isDistrusted():
			return false, false
		case sumAborted(entries[searchAborted(entries, sum.from):], sum.from, sum.to) != sum:
			return false, true
		default:
			from = sum.to
		}
	}
	return from >= to, from >= to
}

// savedSums tells what millrace-aborts holds, and when it is written again.
type savedSums struct {
	list abortSums // the contents of the file; guarded by tableSlot.mu
	// activeBase and activeSize describe the last segment at the last call of saveSums.
	activeBase, activeSize int64
	changed                bool // an index was checked or replaced since that call
}

// isDueLocked reports whether millrace-aborts is so old that Tick writes it again. A check after
// a crash then reads little more than noteBytes.
func (s *savedSums) isDueLocked(active *segment.Segment) bool {
	return s.changed || active.Base() != s.activeBase || active.Size()-s.activeSize >= threshold.Bytes(noteBytes)
}

// tickSums writes millrace-aborts for an open log.
func (l *Log) tickSums(o *opened) {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	l.mu.Lock()
	current := l.mu.o == o && l.view.Load() != nil // a log has no view while it is cut
	l.mu.Unlock()
	if !current || l.files.offline() != nil {
		return
	}
	if err := o.saveSums(&l.offsets); err != nil {
		_ = l.files.fail(err) // the next call on the log returns the error
	}
}

// saveSums writes millrace-aborts if its contents have changed. On a full disk the old file stays.
// The caller holds slot.mu.
func (o *opened) saveSums(offsets *logOffsets) error {
	o.mu.Lock()
	segments := o.list.segments
	txns := slices.Clone(o.list.txns)
	end := offsets.logEnd.Load()
	o.sums.activeBase = o.list.active().Base()
	o.sums.activeSize = o.list.active().Size()
	o.sums.changed = false
	hasSkipped := len(o.provisional.skipped) > 0
	isSmall := len(segments) == 1 && segments[0].Size() < threshold.Bytes(smallLog) && !o.producers.HasTransactions()
	o.mu.Unlock()
	if o.files.topic == metadataTopic || isSmall {
		return nil
	}
	if err := o.saveEpochsSum(); err != nil {
		return err
	}
	var list, earlier abortSums
	if hasSkipped || len(o.files.damage()) > 0 {
		// The sums from before the damage stay right, and tell an offline repair which markers were
		// commits.
		known := view{segments}
		earlier = o.sums.list.below(segments[known.findOrFirst(o.sums.list.end())].Base())
	}
	for i, t := range txns {
		next := end
		if i+1 < len(segments) {
			next = segments[i+1].Base()
		}
		for len(earlier) > 0 && earlier[0].from < next {
			list, earlier = append(list, earlier[0]), earlier[1:]
		}
		if segments[i].Base() < list.end() {
			continue
		}
		if o.hasProvisionalIndex(next) {
			t = t.distrusted(segments[i].Base(), next)
		}
		list = list.add(t.knownSum(segments[i].Base(), next))
	}
	if slices.Equal(list, o.sums.list) {
		return nil
	}
	hasMarks := slices.ContainsFunc(list, abortSum.isDistrusted)
	err := replaceFile(o.files.dir.fs, o.files.path(AbortSumsName), list.encode(), hasMarks)
	if err == nil {
		o.sums.list = list
	}
	return unlessFull(err)
}

// distrust durably makes the indexes of the segments from index i to index j, exclusive, subject to
// a replay. The caller holds work and slot.mu.
func (o *opened) distrust(i, j int) error {
	o.mu.Lock()
	from, to := o.list.segments[i].Base(), o.list.nextBase(j-1)
	for k := i; k < j; k++ {
		o.list.txns[k] = o.list.txns[k].distrusted(o.list.segments[k].Base(), o.list.nextBase(k))
	}
	o.mu.Unlock()
	list := o.sums.list.distrustedIn(0, from).add(distrustedSum(from, to))
	return o.sums.replace(o.files, append(list, o.sums.list.distrustedIn(to, math.MaxInt64)...))
}

// dropAbove drops the hashes if they cover offsets at or above end. Other records will get these
// offsets. The caller holds slot.mu.
func (s *savedSums) dropAbove(pf *partitionFiles, end int64) error {
	if s.list.end() <= end {
		return nil
	}
	if err := s.dropHashes(pf, end); !isFull(err) {
		return err
	}
	return s.invalidate(pf) // a truncation must also work on a full disk
}

// invalidate durably marks all offsets as distrusted, and needs no free space for that. The caller
// holds slot.mu.
func (s *savedSums) invalidate(pf *partitionFiles) error {
	f, err := pf.dir.fs.OpenFile(pf.path(AbortSumsName), os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		s.list = nil
		return nil
	}
	if err != nil {
		return err
	}
	s.list = abortSums{distrustedSum(0, math.MaxInt64)}
	if err = f.Truncate(1); err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}

// dropHashes leaves in millrace-aborts only the distrusted ranges below end. The caller holds
// slot.mu.
func (s *savedSums) dropHashes(pf *partitionFiles, end int64) error {
	return s.replace(pf, s.list.distrustedIn(0, end))
}

// replace writes or removes millrace-aborts. The caller syncs the directory.
func (s *savedSums) replace(pf *partitionFiles, list abortSums) (err error) {
	if len(list) == 0 {
		err = pf.unlink(AbortSumsName)
	} else {
		err = writeFile(pf.dir.fs, pf.path(AbortSumsName), list.encode())
	}
	if err == nil {
		s.list = list
	}
	return err
}
