package engine

import (
	"errors"
	"syscall"

	"github.com/millrace/millrace/internal/vfs"
)

// RefusalError means that the machine denies a log something other than disk space. As on a full disk,
// nothing is lost and a later call may succeed, so errors.Is finds ErrDiskFull in it.
type RefusalError struct {
	Cause, Remedy string // for users; they name no path and no topic
	Err           error
}

func (e *RefusalError) Error() string        { return e.Err.Error() + ": " + e.Remedy }
func (e *RefusalError) Unwrap() error        { return e.Err }
func (e *RefusalError) Is(target error) bool { return target == ErrDiskFull }

type timedRefusal struct {
	*RefusalError
	at int64 // ms
}

// refusalMemory is the time in ms for which a refusal counts as recent. Clients retry much sooner.
const refusalMemory = 60_000

// RecentRefusal returns the last refusal of the past minute, or nil.
func (d *Dir) RecentRefusal() *RefusalError {
	if r := d.space.lastRefusal.Load(); r != nil && d.now.Load()-max(r.at, d.firstTick.Load()) < refusalMemory {
		return r.RefusalError
	}
	return nil
}

func (d *Dir) noteRefusal(r *RefusalError) {
	d.space.lastRefusal.Store(&timedRefusal{r, d.now.Load()})
}

// reportRefusal logs a refusal of a resource other than disk space, once for a series with the same
// cause. It returns a *RefusalError if "the disk is full" would mislead the user, and otherwise nil.
func (d *Dir) reportRefusal(err error) error {
	if known, ok := errors.AsType[*RefusalError](err); ok {
		return known
	}
	errno, ok := errors.AsType[syscall.Errno](err)
	if !ok || errno == syscall.ENOSPC {
		return nil
	}
	r := &RefusalError{Remedy: "check quotas and ulimit -f", Err: err}
	switch {
	case errors.Is(err, vfs.ErrCaseCollision):
		r.Cause = "the names of two topics differ only in case, which the file system ignores"
		r.Remedy = "delete one of the two topics, or use a case-sensitive file system"
	case vfs.LacksDescriptor(err):
		r.Cause = "too many files are open"
		r.Remedy = "raise the limit of open files (ulimit -n, fs.file-max)"
	case errno == syscall.ENOMEM:
		r.Cause = "the process lacks memory, address space or mappings"
		r.Remedy = "raise the memory limit, ulimit -v and vm.max_map_count, or lower segment.bytes"
	}
	if d.space.reported.Swap(uintptr(errno)) != uintptr(errno) {
		d.o.Log.Error("the operating system refuses a resource: requests that need it fail as on a full disk", "path", d.o.Path, "err", err,
			"remedy", r.Remedy)
	}
	if r.Cause == "" {
		return nil
	}
	d.noteRefusal(r)
	return r
}
