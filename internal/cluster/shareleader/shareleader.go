// Package shareleader serves the members of share groups at the leader of a partition. It runs the
// sessions and the share partitions of package share, reads the log for them, and stores their
// changes through the share coordinator.
//
// A request visits each of its partitions once, under the lock of that partition:
//
//	session --> acknowledge, read, acquire --> one write to the share coordinator --> response
//
// A share partition has one write in progress, and the next one carries all changes that have come
// meanwhile. A response leaves when the changes that it reports are durable. A fetch that gets no
// record waits in a queue of each partition. New records wake the first fetch of the queue, and
// that one wakes the next if records are left.
//
// A share partition is loaded by the first fetch, and dropped when no session uses it. Leader.mu is
// locked before partition.mu, and partition.mu before the locks of package replica. The package
// starts no goroutine.
package shareleader

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/cluster/deadletter"
	"github.com/millrace/millrace/internal/cluster/sharelink"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/share"
	"github.com/millrace/millrace/wire"
)

// Options has the parts of a node that a Leader uses. No func may block.
type Options struct {
	NodeID int32
	Image  func() *meta.Image // returns the newest cluster image
	Table  *replica.Table
	Now    func() int64 // ms on a monotonic clock
	Wall   func() int64 // ms since 1970
	Log    *slog.Logger
	Cold   func(job func()) // runs a job that may wait for the disk

	Ask         func(op share.Op, group string, calls []*sharelink.Call, done func()) // sharelink.Link.Ask
	SendLetters func(*deadletter.Job)                                                 // deadletter.Writer.Send

	MaxSessions int
	// MaxBytes limits the memory of share partitions, and as much again that of sessions. Above it
	// no further share partition is loaded, and the windows of the others hold one batch.
	MaxBytes int
}

// Settings are those of one group. They do not change.
type Settings struct {
	share.Settings
	Committed bool // share.isolation.level is read_committed
	// Reset is share.auto.offset.reset: replica.LatestTimestamp, replica.EarliestTimestamp, or an
	// age in ms.
	Reset           int64
	DeadLetterTopic string
	CopyRecords     bool // dead letters have the content of their records
}

// Estimated sizes in memory, in bytes.
const (
	sessionPartBytes = 512 // a partition of a session, with its part of a waiting request
	partitionBytes   = 1024
)

// Leader has the share sessions of one broker, and the share partitions that it leads.
type Leader struct {
	o        Options
	timers   *work.Timers
	leaving  atomic.Bool // HandOver was called
	stopping atomic.Bool
	bytes    atomic.Int64 // memory of all share partitions
	metrics  metrics
	// Times of the last warnings, in ms; 0: none.
	warnedOfMemory, warnedOfState atomic.Int64

	mu         sync.Mutex
	sessions   share.Sessions[sessionData, partData]
	partitions map[share.Key]*partition
	serial     uint64 // serial number of the last request
	// expected has the ends of the waits for the last leaders of partitions, in ms. expectedUntil is
	// the latest one.
	expected      map[share.TopicPartition]int64
	expectedUntil int64
}

type (
	session     = share.Session[sessionData, partData]
	sessionPart = share.SessionPart[partData]
)

type sessionData struct {
	waiting *Request // the last request, while it may change the session or acquire records
	turn    int      // rises with the fetches, and selects the partition with which one begins
	// withheld is the partition whose last attempt did not fit into the last response, or nil. The
	// next fetch begins there.
	withheld *sessionPart
}

type partData struct {
	p *partition // nil: none is attached
	// The partition is Request.parts[index] of the request with this serial number.
	serial uint64
	index  int
}

// New returns a leader without sessions.
func New(o Options) *Leader {
	l := &Leader{o: o, timers: work.NewTimers(), partitions: map[share.Key]*partition{}}
	l.sessions.Max, l.sessions.MaxParts = o.MaxSessions, o.MaxBytes/sessionPartBytes
	return l
}

// ConnectionClosed ends the sessions that a connection has opened, and releases their records.
func (l *Leader) ConnectionClosed(connection uint64) {
	var later calls
	l.mu.Lock()
	for _, s := range l.sessions.On(connection) {
		l.closeLocked(s, &later)
	}
	l.mu.Unlock()
	if len(later) > maxCallsOnLoop {
		l.o.Cold(later.run)
	} else {
		later.run()
	}
}

