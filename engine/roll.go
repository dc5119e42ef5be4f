package engine

import (
	"errors"
	"math"
	"sync"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// spareJob prepares the files of the next segment. While descriptors are scarce, the roll creates
// them instead, because spares would hold the descriptors that the rolls of other logs need.
func (l *Log) spareJob() {
	l.work.Lock()
	var err error
	if o := l.mu.current(); o != nil && !l.files.dir.lacksDescriptors() {
		err = o.roller.prepareSpare(o.list.expectedSize())
	}
	l.work.Unlock()
	l.mu.endJob(jobSpare, err)
}

// expectedSize estimates the size of the next segment while the active one is still growing.
func (v *view) expectedSize() int64 {
	return max(v.active().Size(), v.segments[max(len(v.segments)-2, 0)].Size())
}

// rollJob starts a new segment for an append that waits.
func (l *Log) rollJob() {
	l.work.Lock()
	list, err := l.roll()
	l.work.Unlock()
	l.mu.endJob(jobRoll, err)
	if list != nil {
		l.afterRoll(list)
	}
}

// Roll starts a new segment, unless the active one is empty or the files are closed. It blocks.
func (l *Log) Roll() error {
	l.work.Lock()
	l.mu.Lock()
	o := l.mu.o
	if o == nil || o.list.active().Size() == 0 {
		l.mu.Unlock()
		l.work.Unlock()
		return l.files.offline()
	}
	o.roller.rolling = true
	running := l.mu.jobs&jobRoll != 0 // the job will then find the work done
	l.mu.jobs |= jobRoll
	l.mu.Unlock()
	rolled, err := l.roll()
	l.work.Unlock()
	if !running {
		l.mu.endJob(jobRoll, nil) // Roll returns err itself
	}
	if rolled != nil {
		l.afterRoll(rolled)
	}
	return err
}

// rolled is the state at a roll that must still be written to files.
type rolled struct {
	o    *opened
	base int64
	list []logstate.Producer
	view *view
}

// roll replaces the active segment. No append runs between the time when rolling is set and the end
// of roll. The caller holds work.
func (l *Log) roll() (*rolled, error) {
	l.mu.Lock()
	o := l.mu.o
	if o == nil || !o.roller.rolling {
		l.mu.Unlock()
		return nil, nil
	}
	base := l.offsets.logEnd.Load()
	l.mu.Unlock()
	return l.rollAt(o, base, l.beforeRoll)
}

// rollAt calls prepare, and begins a segment at base, which becomes the end of the log. The caller
// holds work.
func (l *Log) rollAt(o *opened, base int64, prepare func(*opened) error) (*rolled, error) {
	var s *segment.Segment
	var t *index.Txn
	err := prepare(o)
	if err == nil {
		s, t, err = o.roller.nextSegment(o.list.active(), base)
	}
	scarce := l.files.dir.lacksDescriptors()
	l.mu.Lock()
	defer l.mu.Unlock()
	if scarce { // a replica that catches up may roll a thousand times between two ticks
		o.closeSealedLocked()
	}
	o.roller.rolling = false
	if err != nil {
		return nil, err
	}
	o.list.seal()
	o.list.add(s, txnIndex{Txn: t})
	o.roller.beginLocked(base) // the first flush syncs the names of the new files
	r := &rolled{o: o, base: base, list: o.producerFiles.captureLocked(&o.producers, base)}
	r.view = o.list.newView()
	l.view.Store(r.view)
	l.offsets.logEnd.Store(base)
	return r, nil
}

// afterRoll writes the producers at the time of the roll to files. It also makes the finished
// segment durable, in every durability mode.
func (l *Log) afterRoll(r *rolled) {
	err := l.saveAfterRollIfCurrent(r)
	if err == nil || errors.Is(err, ErrDiskFull) {
		_, err = l.Flush()
	}
	if err == nil {
		err = l.listAfterRoll(r)
	}
	if err != nil && !errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrOffline) && !errors.Is(err, ErrClosed) {
		l.files.logError("writing files after a roll failed", "err", err)
	}
}

// saveAfterRollIfCurrent calls rolled.save, unless the log was closed, removed or cut since the
// roll.
func (l *Log) saveAfterRollIfCurrent(r *rolled) error {
	l.slot.mu.Lock()
	defer l.slot.mu.Unlock()
	l.mu.Lock()
	current := l.mu.o == r.o && !r.o.isCut
	var txns []*index.Txn
	if r.o.aborts != r.o.abortsNoted {
		txns = txnsOf(r.o.list.txns)
	}
	l.mu.Unlock()
	if !current {
		return nil
	}
	if err := r.save(txns); err != nil {
		return l.files.fail(err)
	}
	return nil
}

// save writes the aborted transactions before the producers, because a start does not
// replay batches that the producers file covers. The caller holds slot.mu.
func (r *rolled) save(txns []*index.Txn) error {
	for _, t := range txns {
		if err := t.Flush(false); err != nil {
			return err
		}
	}
	if err := r.o.producerFiles.save(r.base, r.list, r.view, true); err != nil {
		return err
	}
	return r.o.producerFiles.writeSnapshot(r.base, r.list, r.view, true)
}

// roller decides when the active segment of an open log ends, and makes the files of the next one.
type roller struct {
	files *partitionFiles
	mu    *sync.Mutex // Log.mu, which guards the fields

	firstTimestamp int64 // timestamp of the first batch in the active segment; -1: none
	begun          begun // the first append to the active segment
	jitter         int64 // ms by which the active segment rolls earlier
	rolling        bool  // appends wait until the roll has happened
	spare          *segment.Spare
	pace           pace
}

