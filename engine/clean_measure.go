package engine

import (
	"math"
	"slices"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// Dirt tells how much of a compacted log can be cleaned, and whether it is time to clean it.
type Dirt struct {
	// Clean and Dirty are the bytes of the segments below and above the last cleaned offset.
	// Segments that cannot be cleaned now are not counted.
	Clean, Dirty int64
	// Due means that the dirty share is above the ratio of the topic, or that some dirty records
	// are older than its largest lag.
	Due bool
	// Held is the bytes of the segments that only an open transaction keeps from being cleaned.
	// DueWithHeld means that there are such bytes, and that the log would be due with them.
	Held        int64
	DueWithHeld bool

	// first is the offset of the first dirty record, and bound that of the first segment that
	// cannot be cleaned.
	first, bound int64
	limits       record.Limits
	skipped      *skippedBatch // nil unless an earlier cleaning has skipped a batch
}

// Ratio returns the share of dirty bytes in all bytes that can be cleaned.
func (d Dirt) Ratio() float64 {
	if d.Dirty == 0 {
		return 0
	}
	return float64(d.Dirty) / float64(d.Clean+d.Dirty)
}

// measurement is the cached result of the last measurement. It is valid while config, active and
// logStart are the same.
type measurement struct {
	config   *Config
	active   int64 // base offset of the active segment at that time
	logStart int64
	until    int64 // time in ms at which the result may change
	dirt     Dirt
}

// Cleanable returns how much of the log can be cleaned, by Kafka's rules. Compaction leaves out the
// active segment, open transactions, and records that are above the high watermark, not durable
// yet, or younger than the smallest lag of the topic.
//
// A log that has not changed since the last call is not measured again, and a closed log stays
// closed. It blocks.
func (l *Log) Cleanable(now, highWatermark int64) (Dirt, error) {
	c := l.files.config.Load()
	if !c.Compacted {
		return Dirt{}, nil
	}
	if err := l.files.offline(); err != nil {
		return Dirt{}, err
	}
	l.mu.Lock()
	phase, active := l.mu.phase, int64(-1)
	if l.mu.o != nil {
		active = l.mu.o.list.active().Base()
	}
	l.mu.Unlock()
	switch phase {
	case phaseNone, phaseUnknown, phaseGone:
		return Dirt{}, nil
	case phaseClosed:
		active = l.slot.recordCopy().ActiveBase
	}
	logStart := l.offsets.logStart.Load()
	if k := l.measured.Load(); k != nil && k.config == c && k.active == active && k.logStart == logStart && l.files.dir.expiryTime(now) < k.until {
		return k.dirt, nil
	}
	cleanedTo, cleaned, err := l.files.dir.cleanedTo(l.files.dirName)
	if err != nil {
		return Dirt{}, l.files.fail(err)
	}
	if active == 0 || (cleaned && active <= cleanedTo) || active <= logStart {
		return Dirt{}, nil // only the active segment is dirty
	}
	d, err := l.openAndMeasure(now, highWatermark)
	if phase == phaseClosed && err == nil && !d.Due {
		l.Idle(now, 0) // thousands of logs must not stay open after a measurement
	}
	return d, err
}

func (l *Log) openAndMeasure(now, highWatermark int64) (Dirt, error) {
	l.work.Lock()
	defer l.work.Unlock()
	o, err := l.openExisting()
	if o == nil {
		return Dirt{}, err
	}
	return l.measure(o, now, highWatermark)
}

// measure measures an open log. The caller holds work.
func (l *Log) measure(o *opened, now, highWatermark int64) (d Dirt, err error) {
	if len(l.missingRanges()) > 0 {
		return Dirt{}, nil // a cleaning would turn the missing records into a gap
	}
	cleanedTo, cleaned, err := l.files.dir.cleanedTo(l.files.dirName)
	if err != nil {
		return Dirt{}, l.files.fail(err)
	}
	now = l.files.dir.expiryTime(now) // it is compared with timestamps
	c := l.files.config.Load()
	v := &o.list // the list changes only under work
	last := len(v.segments) - 1
	k := &measurement{config: c, active: v.segments[last].Base(), logStart: l.offsets.logStart.Load(), until: math.MaxInt64}
	d.first = k.logStart
	if cleaned && cleanedTo >= d.first && cleanedTo <= l.offsets.logEnd.Load() {
		d.first = cleanedTo
	}
	d.limits = record.LimitsFor(c.MaxMessageBytes)
	if d.skipped = l.files.dir.skippedIn(l.files.dirName, d.limits); d.skipped != nil {
		d.first = max(d.first, d.skipped.cleanedTo)
	}
	d.bound = k.active
	lastStable := l.LastStable(highWatermark)
	if stable := min(lastStable, l.offsets.flushedTo.Load()); stable < d.bound {
		d.bound, k.until = stable, math.MinInt64 // this limit changes all the time
	}
	dirty := v.segments[v.findOrFirst(d.first):last]
	oldEnough := dirty
	if c.MinCompactionLag > 0 {
		young, at, err := firstYoung(dirty, now-c.MinCompactionLag)
		if err != nil {
			return Dirt{}, l.cleanFailed(err)
		}
		if young >= 0 {
			oldEnough = dirty[:young]
			d.bound, k.until = min(d.bound, dirty[young].Base()), min(k.until, deadline.After(at, c.MinCompactionLag))
		}
	}
	d.bound = v.segments[v.findOrFirst(d.bound)].Base()
	for _, s := range v.segments {
		if s.Base() < d.first {
			d.Clean += s.Size()
		}
	}
	for _, s := range dirty {
		if s.Base() < d.bound {
			d.Dirty += s.Size()
		}
	}
	d.Due = d.Ratio() > c.MinCleanableRatio
	if c.MaxCompactionLag < math.MaxInt64 && !d.Due && d.Dirty > 0 {
		oldest, err := oldestFirst(dirty)
		if err != nil {
			return Dirt{}, l.cleanFailed(err)
		}
		if d.Due = oldest < now-c.MaxCompactionLag; !d.Due {
			k.until = min(k.until, deadline.After(oldest, deadline.After(c.MaxCompactionLag, 1)))
		}
	}
	if lastStable < min(highWatermark, k.active) {
		if err := d.addHeld(oldEnough, c, now); err != nil {
			return Dirt{}, l.cleanFailed(err)
		}
	}
	k.dirt = d
	l.measured.Store(k)
	return d, nil
}

// addHeld counts the dirty segments from the one in which an open transaction begins.
func (d *Dirt) addHeld(dirty []*segment.Segment, c *Config, now int64) error {
	for _, s := range dirty {
		if s.Base() >= d.bound {
			d.Held += s.Size()
		}
	}
	d.DueWithHeld = d.Held > 0 && Dirt{Clean: d.Clean, Dirty: d.Dirty + d.Held}.Ratio() > c.MinCleanableRatio
	if d.DueWithHeld || d.Held == 0 || c.MaxCompactionLag == math.MaxInt64 {
		return nil
	}
	oldest, err := oldestFirst(dirty)
	d.DueWithHeld = oldest < now-c.MaxCompactionLag
	return err
}

// firstYoung returns the first segment with a record younger than after, and the timestamp of that
// record. i is -1 if there is none.
func firstYoung(segments []*segment.Segment, after int64) (i int, timestamp int64, err error) {
	i = slices.IndexFunc(segments, func(s *segment.Segment) bool {
		if err == nil {
			timestamp, err = s.LargestTimestamp()
		}
		return err != nil || timestamp > after
	})
	return i, timestamp, err
}

// oldestFirst returns the smallest first timestamp of the segments, or MaxInt64 if none has a
// timestamp.
func oldestFirst(segments []*segment.Segment) (int64, error) {
	oldest := int64(math.MaxInt64)
	for _, s := range segments {
		first, err := s.FirstTimestamp()
		if err != nil {
			return 0, err
		}
		if first > 0 {
			oldest = min(oldest, first)
		}
	}
	return oldest, nil
}
