package engine

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// CleanerOptions limit the memory and the speed of a Cleaner.
type CleanerOptions struct {
	KeyBytes   int64   // memory for the table of keys; 0: 128 MiB
	LoadFactor float64 // share of the table that may be filled; 0: 0.9
	// IOBytes is the size of each read and each write. 0: 256 KiB. A larger batch is still held
	// whole.
	IOBytes int
	// Pace is called with the size of each batch that was read or written. It may wait to slow the
	// cleaning down. Its error ends the cleaning.
	Pace func(bytes int) error
}

// Cleaner compacts logs, one at a time. It frees most of its memory between two logs.
//
// Compaction keeps the last record of each key, and all records above the part of the log that it
// has read. It removes records of aborted transactions and records without a key. A record without
// a value (a tombstone) gets a delete horizon in its first cleaning, and is removed after that
// time. The remaining records keep their offsets and timestamps, and the log still recognises
// repeated batches of idempotent producers.
//
// A cleaning first reads the dirty part of the log into a table with the last offset of each key.
// If the table gets full, the cleaning ends there. Then it reads the log again, from its start up
// to that point, and writes the remaining records into new segments. Each new segment replaces one
// or several old ones.
//
// The records of a compressed batch pass through as a stream. A batch beyond record.LimitsFor of
// Config.MaxMessageBytes is copied unchanged, and all tombstones behind it stay.
type Cleaner struct {
	o     CleanerOptions
	keys  keyTable
	scan  segment.Scanner
	sieve record.Retainer
	older record.Upgrader // converts entries of formats 0 and 1
	out   []byte
}

// NewCleaner returns a cleaner. It allocates memory when a cleaning begins.
func NewCleaner(o CleanerOptions) *Cleaner {
	o.KeyBytes = cmp.Or(o.KeyBytes, 128<<20)
	o.LoadFactor = cmp.Or(o.LoadFactor, 0.9)
	o.IOBytes = cmp.Or(o.IOBytes, 256<<10)
	if o.Pace == nil {
		o.Pace = func(int) error { return nil }
	}
	return &Cleaner{o: o, scan: segment.Scanner{Chunk: o.IOBytes}}
}

// Cleaned is the result of a cleaning.
type Cleaned struct {
	// From and To are the range of dirty offsets that was cleaned. Everything below To is clean
	// now.
	From, To int64
	Full     bool // the table of keys was full, so the cleaning ended at To
	// Segments is the number of segments that were replaced, and Left the number of new ones.
	Segments, Left              int
	BytesBefore, BytesAfter     int64 // bytes in the segments that were cleaned
	RecordsBefore, RecordsAfter int64
	NoKey                       int64 // number of removed records without a key
	KeyBytes                    int64 // memory used by the table of keys
}

// IsCleanerPaused reports whether the cleaning may be tried again after this error of Clean. The
// log has changed during the cleaning or was removed, or the disk is full.
func IsCleanerPaused(err error) bool {
	return errors.Is(err, errChanged) || errors.Is(err, ErrClosed) || errors.Is(err, segment.ErrClosed) || errors.Is(err, ErrDiskFull)
}

// Clean compacts the part of the log that Cleanable reports as dirty, whether it is due or not. It
// may take minutes. Appends, reads, flushes, rolls and retention continue meanwhile. After an error
// the log is unchanged, or some of its segments are cleaned, which is also a valid state. Only one
// cleaner may work on a log. It blocks.
//
// Possible errors are errors of Pace, errors for which IsCleanerPaused is true, ErrOffline, and a
// *segment.CorruptError for records that cannot be read. The last one ends only this cleaning.
func (c *Cleaner) Clean(l *Log, now, highWatermark int64) (done Cleaned, err error) {
	return c.CleanKeeping(l, now, highWatermark, highWatermark)
}

// CleanKeeping is Clean, but it keeps the tombstones and transaction markers from the offset
// keepFrom on, because a follower still needs them.
func (c *Cleaner) CleanKeeping(l *Log, now, highWatermark, keepFrom int64) (done Cleaned, err error) {
	defer c.release()
	if err := c.checkTxns(l); err != nil {
		return done, err
	}
	p, err := c.begin(l, now, highWatermark)
	if p == nil || err != nil {
		return done, err
	}
	// The cleaner would take a damaged range for a gap.
	if len(l.damagedRanges()) > 0 || !l.files.beginRewrite() {
		return done, errChanged
	}
	defer l.files.endRewrite()
	p.keepFrom = keepFrom
	if earlier := p.dirt.skipped; earlier != nil {
		p.keepFrom = min(keepFrom, earlier.offset)
	}
	if err := p.learn(); err != nil {
		return p.done, l.cleanFailed(err)
	}
	for _, group := range p.groups {
		if err := p.clean(group); err != nil {
			return p.done, l.cleanFailed(err)
		}
	}
	return p.done, p.end()
}

