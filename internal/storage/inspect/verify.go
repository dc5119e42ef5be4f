package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/internal/storage/manifest"
	"github.com/millrace/millrace/internal/storage/staging"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// Checked is the result of Verify for a partition.
type Checked struct {
	Folder  engine.Folder
	Damages []Damage      // damages in the order of file and position; at most maxDamages
	Counts  map[Class]int // all damages, by class
	Batches int64
	Bytes   int64
	// Allocated is the number of zeros behind the last batch. A broker allocates this space ahead
	// of its tail, so it is no damage.
	Allocated int64
	Next      int64 // one past the last good offset
	// Open has the first offsets of the transactions that will have no end after Repair.
	Open []int64
	// Aborted has the first offsets of the transactions that Repair aborts, because their outcome
	// is lost.
	Aborted []int64
	// Unmarked has the first offsets of the transactions whose outcome may be lost, too, but for
	// whose abort markers no lost offset is left. The next marker of their producer decides about
	// them.
	Unmarked []int64
	// Accepted has the losses that the log records with fillers and loss markers. They are not
	// damage.
	Accepted []Span
	// Unread has the reasons why parts of the partition were not checked. Repair refuses then.
	Unread []error
	// KeepsFillers tells Repair that no release which removes fillers can open the log, because its
	// cluster has reached meta.FillerLevel. The caller may set it.
	KeepsFillers bool

	tooLarge      int // batches beyond checkLimits
	firstTooLarge error

	segments []checkedSegment
	small    []smallFile
	// txnIndexes has the entries of each transaction index that Repair writes, by base offset.
	txnIndexes map[int64][]index.Aborted
	// noLogFile means that the first segments or all of them are gone. An empty one stands in their
	// place in Folder.Bases and in segments, and Repair writes fillers for it.
	noLogFile bool
}

// smallFile is the correct content of a file beside the logs. nil removes the file, because a
// broker can make it again.
type smallFile struct {
	name    string
	content []byte
}

// maxDamages limits the damages in Checked.Damages. Further ones are only counted.
const maxDamages = 10_000

// Span is a range of offsets.
type Span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"` // exclusive; -1: unknown
}

// addSpan appends a range that is not empty, or extends the last one if the two touch.
func addSpan(list []Span, s Span) []Span {
	switch n := len(list); {
	case s.From >= s.To:
	case n > 0 && list[n-1].To == s.From:
		list[n-1].To = s.To
	default:
		list = append(list, s)
	}
	return list
}

// addAccepted adds the offsets of a batch from start on, if it takes the place of lost records.
func addAccepted(list []Span, b record.Batch, start int64) []Span {
	if !RecordsLoss(b) {
		return list
	}
	return addSpan(list, Span{max(b.BaseOffset(), start), b.NextOffset()})
}

// RecordsLoss reports whether a batch is a filler of any release, or a loss marker. It reads only
// the header.
func RecordsLoss(b record.Batch) bool { return b.MarksLoss() || filler.OfAnyRelease(b) }

// Unlinked reports whether a link leads nowhere in place of records. Repair does not change such a
// partition, because the records may come back.
func (c *Checked) Unlinked() bool { return c.Counts[BrokenLink] > 0 }

// Unchecked describes the batches whose records are too large to be checked, or returns nil. They
// have the right checksums and are no damage, so Repair keeps them.
func (c *Checked) Unchecked() error {
	switch c.tooLarge {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("the records of a batch with a right checksum were not checked, because it is too large: %w", c.firstTooLarge)
	}
	return fmt.Errorf("the records of %d batches with right checksums were not checked, because they are too large; the first has %w",
		c.tooLarge, c.firstTooLarge)
}

// Lost returns the offsets whose records are lost.
func (c *Checked) Lost() (list []Span) {
	if c.Unlinked() {
		for _, d := range c.Damages {
			if d.Lost() {
				list = append(list, Span{d.From, d.To})
			}
		}
		return list
	}
	for i := range c.segments {
		for _, p := range c.segments[i].pieces {
			list = addSpan(list, Span{p.first, p.next})
		}
	}
	if n := len(c.Damages); n > 0 && c.Damages[n-1].To < 0 {
		list = append(list, Span{c.Damages[n-1].From, -1})
	}
	return list
}

