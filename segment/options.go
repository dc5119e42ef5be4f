package segment

import (
	"errors"
	"fmt"
	"log/slog"
	"math"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

var (
	// ErrWait means that the files must be opened or extended first. A job for that was given to
	// Options.Go. Try again when WhenReady calls back.
	ErrWait = errors.New("segment: waits for background work")
	// ErrFull means that the batch does not fit and the log must roll. Nothing was changed.
	ErrFull = errors.New("segment: full")
	// ErrTooLarge means that the batch is larger than a segment may be. See Segment.Widen.
	ErrTooLarge = errors.New("segment: batch larger than a segment")
	// ErrCold means that the result needs pages that are not in the page cache, or the checksums of
	// more bytes than an event loop should verify. Call again with block=true, but not on an event loop.
	ErrCold = errors.New("segment: cold")
	// ErrClosed means that the segment was closed or deleted, or sealed before an Append.
	ErrClosed = errors.New("segment: closed")
)

// CorruptError reports bytes on the disk that differ from the bytes that were written there.
type CorruptError struct {
	Path     string
	Position int64
	Err      error
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("%s: corrupt at position %d: %v", e.Path, e.Position, e.Err)
}
func (e *CorruptError) Unwrap() error { return e.Err }

// Options configure a segment. The zero value of each field is usable.
type Options struct {
	FS vfs.FS // nil: the file system of the operating system
	// Go runs a job in the background, at any time and in any order. The owner waits for all jobs
	// after Close. nil: the job runs in the caller.
	Go func(job func())
	// Rest runs jobs of low priority, possibly several at a time. No request waits for them. nil: Go
	Rest func(job func())
	// Background runs jobs that wait for permits of Disk. nil: Rest
	Background func(job func())
	// Disk schedules write-back and reads from the disk. nil: they do not wait.
	Disk *iosched.Disk
	// IndexInterval is the number of bytes between two index entries. 0: 4096; below 0: one entry
	// for each batch except the first.
	IndexInterval int
	MaxBytes      int // limit of the log file; 0: 1 GiB
	MaxIndexBytes int // limit of each index file; 0: 10 MiB
	// Budget limits the space that all segments together allocate ahead. nil: no limit.
	Budget *Budget
	// Cache limits the pages of the log, and has the buffers for direct writes. nil: all appends go
	// to the page cache, and the kernel decides how long they stay.
	Cache   *CacheShare
	Durable bool         // the owner calls Flush soon after each append
	Log     *slog.Logger // nil: no log
	// MayOpen reports whether the process can spare a file descriptor for a reader of a sealed segment.
	// Readers that block do not ask. nil: it always can.
	MayOpen func() bool
	// BeforeOpen is called before the files of a sealed segment are opened for any reader, and when
	// they stay open after Seal. It may block, and may call CloseFiles of other segments to free
	// descriptors and mappings. It may be nil.
	BeforeOpen func(*Segment)
	// OnError gets the first error after which the log directory must go offline: a failed sync, a
	// memory fault, or an input/output error. It is called at most once for each segment.
	OnError func(error)
}

func (o Options) withDefaults() Options {
	o.FS = vfs.OrOS(o.FS)
	if o.Go == nil {
		o.Go = func(job func()) { job() }
	}
	if o.Rest == nil {
		o.Rest = o.Go
	}
	if o.Background == nil {
		o.Background = o.Rest
	}
	switch {
	case o.IndexInterval == 0:
		o.IndexInterval = 4096
	case o.IndexInterval < 0:
		o.IndexInterval = 0
	}
	if o.MaxBytes <= 0 {
		o.MaxBytes = 1 << 30
	}
	o.MaxBytes = min(o.MaxBytes, math.MaxInt32) // positions are int32 in the index
	if o.MaxIndexBytes <= 0 {
		o.MaxIndexBytes = 10 << 20
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return o
}