// begun tells when a segment got its first batch.
type begun struct{ base, at int64 } // at is in ms; 0: unknown, or no batch yet

func (r *roller) copyBegun() *begun {
	b := r.begun
	return &b
}

// beginLocked sets the state for an empty active segment.
func (r *roller) beginLocked(base int64) {
	r.firstTimestamp = -1
	r.begun = begun{base: base}
	r.jitter = r.drawJitter()
	r.pace = pace{}
}

// needsSpareLocked reports whether it is time to call prepareSpare.
func (r *roller) needsSpareLocked(s *segment.Segment, c *Config, now int64) bool {
	return r.spare == nil && r.pace.nearlyFull(int(s.Size()), min(int(c.SegmentBytes), int(s.Size())+s.Room()), now)
}

// mustRoll reports whether a batch must begin a new segment. The rules are Kafka's: the size, the
// age by the timestamps of the records if they have any, and offsets that do not fit an index
// entry. In addition, a batch that records a loss is alone in its segment.
func (r *roller) mustRoll(s *segment.Segment, b record.Batch, base, now int64, c *Config) bool {
	if s.Size()+int64(len(b)) > int64(c.SegmentBytes) || b.MarksLoss() || recordsLoss(s) {
		return true
	}
	age := now - r.begun.at
	if r.firstTimestamp >= 0 {
		timestamp := b.MaxTimestamp()
		if timestamp < 0 {
			timestamp = r.files.dir.wall(now)
		}
		age = timestamp - r.firstTimestamp
	}
	if age > c.SegmentMs-r.jitter {
		return true
	}
	return base+int64(b.LastOffsetDelta())-s.Base() > math.MaxInt32
}

// findAge finds the time from which the age of the active segment counts: the timestamp of its
// first batch, or the time when that batch was appended if it has no timestamp. After a restart
// that time is unknown, and the time of the last append is used instead. known is r.begun from
// before the files were closed. The caller holds work.
func (r *roller) findAge(s *segment.Segment, known *begun) (err error) {
	r.firstTimestamp, err = s.FirstTimestamp()
	if isCorrupt(err) { // only the readers of that batch get the error
		r.firstTimestamp = -1
	} else if err != nil {
		return err
	}
	r.begun = begun{base: s.Base()}
	if r.firstTimestamp >= 0 || s.Size() == 0 {
		return nil
	}
	if known != nil && known.base == s.Base() && known.at > 0 {
		r.begun = *known
		return nil
	}
	written, err := s.Written()
	r.begun.at = max(0, written.UnixMilli())
	return err
}

// drawJitter returns a random time in ms by which a segment rolls earlier than the settings say.
func (r *roller) drawJitter() int64 {
	c := r.files.config.Load()
	if c.SegmentJitterMs <= 0 {
		return 0
	}
	return int64(r.files.dir.o.Rand() % uint64(min(c.SegmentJitterMs, c.SegmentMs)))
}

// nextSegment makes the segment that begins at base, and its transaction index.
func (r *roller) nextSegment(active *segment.Segment, base int64) (*segment.Segment, *index.Txn, error) {
	// After kill -9 no segment may follow one that lacks batches.
	if err := r.files.writeOut(active); err != nil {
		return nil, nil, err
	}
	t, err := r.files.newTxn(base)
	if err != nil {
		return nil, nil, r.files.fail(err)
	}
	s, err := r.takeSpare(base, active.Size())
	if errors.Is(err, ErrDiskFull) {
		// Retention can delete the old segment only if there is a new one.
		if s, err = segment.CreateEmpty(r.files.path(""), base, r.files.segmentOptions()); err != nil {
			err = r.files.fail(err)
		}
	}
	return s, t, err
}

func (r *roller) takeSpare(base, bytes int64) (*segment.Segment, error) {
	if err := r.prepareSpare(bytes); err != nil {
		return nil, err
	}
	r.mu.Lock()
	sp := r.spare
	r.spare = nil
	r.mu.Unlock()
	if sp == nil {
		return nil, r.files.offline()
	}
	s, err := sp.Take(base)
	if err != nil {
		return nil, r.files.fail(err)
	}
	return s, nil
}

// prepareSpare makes a spare that fits the current settings of the topic, unless there is one. bytes
// is the expected size of its segment. The caller holds work.
func (r *roller) prepareSpare(bytes int64) error {
	if r.files.offline() != nil {
		return nil
	}
	if sp := r.spare; sp != nil {
		if sp.Fits(r.files.segmentOptions()) {
			return nil
		}
		r.mu.Lock()
		r.spare = nil
		r.mu.Unlock()
		if err := sp.Discard(); err != nil {
			return r.files.fail(err)
		}
	}
	sp, err := segment.PrepareFor(r.files.path(""), bytes, r.files.segmentOptions())
	if err != nil {
		return r.files.fail(err) // the roll tries again and returns the error
	}
	r.mu.Lock()
	r.spare = sp
	r.mu.Unlock()
	return nil
}

// pace estimates from the recent growth of a segment when it will be full.
type pace struct {
	size, at int64 // size, and time in ms, of the last estimate
	next     int   // size at which the next estimate is made
}

const spareMs = 5000 // a spare is prepared this many ms before the expected roll

func (p *pace) nearlyFull(size, limit int, now int64) bool {
	if size < p.next {
		return false
	}
	grown := float64(int64(size) - p.size)
	took := float64(max(1, now-p.at))
	known := p.at != 0
	p.size, p.at = int64(size), now
	p.next = size + min(max(limit/64, 1), 1<<20)
	return known && float64(limit-size)*took <= grown*spareMs
}