// Verify reads all files of a partition and reports the damage. It calls read with the number of
// bytes that it has read since the last call. An error means that Verify could not read the files.
// Damage is not an error.
func Verify(ctx context.Context, fsys vfs.FS, f *engine.Folder, read func(n int64)) (*Checked, error) {
	out := &Checked{Folder: *f, Counts: map[Class]int{}, txnIndexes: map[int64][]index.Aborted{}}
	v := &verifier{ctx: ctx, fs: fsys, read: read, out: out, pending: -1, epoch: -1,
		damagedMarkers: map[int64]int64{}, readTxnIndexes: map[int64][]index.Aborted{},
		hasRecords: map[int64]bool{}, spansLoss: map[int64]bool{}, lastMarkers: map[int64]int64{}, correctedEnds: map[int64][]index.Aborted{}}
	v.compacted = isCompacted(f)
	if errors.Is(f.Err, vfs.ErrNoTarget) {
		v.report(Damage{File: f.Path, Class: BrokenLink, Detail: f.Err.Error(), From: f.LogStart, To: -1})
		return v.out, nil
	}
	if f.Err != nil {
		return nil, f.Err
	}
	if IsPartlyRepaired(fsys, f.Path) {
		v.reportSmall(staging.CommitName, PartialRepair, errors.New("some repaired files are not in place yet; a broker or another repair moves them there"))
		return v.out, nil
	}
	if len(f.Bases) == 0 && f.Durable > f.LogStart && !f.Swapping {
		f, v.out.noLogFile = &v.out.Folder, true
		f.Bases = []int64{f.LogStart}
	}
	if len(f.Bases) > 0 && !v.out.noLogFile && f.StartIsExact && f.LogStart < min(f.Bases[0], f.Durable) && !f.Swapping {
		f, v.out.noLogFile = &v.out.Folder, true
		f.Bases = slices.Concat([]int64{f.LogStart}, f.Bases)
	}
	if f.MarksErr != nil {
		v.out.Unread = append(v.out.Unread, fmt.Errorf("the start and the end of the log: %w", f.MarksErr))
	}
	if err := v.swaps(); err != nil {
		return nil, err
	}
	v.small()
	v.readManifest()
	for i, base := range f.Bases {
		next := int64(math.MaxInt64)
		if i+1 < len(f.Bases) {
			next = f.Bases[i+1]
		}
		if err := v.segment(base, next); errors.Is(err, fs.ErrNotExist) {
			v.previousGone = true // a broker has deleted the segment in the meantime
		} else if v.skips(err) {
			v.previousGone = true
			v.endLostRange(base)
		} else if errors.Is(err, vfs.ErrNoTarget) {
			v.previousGone = true
			v.endLostRange(base)
			if v.last() {
				next = -1
			}
			v.report(Damage{File: v.path, Class: BrokenLink, Detail: err.Error(), From: base, To: next})
		} else if err != nil {
			return nil, err
		}
	}
	if !v.out.Unlinked() && !(v.previousGone && len(v.out.Unread) > 0) { // otherwise the content of the log is unknown
		v.end()
	}
	v.restoreCommits()
	v.replaceTxnIndexes()
	return v.out, nil
}

// IsContiguous reports whether the marks of a log show that it has every offset. Only Millrace's
// table of logs can show that.
func IsContiguous(fsys vfs.FS, f *engine.Folder) bool {
	v := &verifier{fs: fsys, out: &Checked{Folder: *f}, compacted: isCompacted(f)}
	return !f.ID.IsZero() && !v.hasOffsetGaps()
}

func isCompacted(f *engine.Folder) bool { return f.Holes || strings.HasPrefix(f.Topic, "__") }

// skips reports whether an error says nothing about the content of a file, and notes it then.
func (v *verifier) skips(err error) bool {
	if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, vfs.ErrLarge) {
		return false
	}
	v.out.Unread = append(v.out.Unread, err)
	return true
}

