package segment

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/vfs"
)

// readers is what a CacheShare knows about the readers of its log. Readers have no names here. A read
// that begins in or directly behind an earlier one is taken to come from the same reader.
type readers struct {
	// lagged is the number of bytes that lagging readers have got since the last append.
	lagged  atomic.Int64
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
	maxCursors   = 8      // of a log; those that lag most stay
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
	// A reader lags if the buffers of direct writes could not serve it. It is left to the disk if the
	// budget is too small for it.
	lag := sh.appended.Load() - (origin + start)
	keep := lag <= sh.cache.most
	if keep && lag > sh.cache.ring.Reach() {
		r.lagged.Add(end - start)
	}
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
	if r.followed.Store(len(r.cursors) > 0); len(r.cursors) == 0 {
		return 0, false
	}
	return r.cursors[0].from, true
}

// readAhead loads the bytes behind a large slice in the background, while its reader sends it. It
// also counts the pages of the slice. It is called for files from which a reader has missed pages.
func (s *Segment) readAhead(f *files, slice vfs.Slice, size int64) {
	const least, most = 256 << 10, 4 << 20
	end := slice.Position + int64(slice.Length)
	if s.o.Cache != nil {
		s.countRead(slice.Position, end)
	}
	next := vfs.Slice{Pin: f.pin, Position: end, Length: int(min(2*int64(slice.Length), most, f.hot(size)-end))}
	if next.Length < least || f.readingAhead.Swap(true) {
		return
	}
	f.pin.TryRetain() // slice holds the pin, so this succeeds
	s.o.Go(func() {
		defer next.Release()
		defer f.readingAhead.Store(false)
		for at := 0; at < next.Length; at += least {
			if part := next.Part(at, min(least, next.Length-at)); !part.Resident() && part.Warm() != nil {
				return // the reader gets the error when it comes here
			}
		}
	})
}