// maxCallsOnLoop is the number of calls that an event loop makes for a connection that has closed.
const maxCallsOnLoop = 1024

// closeLocked ends a session. The calls release its records.
func (l *Leader) closeLocked(s *session, later *calls) {
	l.sessions.Close(s)
	l.endFetchLocked(s, later)
	for _, sp := range s.Parts() {
		if p := sp.Data.p; p != nil {
			later.add(func() { p.release(s.Member) })
			l.detachLocked(sp, later)
		}
	}
}

// endFetchLocked makes the waiting fetch of a session respond without acquiring further records.
func (l *Leader) endFetchLocked(s *session, later *calls) {
	if r := s.Data.waiting; r != nil {
		r.cancelled.Store(true)
		later.add(r.wake)
		s.Data.waiting = nil
	}
}

// attachLocked returns the share partition of a session's partition, and loads it if necessary. It
// returns nil if there is no memory for it.
func (l *Leader) attachLocked(r *Request, sp *sessionPart, log *replica.Partition, leaderEpoch int32, later *calls) *partition {
	if p := sp.Data.p; p != nil && !p.dropped.Load() {
		if now := l.o.Now(); now-p.verifiedAt >= verifyInterval {
			p.verifiedAt = now
			later.add(p.verify)
		}
		return p
	}
	key := share.Key{Group: r.session.Group, TopicPartition: sp.TopicPartition}
	p := l.partitions[key]
	switch {
	case p != nil && !p.dropped.Load():
		later.add(p.verify)
	case l.overBudget():
		sp.Data.p = nil
		l.warnOfMemory(key)
		return nil
	default:
		previous := p
		next := newPartition(l, key, log, leaderEpoch, r.Settings)
		until := l.expected[key.TopicPartition]
		p, l.partitions[key] = next, next
		next.follows = previous != nil
		later.add(func() { next.loadAfter(previous, until) })
	}
	p.users.Add(1)
	sp.Data.p = p
	return p
}

func (l *Leader) detachLocked(sp *sessionPart, later *calls) {
	if p := sp.Data.p; p != nil && p.users.Add(-1) == 0 {
		later.add(p.check)
	}
	sp.Data.p = nil
}

// forget removes a share partition that has handed over, or that has no session and no work.
func (l *Leader) forget(p *partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p.mu.Lock()
	if p.unusedLocked() {
		p.dropLocked(wire.NotLeaderOrFollower)
		p.begun, p.ended = true, true // it has no lock, and all its changes are durable
	}
	ended := p.ended
	p.mu.Unlock()
	if ended && l.partitions[p.key] == p {
		delete(l.partitions, p.key)
	}
}

func (l *Leader) overBudget() bool { return l.bytes.Load() > int64(l.o.MaxBytes) }

// mayWarn allows one warning in a minute. last has the time of the last one.
func (l *Leader) mayWarn(last *atomic.Int64) bool {
	now, at := l.o.Now(), last.Load()
	return (at == 0 || now-at > 60_000) && last.CompareAndSwap(at, max(now, 1))
}

func (l *Leader) warnOfMemory(key share.Key) {
	if l.mayWarn(&l.warnedOfMemory) {
		l.o.Log.Warn("share groups fill their memory on this broker, so a partition is not served; stop members or add brokers",
			"group", key.Group, "topicId", key.Topic, "partition", key.Index, "limit", l.o.MaxBytes)
	}
}

// Drain makes all fetches respond now. Afterwards no request waits for records or is repeated.
func (l *Leader) Drain() {
	l.stopping.Store(true)
	l.timers.FireAll()
}

// Stop stops the timers.
func (l *Leader) Stop() {
	l.stopping.Store(true)
	l.timers.Stop()
}

// after calls f after a time in ms.
func (l *Leader) after(ms int64, f func()) { l.timers.Add(&work.Timer{Fire: f}, ms) }

// calls are collected under a lock, and run after unlock.
type calls []func()

func (c *calls) add(f func()) { *c = append(*c, f) }

func (c calls) run() {
	for _, f := range c {
		f()
	}
}