// swaps checks the results of a compaction that are not in place yet. They may have the only copy
// of their records.
func (v *verifier) swaps() error {
	if !v.out.Folder.Swapping {
		return nil
	}
	entries, err := v.fs.ReadDir(v.out.Folder.Path)
	for _, e := range entries {
		path := filepath.Join(v.out.Folder.Path, e.Name())
		if !strings.HasSuffix(path, ".log"+segment.SwapSuffix) {
			continue
		}
		switch err := CheckLog(v.ctx, v.fs, path, func(int64) {}); {
		case errors.Is(err, ErrInvalid):
			v.report(Damage{File: path, Class: Checksum, Detail: strings.TrimPrefix(err.Error(), path+": "), From: v.out.Folder.LogStart, To: -1})
		case err != nil && !errors.Is(err, fs.ErrNotExist) && !v.skips(err):
			return err
		}
	}
	return err
}

// verifier reads a partition from its first batch to its last. For each batch it also compares the
// files beside the log: see caches.go. It collects the pieces of which Repair makes a sound log.
type verifier struct {
	ctx  context.Context
	fs   vfs.FS
	read func(int64)
	out  *Checked

	compacted    bool  // offsets may be missing
	looked       bool  // hasOffsetGaps has searched the batches for signs of compaction
	next         int64 // the next expected offset
	epoch        int32 // the leader epoch of the last batch
	previousGone bool  // the previous segment is missing
	// pending is the index in out.Damages of the first damage whose lost offsets have no known end.
	// The next good batch shows the end. -1 means none.
	pending      int
	pendingClass Class // the class of that damage, which out.Damages omits above maxDamages
	// incomplete means that some of the log is unknown, so files that depend on all of it are not
	// compared.
	incomplete bool
	// isTruncated means that an earlier finding is an incomplete write of a crash, at which the
	// next start will truncate the log.
	isTruncated bool

	replay    engine.Replay
	snapshots []named         // snapshots that are not compared yet, by offset
	ends      []index.Aborted // the ends of aborted transactions in the transaction indexes
	allEnds   []index.Aborted // ends, with those that the verifier has passed
	starts    []index.Aborted // aborted transactions by first offset, without those that began before next
	abortSums []byte          // the content of millrace-aborts
	// readTxnIndexes has the files that indexRestored has read, by base offset.
	readTxnIndexes map[int64][]index.Aborted
	// hasRecords has the producers whose open transactions have batches in the log.
	hasRecords map[int64]bool
	// spansLoss has the first offsets of the transactions that may have ended in lost offsets.
	spansLoss map[int64]bool
	// damagedMarkers has the offset of each producer's last damaged batch that looks like a marker.
	damagedMarkers map[int64]int64
	// damagedRecords has the offsets of the last damaged batches that are too large for markers.
	damagedRecords Span
	// lastMarkers has the offset of each producer's last marker since the first damage.
	lastMarkers map[int64]int64
	// lostTo is the end of the last offsets whose records are unknown. A transaction may have begun
	// there.
	lostTo      int64
	lostCommits []lostCommit // the markers for restoreCommits
	recommitted []Span       // the transactions with restored commit markers, from their first offsets to these
	// correctedEnds has one entry or none in place of a wrong one, by last offset.
	correctedEnds map[int64][]index.Aborted
	// endsMissing means that a transaction index is lost or damaged, so a transaction that is not in
	// ends may have been aborted.
	endsMissing bool
	epochs      logstate.Epochs
	epochsBad   bool
	manifest    *manifest.Manifest // nil if the log has no valid one
	// resyncLeft is how many bytes the search for the next good batch may still check. It bounds
	// the time for a damaged segment.
	resyncLeft int64

	// The fields below belong to the current segment.
	path      string
	b         []byte
	base      int64
	nextBase  int64 // the base of the next segment; MaxInt64 for the last one
	offsets   *offsetCursor
	times     *timeCursor
	txns      *txnCursor
	mapped    []*mapped // the indexes
	pieces    []piece
	patches   []patch // patches for the batch that is being read
	aborted   []index.Aborted
	reindex   bool
	position  int // of the batch that is being read
	lastWhole int // the position behind the last good batch
}

// named is the name of a producer snapshot with its offset.
type named struct {
	offset int64
	name   string
}

func (v *verifier) last() bool { return v.nextBase == math.MaxInt64 }

