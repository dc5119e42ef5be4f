package upkeep

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/replica"
)

// overdueAfter is the time after which a log that is due, and has finished no cleaning, is stuck.
const overdueAfter = time.Hour

// progress has what the cleaner has last seen of its logs. The cleaner's goroutine writes it, and
// Status reads it.
type progress struct {
	mu        sync.Mutex
	logs      map[*replica.Partition]logProgress // logs with dirty bytes, or that wait
	cleanedAt time.Time                          // end of the last successful cleaning
}

type logProgress struct {
	cleanBytes, dirtyBytes int64
	// cause is the reason why the log waits for its cleaning, or "" if it needs none. since is the
	// monotonic time in ms at which the wait began, and err the error of the last attempt.
	cause observe.CompactionCause
	since int64
	err   error
}

// replace stores a new look at all logs. A log that has waited before keeps the start of its wait.
func (g *progress) replace(logs map[*replica.Partition]logProgress) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for p, is := range logs {
		if was := g.logs[p]; was.cause != "" {
			is.since = was.since
			logs[p] = is
		}
	}
	g.logs = logs
}

// last returns the result of the previous look at a log.
func (g *progress) last(p *replica.Partition) logProgress {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.logs[p]
}

// noteCleaned ends the wait of a log.
func (g *progress) noteCleaned(p *replica.Partition) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.logs, p)
	g.cleanedAt = time.Now()
}

// progressOf describes a log with its dirt.
func (c *Cleaner) progressOf(p *replica.Partition, dirt engine.Dirt, copying bool) logProgress {
	l := logProgress{cleanBytes: dirt.Clean, dirtyBytes: dirt.Dirty + dirt.Held, since: c.o.Now()}
	failure := c.postponed[p].err
	due := dirt.Due || c.busy[dirOf(p)] // a cleaning changes the dirty share before it ends
	switch {
	case !due && !dirt.DueWithHeld:
	case !due:
		l.cause = observe.CompactionTransaction
	case copying:
		l.cause = observe.CompactionMoving
	case errors.Is(failure, engine.ErrDiskFull) && !errors.As(failure, new(*engine.RefusalError)):
		l.cause = observe.CompactionNoRoom
	case failure != nil:
		l.cause, l.err = observe.CompactionRetrying, failure
	default:
		l.cause = observe.CompactionBusy
	}
	return l
}

// progressOfBroken describes a log that must not be read, because it is damaged or was given up.
// All bytes count as dirty that were not clean at the last measurement.
func (c *Cleaner) progressOfBroken(p *replica.Partition) logProgress {
	l := c.progress.last(p)
	l.since, l.err = c.o.Now(), c.uncleanable[p]
	switch {
	case l.err != nil:
		l.cause = observe.CompactionFailed
	case l.cause != "":
		l.cause = observe.CompactionDamaged
	default:
		return l
	}
	l.dirtyBytes = max(p.Log().Size()-l.cleanBytes, 0)
	return l
}

// Status returns the state of compaction as of the last look at the logs, which is at most
// log.cleaner.backoff.ms old. Any goroutine may call it.
func (c *Cleaner) Status() observe.Compaction {
	now, throttled := c.o.Now(), c.throttle.isLimiting(time.Now())
	var stuck []observe.StuckLog
	c.progress.mu.Lock()
	s := observe.Compaction{ProgressAt: c.progress.cleanedAt, StuckCount: map[observe.CompactionCause]int{}}
	for p, l := range c.progress.logs {
		s.DirtyBytes += l.dirtyBytes
		waited := time.Duration(now-l.since) * time.Millisecond
		if l.cause == "" || (l.cause != observe.CompactionFailed && waited < overdueAfter) {
			continue
		}
		log := observe.StuckLog{Topic: p.Topic.Name, Partition: p.Index, Cause: l.cause, Waited: waited, DirtyBytes: l.dirtyBytes}
		if l.cause == observe.CompactionBusy && throttled {
			log.Cause = observe.CompactionThrottled
		}
		if l.err != nil {
			log.Error = l.err.Error()
		}
		stuck = append(stuck, log)
	}
	c.progress.mu.Unlock()
	slices.SortFunc(stuck, func(a, b observe.StuckLog) int {
		return cmp.Or(cmp.Compare(b.DirtyBytes, a.DirtyBytes), strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	for _, log := range stuck {
		s.StuckCount[log.Cause]++
		if s.StuckCount[log.Cause] <= observe.MostStuckLogs {
			s.Stuck = append(s.Stuck, log)
		}
	}
	return s
}
