package engine

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/segment"
)

// ErrTooManyOpen is the error of a log that stays closed because of an OpenLimit. A later call may
// succeed, since idle logs close their files.
var ErrTooManyOpen = errors.New("too many partitions are in use at the same time")

// OpenLimit limits the open logs of all directories that share it. Each needs a descriptor and three
// mappings, and a process that runs out of either cannot serve the open ones.
type OpenLimit struct {
	Most int64

	open      atomic.Int64
	evictions atomic.Int64
	warnAt    atomic.Int64 // earliest time of the next warning, in ms
}

const warnOpenEvery = 60_000 // ms

// mayOpen refuses to open another log for a request. Internal topics and recoveries are exempt,
// because the broker cannot work without them.
func (limit *OpenLimit) mayOpen(pf *partitionFiles, p phase) error {
	if (p != phaseNone && p != phaseClosed) || strings.HasPrefix(pf.topic, "__") || pf.dir.hasRoomForLog() {
		return nil
	}
	pf.dir.noteRefusal(&RefusalError{ErrTooManyOpen.Error(), openLimitRemedy, ErrTooManyOpen})
	if at, now := limit.warnAt.Load(), pf.dir.now.Load(); now >= at && limit.warnAt.CompareAndSwap(at, now+warnOpenEvery) {
		pf.dir.o.Log.Error("too many partitions are in use at the same time: requests for others are refused", "limit", limit.Most,
			"open", limit.open.Load(), "remedy", openLimitRemedy)
	}
	return ErrTooManyOpen
}

const openLimitRemedy = "raise the limit of open files (ulimit -n) and vm.max_map_count, and restart the broker"

// hasRoomForLog reports whether the limits of the process allow one more open log.
func (d *Dir) hasRoomForLog() bool {
	return d.o.OpenLimit.open.Load() < d.o.OpenLimit.Most && !d.lacksDescriptors()
}

func (d *Dir) lacksDescriptors() bool { return d.o.MayOpenLog != nil && !d.o.MayOpenLog() }

// oldSegments has the sealed segments of a directory whose files are open, in the order in which
// they were opened or sealed.
type oldSegments struct {
	sync.Mutex
	list []*segment.Segment // some may be closed again

	mappings  func() (used, most int64) // vfs.Mappings, except in tests
	evictions *atomic.Int64             // see OpenLimit.Evictions
}

// mappingsPerSegment counts the log file and its two indexes.
const mappingsPerSegment = 3

// takeExcessLocked removes the oldest segments from the list and returns them, until the others
// hold at most twice as many mappings as are free. This leaves mappings for active segments.
func (o *oldSegments) takeExcessLocked() []*segment.Segment {
	used, most := o.mappings()
	held := int64(len(o.list)) * mappingsPerSegment
	allowed := max(most-used+held, 0) * 2 / 3
	n := max(len(o.list)-int(allowed/mappingsPerSegment), 0)
	excess := slices.Clone(o.list[:n])
	clear(o.list[:n])
	o.list = o.list[n:]
	return excess
}

// closeFiles closes segments that were taken from the list. Busy ones return to it, because the
// next reader would otherwise open a second copy of files that a response still holds.
func (o *oldSegments) closeFiles(taken []*segment.Segment) {
	for _, s := range taken {
		if s.Opened() && !s.InUse() {
			o.evictions.Add(1)
			s.CloseFiles()
		}
		if s.Opened() {
			o.Lock()
			o.list = append(o.list, s)
			o.Unlock()
		}
	}
}

// beforeSegmentOpens makes room for one more old segment. It closes all others if descriptors are
// scarce, and otherwise those beyond the share of mappings. A walk over a log could otherwise use up
// either between two ticks.
func (d *Dir) beforeSegmentOpens(s *segment.Segment) {
	o, scarce := &d.oldSegments, d.lacksDescriptors()
	o.Lock()
	closing := o.list
	if scarce {
		o.list = nil
	} else {
		closing = o.takeExcessLocked()
	}
	o.list = append(o.list, s)
	o.Unlock()
	o.closeFiles(closing)
}

// shrink forgets the closed segments, and closes those whose mappings are needed elsewhere by now.
func (o *oldSegments) shrink() {
	o.Lock()
	o.list = slices.DeleteFunc(o.list, func(s *segment.Segment) bool { return !s.Opened() })
	excess := o.takeExcessLocked()
	o.Unlock()
	o.closeFiles(excess)
}

// releaseOldSegments closes old segments while descriptors or mappings are scarce. Otherwise each
// stays open for up to DirOptions.IdleAfter.
func (d *Dir) releaseOldSegments(open []*Log) {
	d.oldSegments.shrink()
	scarce := sync.OnceValue(d.lacksDescriptors)
	for _, l := range open {
		if v := l.view.Load(); v == nil || len(v.segments) < 2 {
			continue
		}
		if !scarce() {
			return
		}
		l.mu.Lock()
		if o := l.mu.o; o != nil {
			o.closeSealedLocked()
		}
		l.mu.Unlock()
	}
}

// closeSealedLocked closes the files of the old segments. A reader opens them again.
func (o *opened) closeSealedLocked() {
	for _, s := range o.list.segments[:len(o.list.segments)-1] {
		s.Idle()
	}
}
