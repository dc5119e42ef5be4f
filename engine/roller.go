package engine

import (
	"errors"
	"math"
	"sync"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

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

// beginLocked sets the state for an empty active segment.
func (r *roller) beginLocked(base int64) {
	r.firstTimestamp, r.begun, r.jitter, r.pace = -1, begun{base: base}, r.drawJitter(), pace{}
}

// needsSpareLocked reports whether it is time to call prepareSpare.
func (r *roller) needsSpareLocked(s *segment.Segment, c *Config, now int64) bool {
	return r.spare == nil && r.pace.nearlyFull(int(s.Size()), min(int(c.SegmentBytes), int(s.Size())+s.Room()), now)
}

// mustRoll reports whether a batch must begin a new segment. The rules are Kafka's: the size, the
// age by the timestamps of the records if they have any, and offsets that do not fit an index
// entry.
func (r *roller) mustRoll(s *segment.Segment, b record.Batch, base, now int64, c *Config) bool {
	if s.Size()+int64(len(b)) > int64(c.SegmentBytes) {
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
func (r *roller) findAge(s *segment.Segment, known begun) (err error) {
	if r.firstTimestamp, err = s.FirstTimestamp(); err != nil {
		return err
	}
	r.begun = begun{base: s.Base()}
	if r.firstTimestamp >= 0 || s.Size() == 0 {
		return nil
	}
	if known.base == s.Base() && known.at > 0 {
		r.begun = known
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
	s, err := r.takeSpare(base)
	if errors.Is(err, ErrDiskFull) {
		// Retention can delete the old segment only if there is a new one.
		if s, err = segment.CreateEmpty(r.files.path(""), base, r.files.segmentOptions()); err != nil {
			err = r.files.fail(err)
		}
	}
	return s, t, err
}

func (r *roller) takeSpare(base int64) (*segment.Segment, error) {
	if err := r.prepareSpare(); err != nil {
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

// prepareSpare makes a spare that fits the current settings of the topic, unless there is one. The
// caller holds work.
func (r *roller) prepareSpare() error {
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
	sp, err := segment.Prepare(r.files.path(""), r.files.segmentOptions())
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
	grown, took, known := float64(int64(size)-p.size), float64(max(1, now-p.at)), p.at != 0
	p.size, p.at = int64(size), now
	p.next = size + min(max(limit/64, 1), 1<<20)
	return known && float64(limit-size)*took <= grown*spareMs
}