// report records a damage. Above maxDamages it only counts.
func (v *verifier) report(d Damage) {
	d.isLeftByCrash = v.isLeftByCrash(&d)
	v.out.Counts[d.Class]++
	if len(v.out.Damages) < maxDamages {
		v.out.Damages = append(v.out.Damages, d)
	}
}

// reportDamaged reports a range of the log that cannot be read. The next good batch shows where the
// lost offsets end.
func (v *verifier) reportDamaged(class Class, from, to int, format string, a ...any) {
	if v.pending < 0 {
		v.pending = len(v.out.Damages)
		v.pendingClass = class
	}
	v.report(Damage{File: v.path, Position: int64(from), Class: class, Detail: fmt.Sprintf(format, a...), From: v.next, To: -1})
	v.offsets.skip(to)
	v.incomplete, v.times.blind = true, true
}

// keep adds a range of the log file to the repaired log.
func (v *verifier) keep(from, to int) {
	if n := len(v.pieces); n > 0 && v.pieces[n-1].to == int64(from) && v.pieces[n-1].isKept() &&
		v.pieces[n-1].patches == nil && v.patches == nil {
		v.pieces[n-1].to = int64(to)
		return
	}
	v.pieces = append(v.pieces, piece{from: int64(from), to: int64(to), patches: v.patches})
	v.patches = nil
}

// reportMendable reports a batch that Repair corrects.
func (v *verifier) reportMendable(class Class, from int, c patch, detail string) {
	v.patches = append(v.patches, c)
	v.report(Damage{File: v.path, Position: int64(from), Class: class, Detail: detail, From: v.next, To: v.next, Mendable: true})
}

// endLostRange sets the end of the lost offsets in the damages that wait for it.
func (v *verifier) endLostRange(to int64) {
	if v.pending < 0 {
		return
	}
	for i := v.pending; i < len(v.out.Damages); i++ {
		if d := &v.out.Damages[i]; d.To < 0 {
			d.To = max(d.From, to)
		}
	}
	v.pending = -1
}

// segment reads one log file and the files beside it.
func (v *verifier) segment(base, nextBase int64) error {
	v.path = segment.Path(v.out.Folder.Path, base, ".log")
	v.base = base
	v.nextBase = nextBase
	if v.out.noLogFile && base == v.out.Folder.Bases[0] {
		return v.walk(&mapped{})
	}
	m, err := openMapped(v.fs, v.path)
	if err != nil {
		return err
	}
	defer m.close()
	return guarded(v.path, func() error { return v.walk(m) })
}

func (v *verifier) walk(m *mapped) error {
	v.b = m.b
	v.pieces = nil
	v.aborted = nil
	v.reindex = false
	v.position, v.lastWhole = 0, 0
	v.resyncLeft = 4*int64(len(m.b)) + maxMended
	if err := v.openCursors(); err != nil {
		return err
	}
	defer v.closeCursors()
	gone := v.previousGone
	v.previousGone = false
	v.incomplete = v.incomplete || gone
	v.endsMissing = v.endsMissing || gone
	switch {
	case len(v.out.segments) == 0:
		v.next = v.base
	case v.out.noLogFile && v.base == v.out.Folder.Bases[1]:
		start := v.out.Folder.LogStart
		v.report(Damage{File: v.path, Class: MissingSegment, From: start, To: v.base,
			Detail: fmt.Sprintf("the log begins at offset %d, but its first segment begins at %d", start, v.base)})
		v.incomplete, v.endsMissing = true, true
		v.fillBefore()
	case gone:
	case v.base > v.next && v.pending < 0 && v.base <= v.out.Folder.LogStart:
		v.incomplete, v.endsMissing = true, true // the missing records are deleted in any case
	case v.base > v.next && v.pending < 0 && (!v.hasOffsetGaps() || v.contradictsManifest()):
		v.report(Damage{File: v.path, Class: MissingSegment, From: v.next, To: v.base,
			Detail: fmt.Sprintf("the segment before ends at offset %d, this one begins at %d", v.next, v.base)})
		v.incomplete, v.endsMissing = true, true
		v.fillBefore()
	case v.pending >= 0:
		v.fillBefore()
	}
	v.next = max(v.next, v.base)
	used := 0 // only zeros follow this position
	if err := m.scan(func(content []byte, at int) (int, error) {
		v.b = content
		to, done := v.step(at)
		used = to
		if done {
			to = len(content)
		}
		v.read(int64(to - at))
		return to, v.ctx.Err()
	}); err != nil {
		return err
	}
	// The flush of any later batch has trimmed the segment, and so has a clean stop.
	isTrimmed := v.nextBase < v.out.Folder.Durable || (v.nextBase == v.out.Folder.Durable && !v.out.Folder.Unclean)
	if used < len(m.b) && v.next == v.nextBase && v.pending < 0 && isTrimmed {
		v.report(Damage{File: v.path, Position: int64(used), Class: Zeros, From: v.next, To: v.next, Mendable: true,
			Detail: fmt.Sprintf("%d zero bytes behind the last batch of a sealed segment", len(m.b)-used)})
		used = len(m.b)
	}
	v.finishCursors()
	v.out.segments = append(v.out.segments, checkedSegment{
		base: v.base, pieces: v.pieces, rest: v.lastWhole != used, size: int64(v.lastWhole), fileSize: int64(len(m.b)), reindex: v.reindex,
	})
	v.pieces = nil // out.segments has them
	return nil
}