// checkTxns makes sure that the transaction indexes are complete. Otherwise an aborted record would
// replace the committed one with its key.
func (c *Cleaner) checkTxns(l *Log) error {
	if !l.files.config.Load().Compacted {
		return nil
	}
	return l.checkAllTxns(func() error {
		if err := c.o.Pace(0); err != nil {
			return &paceError{err}
		}
		return nil
	})
}

// keptOut is the largest output buffer that a cleaner keeps between two logs.
const keptOut = 1 << 20

func (c *Cleaner) release() {
	c.keys.release()
	if cap(c.out) > threshold.Count(keptOut) {
		c.out = nil
	}
	c.sieve = record.Retainer{}
}

// pass is one cleaning of one log.
type pass struct {
	c    *Cleaner
	l    *Log
	o    *opened
	now  int64
	wall int64 // the same moment in ms since 1970, for delete horizons
	// clockDoubted keeps all tombstones and markers, and gives them no horizon.
	clockDoubted bool
	dirt         Dirt

	highWatermark int64
	keepFrom      int64              // tombstones and markers from this offset on stay
	removedTo     int64              // end of the last tombstone or marker removed from the current group; 0: none
	retention     int64              // ms for which tombstones are kept
	segments      []*segment.Segment // all segments below dirt.bound
	groups        [][]*segment.Segment
	lastOf        map[int64]lastBatch // the last batches of active producers
	txns          *cleanedTxns
	entries       []index.Aborted // aborted transactions in the segment that is being written
	at            int64           // end offset of the last batch that was read
	skipped       *skippedBatch   // nil unless this cleaning has skipped a batch
	done          Cleaned
}

// begin measures the log and prepares the cleaning. It returns nil if there is nothing to clean.
func (c *Cleaner) begin(l *Log, now, highWatermark int64) (*pass, error) {
	l.work.Lock()
	defer l.work.Unlock()
	if !l.files.config.Load().Compacted {
		return nil, nil
	}
	if err := l.checkFiles(); err != nil {
		return nil, err
	}
	o, err := l.openExisting()
	if o == nil {
		return nil, err
	}
	dirt, err := l.measure(o, now, highWatermark)
	if err != nil || dirt.Dirty == 0 {
		return nil, err
	}
	l.mu.Lock()
	unchecked := o.list.hasUncheckedLocked() || len(o.provisional.undecided) > 0
	l.mu.Unlock()
	if unchecked {
		return nil, errChanged // the log was closed or cut since checkTxns, or has lost markers
	}
	if err := l.noteOffsetGaps(); err != nil {
		return nil, err
	}
	// Some batches are removed because a newer batch of the same producer exists. That newer batch
	// must be durable first.
	l.mu.Lock()
	lastOf := o.lastBatches(highWatermark)
	l.mu.Unlock()
	if _, err := l.Sync(); err != nil {
		return nil, err
	}
	// Above the mark in the table, a recovery takes batches of the journal and expects no gap. So the
	// mark must be durable before offsets below it disappear. NoteSync would ignore a full disk.
	if err := l.note(noteForce); err != nil {
		return nil, err
	}
	if err := l.files.dir.syncTable(); err != nil {
		return nil, err
	}
	p := &pass{c: c, lastOf: lastOf, l: l, o: o, now: now, wall: l.files.dir.wall(now), dirt: dirt, highWatermark: highWatermark}
	p.clockDoubted = l.files.dir.expiryTime(now) == 0 && p.wall != 0
	p.retention = l.files.config.Load().DeleteRetentionMs
	end := slices.IndexFunc(o.list.segments, func(s *segment.Segment) bool { return s.Base() >= dirt.bound })
	p.segments = o.list.segments[:end:end]
	p.done.From = dirt.first
	c.keys.seed = l.files.dir.o.Rand()
	c.keys.reset(c.o.KeyBytes, c.o.LoadFactor)
	return p, nil
}

// noteOffsetGaps notes durably in the table that a recovery must expect missing offsets from now
// on. The caller holds work.
func (l *Log) noteOffsetGaps() error {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	if !l.slot.record.HasOffsetGaps {
		l.slot.record.HasOffsetGaps = true
		if err := l.slot.write(l.files.dir.table); err != nil {
			l.slot.record.HasOffsetGaps = false // the next call writes it
			return l.files.dir.failUnlessFull(err)
		}
		if err := l.files.dir.syncTable(); err != nil {
			return err
		}
	}
	l.hasOffsetGaps.Store(true)
	return nil
}

