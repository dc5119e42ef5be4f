package tier

import (
	"io"
	"sync"

	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/internal/storage/threshold"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// The methods in this file implement replica.Remote.

const (
	partsAhead = 4 // number of parts that are downloaded ahead of a reader that continues
	// lookAheadEvery is the time in ms between two attempts for the same part. An attempt fails
	// while the cache is full.
	lookAheadEvery = 200
)

// held is a part with a reference to its file.
type held struct {
	index, part *entry
	whole       vfs.Slice
}

// hold returns the part of a segment that choose finds in its index. The part is nil if choose
// returns the number of parts. Without block it opens no file.
func (c *cache) hold(p *replica.Partition, l *meta.RemoteList, i int, block bool, choose func(*remote.Index) int) (h held, err error) {
	s, now := l.At(i), c.s.o.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if h.index, err = c.useLocked(p, l, s, nil, theIndex, now); err != nil {
		return held{}, err
	}
	x := h.index.index
	part := choose(x)
	if part == len(x.Parts) {
		return h, nil
	}
	e, err := c.useLocked(p, l, s, x, part, now)
	if err == nil && e.pin == nil {
		err = segment.ErrCold
		if block {
			err = c.reopenLocked(e)
		}
	}
	if err != nil {
		return held{}, err
	}
	c.open.Remove(&e.openLink)
	c.open.PushBack(e, &e.openLink)
	e.pin.TryRetain() // the cache holds a reference, so this succeeds
	h.part, h.whole = e, vfs.Slice{Pin: e.pin, Length: int(e.info.Size)}
	return h, nil
}

// reopenLocked opens the file of a part. It unlocks mu meanwhile.
func (c *cache) reopenLocked(e *entry) error {
	e.openers++
	c.mu.Unlock()
	pin, err := c.files.open(e.path, int(e.info.Size))
	c.mu.Lock()
	e.openers--
	switch {
	case err != nil:
		return c.discardLocked(e)
	case e.pin != nil:
		c.s.o.Go(pin.Release)
	default:
		c.setPinLocked(e, pin)
	}
	return nil
}

// discardLocked handles a file of the cache that was removed or cannot be read. The reader tries
// again after a pause, and the part is downloaded again.
func (c *cache) discardLocked(e *entry) error {
	if c.entries[e.key] == e && !e.inUse() {
		c.evictLocked(e)
	}
	c.s.o.After(retryAfter, e.p.Downloaded)
	return replica.ErrRemote
}

// release drops the reference of a reader that has failed with err, and returns the reader's error.
func (c *cache) release(h held, err error) error {
	h.whole.Release()
	if err == nil || err == segment.ErrCold {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.discardLocked(h.part)
}

func (c *cache) Read(p *replica.Partition, l *meta.RemoteList, o *replica.ReadOptions, bound int64) (replica.RemoteRead, error) {
	i := l.Find(o.Offset)
	h, err := c.hold(p, l, i, o.Block, func(x *remote.Index) int { return x.Find(o.Offset) })
	if err != nil {
		return replica.RemoteRead{}, err
	}
	slice, err := h.cut(o, bound)
	if err == nil {
		err = inMemory(slice, o.Block)
	}
	if err != nil || slice.Length == 0 {
		return replica.RemoteRead{}, c.release(h, err)
	}
	end := int(slice.Position) + slice.Length
	c.noteRead(h, l, i, slice.Length, end == h.whole.Length)
	return replica.RemoteRead{Slice: slice, End: h.part.outline.EndAt(end), Txns: &h.index.txns}, nil
}

// cut returns the range of the part for a read, by the rules of engine.Log.Read.
func (h *held) cut(o *replica.ReadOptions, bound int64) (vfs.Slice, error) {
	start, first, err := h.locate(o.Offset, o.Block)
	end := h.whole.Length
	if err == nil && bound < h.part.info.End {
		end, _, err = h.locate(bound, o.Block)
	}
	if err != nil || end <= start || (first > o.MaxBytes && !o.MinOne) {
		return vfs.Slice{}, err
	}
	return h.whole.Part(start, min(end-start, max(first, o.MaxBytes))), nil
}

var windows = sync.Pool{New: func() any { return new([remote.WindowBytes]byte) }}

// locate returns the position and the size of the first batch that ends above offset.
func (h *held) locate(offset int64, block bool) (position, size int, err error) {
	from, length := h.part.outline.Window(offset)
	slice := h.whole.Part(from, length)
	if !block && !slice.Resident() {
		return 0, 0, segment.ErrCold
	}
	window := windows.Get().(*[remote.WindowBytes]byte)
	defer windows.Put(window)
	if _, err := slice.ReadAt(window[:length], 0); err != nil && err != io.EOF {
		return 0, 0, err
	}
	position, size, err = remote.Locate(window[:length], offset)
	return from + position, size, err
}

func inMemory(s vfs.Slice, block bool) error {
	switch {
	case s.Resident():
		return nil
	case block:
		return s.Warm()
	}
	return segment.ErrCold
}

// noteRead starts the downloads ahead of a reader that goes on. That is one which has read half of
// a part, or has come to a part that was downloaded ahead. i is the index of its segment.
func (c *cache) noteRead(h held, l *meta.RemoteList, i, bytes int, atEnd bool) {
	e, now := h.part, c.s.o.Now()
	local := e.p.Log().LogStart()
	c.mu.Lock()
	defer c.mu.Unlock()
	e.served, e.finished = e.served+bytes, atEnd
	e.reads++
	goesOn := atEnd || 2*e.served >= int(e.info.Size) || e.early
	if !goesOn || (e.lookedAheadAt != 0 && now-e.lookedAheadAt < lookAheadEvery && !atEnd) {
		return
	}
	e.lookedAheadAt = now
	x, part := h.index.index, e.part+1
	first := i
	for left := partsAhead; left > 0 && i < l.Len() && l.At(i).Base < local; i++ {
		if i > first {
			x, part = nil, 0
		}
		s := l.At(i)
		if x == nil {
			next := c.findLocked(e.p, l, s, nil, theIndex, now)
			if next.state != ready {
				next.ahead = min(left, int((s.Bytes-1)/int64(c.partBytes))+1)
				left -= next.ahead
				continue
			}
			x = next.index
		}
		for ; left > 0 && part < len(x.Parts) && x.Parts[part].Base < local; part, left = part+1, left-1 {
			ahead := c.findLocked(e.p, l, s, x, part, now)
			ahead.early = true
			if !ahead.wanted && ahead.reads == 0 {
				ahead.usedAt = now // its reader is still on the way
			}
		}
	}
	c.startLocked()
}

func (c *cache) FindTime(p *replica.Partition, l *meta.RemoteList, i int, timestamp int64, block bool) (replica.Located, error) {
	nowhere := replica.Located{Offset: -1, Timestamp: -1, LeaderEpoch: -1}
	if !block { // the search may decompress
		return nowhere, segment.ErrCold
	}
	if timestamp == replica.MaxTimestamp {
		var err error
		if timestamp, err = c.largestTimestamp(p, l, i); err != nil || timestamp < 0 {
			return nowhere, err
		}
	}
	for from := l.Start; ; {
		h, err := c.hold(p, l, i, true, func(x *remote.Index) int {
			part := x.Find(from)
			for part < len(x.Parts) && x.Parts[part].MaxTimestamp < timestamp {
				part++
			}
			return part
		})
		if err != nil || h.part == nil {
			return nowhere, err
		}
		var found remote.Found
		var ok bool
		err = c.search(h, func(batches []byte) (_ bool, err error) {
			found, ok, err = remote.FindTime(batches, timestamp, from, p.Log().Limits())
			return ok, err
		})
		if err != nil {
			return nowhere, err
		}
		if ok {
			c.noteSearched(h.part)
			return replica.Located{Offset: found.Offset, Timestamp: found.Timestamp, LeaderEpoch: l.EpochAt(found.Offset)}, nil
		}
		from = h.part.info.End
	}
}

// largestTimestamp returns the largest timestamp in a segment from the start of the list on, or -1.
// The index tells it, except for a part that begins below the start. It blocks.
func (c *cache) largestTimestamp(p *replica.Partition, l *meta.RemoteList, i int) (int64, error) {
	largest := int64(-1)
	h, err := c.hold(p, l, i, true, func(x *remote.Index) int {
		first := x.Find(l.Start)
		for _, part := range x.Parts[first:] {
			if part.Base >= l.Start {
				largest = max(largest, part.MaxTimestamp)
			}
		}
		if first < len(x.Parts) && x.Parts[first].MaxTimestamp > largest {
			return first
		}
		return len(x.Parts)
	})
	if err != nil || h.part == nil {
		return largest, err
	}
	err = c.search(h, func(batches []byte) (_ bool, err error) {
		largest, err = remote.LargestTimestamp(batches, largest, l.Start, p.Log().Limits())
		return false, err
	})
	return largest, err
}

// noteSearched lets a part that only a search has needed give way at once. Otherwise a search in
// many partitions would wait for keptAtLeast each time that it has filled the cache.
func (c *cache) noteSearched(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.wanted = e.wanted && e.served > 0
}

// search passes a part to f until f is done, and releases the part. It goes in steps of whole
// batches, so that it needs little memory. It blocks.
func (c *cache) search(h held, f func(batches []byte) (done bool, err error)) (err error) {
	const step = 256 << 10
	var buf []byte
	for start, done := 0, false; start < h.whole.Length && !done && err == nil; start += len(buf) {
		length := h.part.outline.BatchAfter(start+threshold.Count(step)) - start
		if cap(buf) < length {
			buf = make([]byte, length)
		}
		buf = buf[:length]
		if _, err = h.whole.ReadAt(buf, start); err == nil || err == io.EOF {
			done, err = f(buf)
		}
	}
	if isLost(err) { // the checksum was right, so a new download would not help
		h.whole.Release()
		return unreadable(err)
	}
	if record.IsTooLarge(err) { // the part itself is good
		h.whole.Release()
		return err
	}
	return c.release(h, err)
}

// Timestamp interpolates within the part. Until the index is there, it does so within the segment.
func (c *cache) Timestamp(p *replica.Partition, l *meta.RemoteList, offset int64) int64 {
	s := l.At(l.Find(offset))
	around := remote.Part{Base: s.Base, End: s.End, FirstTimestamp: s.FirstTimestamp, MaxTimestamp: s.MaxTimestamp}
	c.mu.Lock()
	if e, err := c.useLocked(p, l, s, nil, theIndex, c.s.o.Now()); err == nil {
		around = e.index.Parts[e.index.Find(offset)]
	}
	c.mu.Unlock()
	if around.FirstTimestamp < 0 {
		return -1
	}
	share := float64(max(0, offset-around.Base)) / float64(around.End-around.Base)
	return around.FirstTimestamp + int64(share*float64(around.MaxTimestamp-around.FirstTimestamp))
}

func (c *cache) Producers(p *replica.Partition, l *meta.RemoteList, i int) ([]byte, error) {
	mayBegin := c.s.starts.mayBeginAt(p, l, l.At(i).End) // the caller resets its log next
	c.mu.Lock()
	defer c.mu.Unlock()
	e, err := c.useLocked(p, l, l.At(i), nil, theProducers, c.s.o.Now())
	if !mayBegin {
		return nil, replica.ErrRemote
	}
	if err != nil {
		return nil, err
	}
	return e.index.Producers, nil
}

func (c *cache) CopiesOnlyTail() bool {
	return c.s.o.Config.Bool("follower.fetch.last.tiered.offset.enable")
}