// readManifest reads the list of segments, unless a program that ignores it has used the log since.
func (v *verifier) readManifest() {
	content, _ := readSmall(v.fs, filepath.Join(v.out.Folder.Path, engine.ManifestName)) // a broker accepts a log without it, too
	if m, ok := manifest.Parse(content); ok && v.out.Folder.StartIsExact && !v.out.Folder.Swapping {
		v.manifest = &m
	}
}

// contradictsManifest reports whether the offsets that are missing before the current segment are
// damage, although compaction may leave such a gap. That is so if a segment was removed, or has
// lost its last batches.
func (v *verifier) contradictsManifest() bool {
	m, before := v.manifest, &v.out.segments[len(v.out.segments)-1]
	if m == nil || (m.Pending.Base < v.base && before.base < m.Pending.End) {
		return false
	}
	want, isListed := m.Find(before.base)
	if !isListed {
		return before.fileSize == 0 // a placeholder; other segments may be too new for the manifest
	}
	return want.End < v.base || want.Size > before.size
}

// fillBefore fills the offsets that are lost at the end of the previous segment.
func (v *verifier) fillBefore() {
	before := &v.out.segments[len(v.out.segments)-1]
	v.fill(&before.pieces, before.base, v.base, v.epochs.Latest())
}

// end compares the end of the log with the offset up to which it was on disk.
func (v *verifier) end() {
	durable := v.out.Folder.Durable
	v.checkSnapshots(v.next)
	v.incomplete = v.incomplete || v.next < durable
	if n := len(v.out.segments); n > 0 {
		v.fill(&v.out.segments[n-1].pieces, v.base, durable, v.epochs.Latest())
	}
	v.commitSettled()
	v.out.Open = v.replay.Open()
	v.checkSnapshots(math.MaxInt64)
	if v.epochsBad {
		v.replace("leader-epoch-checkpoint", v.replay.Epochs())
	}
	if v.pending >= 0 {
		// The tail is damaged, and this part of it was whole once.
		if v.next < durable {
			v.endLostRange(durable)
		}
		return
	}
	if v.out.noLogFile && len(v.out.Folder.Bases) == 1 {
		v.report(Damage{File: v.path, Class: MissingSegment, From: v.out.Folder.LogStart, To: durable,
			Detail: fmt.Sprintf("the partition directory has no log file, but the log was on disk up to offset %d", durable)})
	} else if flushed := max(durable, v.out.Folder.FlushedTo); v.next < flushed && len(v.out.Folder.Bases) > 0 {
		v.report(Damage{File: v.path, Position: int64(v.lastWhole), Class: LostTail, From: v.next, To: flushed,
			Detail: fmt.Sprintf("the log ends at offset %d, but it was on disk up to %d", v.next, flushed)})
	}
}

func (v *verifier) reportSmall(name string, class Class, err error) {
	v.report(Damage{File: filepath.Join(v.out.Folder.Path, name), Class: class, Detail: err.Error(), Mendable: true})
}

// replace sets the correct content of a small file. nil removes the file.
func (v *verifier) replace(name string, content []byte) {
	v.out.small = append(v.out.small, smallFile{name, content})
}