// allowAppendedGaps is noteOffsetGaps for gaps at the end of the log. The caller holds work.
func (l *Log) allowAppendedGaps() (err error) {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	r := &l.slot.record
	hadGaps := r.HasOffsetGaps
	r.HasOffsetGaps = true
	r.DropTail()
	if err := l.slot.write(l.files.dir.table); err != nil {
		r.HasOffsetGaps = hadGaps
		return l.files.dir.failUnlessFull(err)
	}
	err = l.files.dir.syncTable() // a recovery with the previous record would truncate at the gap
	if err != nil {
		return err
	}
	l.hasOffsetGaps.Store(true)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.o != nil {
		l.mu.o.mayAppendGaps = true
	}
	return nil
}

// offsetGapsJob runs before a follower appends a batch that leaves a gap in the offsets.
func (l *Log) offsetGapsJob() {
	l.work.Lock()
	err := l.open(true)
	if err == nil {
		err = l.allowAppendedGaps()
	}
	l.work.Unlock()
	l.mu.endJob(jobOffsetGaps, err)
}

// cleanFailed handles an error of a cleaning. Invalid records end only the cleaning. Errors of the
// disk may take the log or the directory offline.
func (l *Log) cleanFailed(err error) error {
	switch {
	case isReplaced(err):
		_ = l.request(jobCompare)
		return errChanged
	case isCorrupt(err):
		l.files.suspect(err)
		return err
	case errors.Is(err, errPaced) || IsCleanerPaused(err) || errors.Is(err, ErrOffline):
		return err
	case errors.Is(err, vfs.ErrNoSpace):
		return ErrDiskFull
	case l.mu.isGone() || errors.Is(err, fs.ErrNotExist):
		return errChanged
	}
	return l.files.fail(err)
}

// errPaced marks errors that Pace has returned.
var errPaced = errors.New("ended by Pace")

// pace calls CleanerOptions.Pace. It also marks the log as used, so that its files stay open.
func (p *pass) pace(bytes int) error {
	p.l.files.noteUse()
	if err := p.c.o.Pace(bytes); err != nil {
		return &paceError{err}
	}
	return nil
}

type paceError struct{ err error }

func (e *paceError) Error() string        { return e.err.Error() }
func (e *paceError) Unwrap() error        { return e.err }
func (e *paceError) Is(target error) bool { return target == errPaced }

// learn fills the table of keys from the dirty part, and decides which segments are cleaned
// together.
func (p *pass) learn() error {
	keys := &p.c.keys
	txns := newCleanedTxns(nil)
	p.l.mu.Lock()
	txns.add(p.o.list.abortedOf(p.dirt.first, p.dirt.bound))
	p.l.mu.Unlock()
	for i, s := range p.segments {
		next := p.next(i)
		if next <= p.dirt.first {
			continue
		}
		err := p.read(s, max(p.dirt.first, s.Base()), next, func(b record.Batch, position int64) error {
			return p.learnBatch(s, b, position, txns)
		})
		if errors.Is(err, errKeysFull) {
			p.done.Full = true
			break
		}
		if err != nil {
			return err
		}
		// Missing offsets at the end of the segment need no further cleaning.
		keys.latest = max(keys.latest, next-1)
	}
	p.done.To = max(keys.latest+1, p.dirt.first)
	p.done.KeyBytes = int64(len(keys.slots)) * keySlotSize
	return p.group()
}

// read calls fn for the batches of a segment that ends at next, from the batch that contains
// offset. If the files of the segment were closed before, read closes them again, because a log may
// have thousands of segments.
func (p *pass) read(s *segment.Segment, offset, next int64, fn func(b record.Batch, position int64) error) error {
	opened := s.Opened()
	p.at = s.Base()
	epoch := int32(record.NoLeaderEpoch)
	err := p.c.scan.Scan(s, offset, func(b record.Batch, position int64) error {
		if err := p.pace(b.Size()); err != nil {
			return err
		}
		if err := p.check(b, next); err != nil {
			return p.corrupt(s, position, err)
		}
		// Only its neighbours show a damaged leader epoch, and the cleaning may remove them.
		if b.LeaderEpoch() != epoch {
			epoch = b.LeaderEpoch()
			if err := s.CheckAt(b.BaseOffset(), true, readableEpochs{p.l}); err != nil {
				return err
			}
		}
		return fn(b, position)
	})
	if !opened {
		p.l.mu.Lock()
		s.Idle()
		p.l.mu.Unlock()
	}
	return err
}

// next returns an upper limit for the end offset of the segment with index i.
func (p *pass) next(i int) int64 {
	if i+1 < len(p.segments) {
		return p.segments[i+1].Base()
	}
	return p.dirt.bound
}

