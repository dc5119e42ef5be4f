package engine

import (
	"errors"
	"strings"
	"sync/atomic"
)

// ErrTooManyOpen is the error of a log that stays closed because of an OpenLimit. A later call may
// succeed, since idle logs close their files.
var ErrTooManyOpen = errors.New("too many partitions are in use at the same time")

// OpenLimit limits the open logs of all directories that share it. Each needs a descriptor and three
// mappings, and a process that runs out of either loses the whole directory.
type OpenLimit struct {
	Most int64

	open   atomic.Int64
	warnAt atomic.Int64 // earliest time of the next warning, in ms
}

const warnOpenEvery = 60_000 // ms

// mayOpen refuses to open another log for a request. Internal topics and recoveries are exempt,
// because the broker cannot work without them.
func (limit *OpenLimit) mayOpen(pf *partitionFiles, p phase) error {
	if limit.open.Load() < limit.Most || (p != phaseNone && p != phaseClosed) || strings.HasPrefix(pf.topic, "__") {
		return nil
	}
	if at, now := limit.warnAt.Load(), pf.dir.now.Load(); now >= at && limit.warnAt.CompareAndSwap(at, now+warnOpenEvery) {
		pf.dir.o.Log.Error("too many partitions are in use at the same time: requests for others are refused", "limit", limit.Most,
			"remedy", "raise the limit of open files (ulimit -n) and vm.max_map_count, and restart the broker")
	}
	return ErrTooManyOpen
}
