package segment

import (
	"errors"

	"github.com/millrace/millrace/internal/storage/direct"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/writepath"
	"github.com/millrace/millrace/wire/record"
)

// A segment writes its appends on one of three paths, which writepath.Stream chooses. Usually each append
// is a pwrite into the page cache. Batches for which a flush follows anyway may go to the write buffers of
// the Cache instead (package direct). From there they are written directly, or through the page cache.
// One batch that must survive kill -9 before its flush ends both paths, and so does a pause of the appends.
//
// Flush writes the buffers out. If the owner makes the batches durable in a journal instead, they wait
// until WriteBack, or until the buffers need their space. They wait for at most two ticks, unless they
// belong to one of many logs on a limited disk.
//
// A background job starts the direct path, while appends continue. It also ends the use of the buffers.
// Appends wait for that, because the page cache must not get ahead of the bytes in the buffers. A write
// that finds no space ends it, too. Appends are refused until its bytes are written.
type writePath = int32

const (
	pathCached = writePath(writepath.Cached)
	pathDirect = writePath(writepath.Direct)
	pathHeld   = writePath(writepath.Held)
)

// These are the states between two paths.
const (
	pathStarting = pathHeld + 1 + iota // set by the appender; the job sets pathDirect or pathRefused
	pathRefused
	pathStopping // set by the appender; the job sets pathCached
)

// AppendForFlush is Append for a batch that the caller acknowledges only after a Flush. Until then
// the batch may be only in the memory of this process; see Waiting.
func (s *Segment) AppendForFlush(b record.Batch) error { return s.append(b, true) }

// Waiting reports whether appended batches are not in the file yet, so that kill -9 would lose them.
func (s *Segment) Waiting() bool {
	f := s.open.Load()
	return f != nil && f.direct != nil && f.direct.Waiting()
}

// WriteOut writes the batches to the file that were appended before the call. It does not make
// them durable. After vfs.ErrNoSpace they keep waiting. Any other error marks the segment as
// failed. It blocks.
func (s *Segment) WriteOut() error {
	f := s.open.Load()
	if f == nil || !f.pin.TryRetain() {
		return nil
	}
	defer f.pin.Release()
	return s.writeOut(f)
}

func (s *Segment) writeOut(f *files) error {
	if f.direct == nil {
		return nil
	}
	if err := f.direct.WriteOut(); err != nil {
		return s.fail(err)
	}
	return nil
}

// appendToBuffers puts a batch into the write buffers if that is the path of the segment, and returns
// the path. For pathCached the caller writes the batch. It is a call of the appender.
func (s *Segment) appendToBuffers(f *files, b record.Batch, position int64, forFlush bool) (writePath, error) {
	is := f.path.Load()
	switch is {
	case pathStopping:
		return is, s.work.wait(wantPath, 0)
	case pathRefused:
		f.stream.End(writepath.Direct)
		is = pathCached
		f.path.Store(is)
	}
	disk := iosched.StateOf(s.o.Disk)
	a := writepath.Append{Bytes: len(b)}
	a.MayWait = forFlush && f.allocates && !f.direct.Refused() && f.direct.Fits(len(b)) && direct.BlockEnd(position+int64(len(b))) <= f.room.Load()
	if disk.Limited {
		f.crowd.join(s.o.Cache)
		a.Recent, a.Crowded = s.recentBytes(f), f.crowd.isLarge(s.o.Cache)
	}
	if is == pathStarting {
		f.stream.Next(s.o.Cache.cache.limits, disk, a, writepath.Cached) // the batch only counts
		return pathCached, nil
	}
	next := writePath(f.stream.Next(s.o.Cache.cache.limits, disk, a, writepath.Path(is)))
	if is == pathCached && next != pathHeld {
		if next == pathDirect {
			f.path.Store(pathStarting)
			s.work.want(wantPath)
		}
		return pathCached, nil
	}

	err := direct.ErrNoRoom
	switch next {
	case pathDirect:
		err = f.direct.Append(b, position)
	case pathHeld:
		f.path.Store(pathHeld)
		err = f.direct.Hold(b, position)
	}
	if !errors.Is(err, direct.ErrNoRoom) {
		return next, err
	}
	// A stream that is faster than the disk only waits for its own write.
	if next != pathDirect || !f.direct.Waiting() {
		f.stream.End(writepath.Path(is))
		f.path.Store(pathStopping)
	}
	return next, s.work.wait(wantPath, 0)
}

// writeOutLater is the job that package direct requests for batches that have waited for long.
func (s *Segment) writeOutLater(f *files) {
	s.o.Background(func() {
		f.direct.TakeRequest()
		if f.path.Load() == pathHeld {
			_ = s.WriteOut() // the disk has no IOPS for a write of each log; the next append returns the error
		} else {
			s.WriteBack(iosched.WriteBack, true)
		}
	})
}

// tickBuffers requests the writing of the batches below lastSize, the size at the previous tick. It
// takes a segment that gets no more appends out of the buffers. Few segments may write directly at the
// same time, and a consumer keeps a quiet log open.
func (s *Segment) tickBuffers(f *files, lastSize int64, paused bool) {
	f.stream.Tick()
	path := f.path.Load()
	if path != pathDirect && path != pathHeld && path != pathStopping {
		return
	}
	// Refused bytes are tried again, because they keep all other logs out of the buffers.
	if paused || f.direct.Refused() {
		f.stream = writepath.Stream{}
		if path != pathStopping {
			f.path.Store(pathStopping)
		}
		s.work.want(wantPath)
	} else if path != pathHeld || !f.crowd.isLarge(s.o.Cache) {
		f.direct.RequestUpTo(lastSize)
	}
}

// changePath is the background work of appendToBuffers. The caller holds s.files.
func (s *Segment) changePath(f *files) error {
	switch f.path.Load() {
	case pathStarting:
		next := pathDirect
		if s.sealed.Load() || f.direct.Start(s.o.FS, s.path(logSuffix)) != nil {
			next = pathRefused
		}
		f.path.Store(next)
	case pathDirect:
		_ = s.writeOut(f) // the next append returns the error, or ends the direct path
	case pathStopping:
		if err := f.direct.Stop(); err != nil {
			err = s.fail(err)
			if s.Err() == nil && f.direct.Waiting() {
				return err
			}
		}
		f.path.Store(pathCached)
	}
	return nil
}
