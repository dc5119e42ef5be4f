package segment

import (
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

// readers is what a CacheShare knows about the readers of its log. Readers have no names here. A read
// that begins in or directly behind an earlier one is taken to come from the same reader.
type readers struct {
	knownTo atomic.Int64 // ms until which the log counts as having readers

	followed atomic.Bool // cursors is not empty
	mu       sync.Mutex
	cursors  []cursor
}

// cursor is the last read of a reader, in the numbers of CacheShare.appended.
type cursor struct {
	from, to int64
	knownTo  int64 // ms
}

const (
	readerMemory = 30_000 // ms for which a silent reader is remembered
	maxCursors   = 8      // cursors of a log; those that lag most stay
)

// noteReader notes that a reader gets the bytes from start to end.
func (s *Segment) noteReader(start, end int64) {
	sh, origin := s.o.Cache, s.origin.Load()
	r, knownTo := &sh.readers, sh.cache.now.Load()+readerMemory
	if r.knownTo.Load() != knownTo {
		r.knownTo.Store(knownTo)
	}
	if origin == noOrigin {
		return
	}
	// A reader is left to the disk if the budget is too small for its lag.
	keep := sh.appended.Load()-(origin+start) <= sh.cache.mostWritten()
	// A reader at the end has a cursor too, because it may pause for longer than the window lasts.
	if keep || r.followed.Load() {
		r.move(cursor{origin + start, origin + end, knownTo}, keep)
	}
}

// move replaces the cursor of a reader, or removes it unless keep is set.
func (r *readers) move(next cursor, keep bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.IndexFunc(r.cursors, func(c cursor) bool { return c.from <= next.from && next.from <= c.to }); i >= 0 {
		r.cursors = slices.Delete(r.cursors, i, i+1)
	}
	if keep {
		i := 0
		for i < len(r.cursors) && r.cursors[i].from < next.from {
			i++
		}
		r.cursors = slices.Insert(r.cursors, i, next)
		r.cursors = r.cursors[:min(len(r.cursors), maxCursors)]
	}
	r.followed.Store(len(r.cursors) > 0)
}

// any reports whether the log has been read lately.
func (r *readers) any(now int64) bool { return now < r.knownTo.Load() }

// lowest returns the number of the first byte that a lagging reader may still need.
func (r *readers) lowest(now int64) (number int64, ok bool) {
	if !r.followed.Load() {
		return 0, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cursors = slices.DeleteFunc(r.cursors, func(c cursor) bool { return now >= c.knownTo })
	r.followed.Store(len(r.cursors) > 0)
	if len(r.cursors) == 0 {
		return 0, false
	}
	return r.cursors[0].from, true
}

// aheadPages were read ahead for a reader. They are evicted if it does not come.
type aheadPages struct {
	pages
	knownTo int64 // ms
}

// maxAheadRanges limits the list of aheadPages, which each read from the disk searches.
const maxAheadRanges = 1024

// countAhead notes that a reader has got the bytes from start to end. It returns how many of the
// want bytes behind them may be read ahead, and counts those.
func (s *Segment) countAhead(start, end int64, want int) int {
	c := s.o.Cache.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	next := aheadPages{pages{s, end, end}, c.now.Load() + readerMemory}
	c.mu.ahead = slices.DeleteFunc(c.mu.ahead, func(a aheadPages) bool {
		// The next read begins in the last batch before the range, if that was cut short.
		reached := a.s == s && start <= a.from && a.from <= end
		if reached {
			next.to, c.mu.aheadSize = max(next.to, a.to), c.mu.aheadSize-(a.to-a.from)
		}
		return reached
	})
	if len(c.mu.ahead) < maxAheadRanges {
		next.to = max(next.to, end+min(int64(want), c.o.Bytes/8-c.mu.aheadSize))
	}
	if next.to > end {
		c.mu.ahead, c.mu.aheadSize = append(c.mu.ahead, next), c.mu.aheadSize+next.to-end
	}
	return min(want, int(next.to-end))
}

// readAhead loads the bytes behind a large slice in the background, while its reader sends it. It
// also counts the pages of the slice. It is called for files from which a reader has missed pages.
// waited means that this slice had to be read from the disk.
//
// The file is divided into steps of up to twice the size of the slice. A reader that enters a step
// starts the load of the next one. Each job and each wait for the disk wakes threads, and that
// costs more CPU than the pages do. So the steps are large, and most slices start no job.
func (s *Segment) readAhead(f *files, slice vfs.Slice, size int64, waited bool) {
	const least, most = 256 << 10, 2 << 20 // sizes of a step
	end := slice.Position + int64(slice.Length)
	step := min(int64(1)<<bits.Len(uint(slice.Length)), most)
	want := int(min((end/step+2)*step, f.hot(size)) - end)
	if step < least || want < least {
		want = 0
	}
	next := vfs.Slice{Pin: f.pin, Position: end, Length: want}
	if s.o.Cache != nil {
		next.Length = s.countAhead(slice.Position, end, want)
		s.countRead(slice.Position, end)
	}
	// If the budget allows less than is wanted, the loaded bytes may end before the next step.
	due := waited || slice.Position/step != end/step || next.Length < want
	// On a slow disk the job would wait for permits on a worker that appends need.
	if !due || next.Length < least || iosched.StateOf(s.o.Disk).RationsReads() || f.readingAhead.Swap(true) {
		return
	}
	f.pin.TryRetain() // slice holds the pin, so this succeeds
	s.o.Go(func() {
		defer next.Release()
		defer f.readingAhead.Store(false)
		for at := 0; at < next.Length; {
			part := next.Part(at, min(int(step-(end+int64(at))%step), next.Length-at))
			if !part.Resident() && s.o.Disk.Warm(part, size) != nil {
				return // the reader gets the error when it comes here
			}
			at += part.Length
		}
	})
}