var errKeysFull = errors.New("the table of keys is full")

func (p *pass) learnBatch(s *segment.Segment, b record.Batch, position int64, txns *cleanedTxns) error {
	keys := &p.c.keys
	if !txns.read(b) && !b.Control() {
		full := false
		iterate := b.Skim
		if b.Magic() < 2 {
			iterate = p.c.scan.Legacy().Iterate
		}
		err := iterate(p.dirt.limits, func(r record.Record) error {
			offset := offsetIn(b, r.Offset)
			if r.Key == nil || offset < p.dirt.first || keys.put(r.Key, offset) {
				return nil
			}
			full = true
			return errKeysFull
		})
		if full {
			return errKeysFull
		}
		if err != nil && !record.IsTooLarge(err) { // the sink skips a batch that is too large
			return p.corrupt(s, position, err)
		}
	}
	keys.latest = max(keys.latest, b.LastOffset())
	return nil
}

// offsetIn returns the offset by which compaction compares a record. Kafka stores batches whose
// records have offsets outside of the batch. Such a record must not replace one in a later batch.
func offsetIn(b record.Batch, offset int64) int64 {
	if b.Magic() < 2 {
		return offset
	}
	return min(max(offset, b.BaseOffset()), b.LastOffset())
}

// check checks the header of the next batch in a segment that ends at next. It also checks the
// offsets, because the checksum does not cover the base offset.
func (p *pass) check(b record.Batch, next int64) error {
	check := b.CheckHeader
	if b.Magic() < 2 {
		check = p.c.scan.Legacy().CheckSum
	}
	if err := check(); err != nil {
		return err
	}
	if b.BaseOffset() < p.at || b.NextOffset() > next {
		return fmt.Errorf("offsets %d to %d, where only those from %d to %d can be", b.BaseOffset(), b.LastOffset(), p.at, next-1)
	}
	p.at = b.NextOffset()
	return nil
}

func (p *pass) corrupt(s *segment.Segment, position int64, err error) error {
	return &segment.CorruptError{Path: p.l.files.path(offsetName(s.Base(), logSuffix)), Position: position, Err: err}
}

// group forms groups of neighbouring segments whose records fit into one segment. A segment that
// records a loss is a group of its own.
func (p *pass) group() error {
	c := p.l.files.config.Load()
	var bytes, offsets, times int64
	for i, s := range p.segments {
		if s.Base() >= p.done.To {
			break
		}
		x, t, err := s.IndexSizes()
		if err != nil {
			return err
		}
		last := len(p.groups) - 1
		isApart := recordsLoss(s) || (i > 0 && recordsLoss(p.segments[i-1]))
		fits := bytes+s.Size() <= int64(c.SegmentBytes) && offsets+x <= int64(c.SegmentIndexBytes) && times+t <= int64(c.SegmentIndexBytes)
		if last >= 0 && !isApart && fits && p.next(i)-1-p.groups[last][0].Base() <= maxRelative {
			p.groups[last] = append(p.groups[last], s)
			bytes = bytes + s.Size()
			offsets = offsets + x
			times = times + t
			continue
		}
		p.groups = append(p.groups, []*segment.Segment{s})
		bytes = s.Size()
		offsets = x
		times = t
	}
	p.txns = newCleanedTxns(func(a index.Aborted) { p.entries = append(p.entries, a) })
	return nil
}

// end stores how far the log was cleaned, if the log is still open with the same state.
func (p *pass) end() error {
	l := p.l
	l.work.Lock()
	defer l.work.Unlock()
	if l.mu.current() != p.o {
		return errChanged
	}
	state := l.compaction.current()
	completeTo, skipped := p.progress()
	state.CompactedTo = max(state.CompactedTo, completeTo)
	// A swap may have raised CompactedTo only in memory, so the file is always written.
	if err := l.compaction.write(&l.files, state.CompactionMarks); err != nil {
		return err
	}
	l.compaction.publish(state)
	if p.dirt.skipped == nil {
		if err := l.files.dir.setCleaned(l.files.dirName, max(completeTo, p.dirt.first)); err != nil {
			return l.cleanFailed(err)
		}
	}
	l.files.dir.setSkipped(l.files.dirName, skipped)
	l.measured.Store(nil)
	d := &p.done
	l.files.logInfo("log compacted", "fromOffset", d.From, "toOffset", d.To, "segments", d.Segments,
		"newSegments", d.Left, "bytes", d.BytesBefore, "newBytes", d.BytesAfter, "records", d.RecordsBefore, "newRecords", d.RecordsAfter)
	if d.NoKey > 0 {
		l.files.logWarn("records without a key were dropped by compaction", "records", d.NoKey)
	}
	return nil
}
