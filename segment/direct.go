package segment

import (
	"errors"

	"github.com/millrace/millrace/internal/storage/direct"
	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/storage/writepath"
	"github.com/millrace/millrace/wire/record"
)

// A segment writes its appends on one of two paths. Usually each append is a pwrite into the page
// cache. During a stream of large batches for which a flush follows anyway, the appends go to the
// buffers of the Cache, and are written directly (package direct). writepath.Stream chooses between
// them. One batch that must survive kill -9 before its flush ends the direct path, and so does a pause
// of the appends.
//
// Flush writes the buffers out. If the owner makes the batches durable in a journal instead, they wait
// until WriteBack, until the buffers need their space, or for one or two ticks.
//
// A background job changes the path. Appends continue while it starts the direct path. They wait
// while it ends it, because the page cache must not get ahead of the bytes in the buffers. A write
// that finds no space ends the direct path, too. Appends are refused until its bytes are written.
type writePath = int32

const (
	pathCached   writePath = iota
	pathStarting           // set by the appender; the job sets pathDirect or pathRefused
	pathRefused
	pathDirect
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

// appendDirect puts a batch into the buffers if the segment is on the direct path. If it returns
// false without an error, the batch goes to the page cache. It is a call of the appender.
func (s *Segment) appendDirect(f *files, b record.Batch, position int64, forFlush bool) (done bool, err error) {
	sh := s.o.Cache
	c := s.o.Cache.cache
	end := position + int64(len(b))
	var lagged int64
	if sh.readers.lagged.Load() > 0 {
		lagged = sh.readers.lagged.Swap(0)
	}
	refused := f.path.Load() == pathDirect && f.direct.Refused()
	mayWait := forFlush && f.allocates && !refused && c.ring.Fits(len(b)) && direct.BlockEnd(end) <= f.room.Load()
	if spills := f.stream.Append(c.limits, len(b), mayWait, lagged); spills != sh.spills.Load() {
		sh.spills.Store(spills)
	}

	switch f.path.Load() {
	case pathCached:
		if f.stream.Starts(c.limits) && f.stream.Joins(c.ring.Files(), len(b), s.recentBytes(f), s.o.Disk.HasSpareIOPS()) {
			f.path.Store(pathStarting)
			s.work.want(wantPath)
		}
		return false, nil
	case pathStarting:
		return false, nil
	case pathRefused:
		f.stream.End()
		f.path.Store(pathCached)
		return false, nil
	case pathDirect:
		if f.stream.Continues(s.o.Disk.HasSpareIOPS()) {
			if err := f.direct.Append(b, position); !errors.Is(err, direct.ErrNoRoom) {
				return err == nil, err
			}
			if f.direct.Waiting() { // the producers are faster than the disk
				break
			}
		}
		f.stream.End()
		f.path.Store(pathStopping)
	}
	return false, s.work.wait(wantPath, 0)
}

// writeOutLater is the job that package direct requests for batches that have waited for long.
func (s *Segment) writeOutLater(f *files) {
	s.o.Background(func() {
		f.direct.TakeRequest()
		s.WriteBack(iosched.WriteBack, true)
	})
}

// tickDirect requests the writing of the batches below lastSize, the size at the previous tick. It
// ends the direct path of a segment that gets no more appends. Few segments may write directly at the
// same time, and a consumer keeps a quiet log open.
func (s *Segment) tickDirect(f *files, lastSize int64, paused bool) {
	if f.path.Load() != pathDirect && f.path.Load() != pathStopping {
		return
	}
	// Refused bytes are tried again, because they keep all other logs out of the buffers.
	if paused || f.direct.Refused() {
		f.stream = writepath.Stream{}
		f.path.CompareAndSwap(pathDirect, pathStopping)
		s.work.want(wantPath)
	} else {
		f.direct.RequestUpTo(lastSize)
	}
}

// changePath is the background work of appendDirect. The caller holds s.files.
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
