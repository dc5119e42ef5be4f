// Package iosched is the I/O scheduler of a disk. It keeps the disk's queue short, so that a group commit
// never waits behind much other work.
//
// Cloud volumes limit IOPS and bandwidth, and serve their queue in order. A commit that is submitted behind
// 8 MiB of read-ahead therefore waits 80 ms, whatever its priority. So commits go to the disk at once and
// are only counted, while all other work asks for a permit first. The window limits the requests that these
// permits have in flight, and the waiting classes share it by weight, so that none starves.
//
// The window needs no setting. It grows while permits end about as fast as a write without a queue, which
// fills an NVMe disk, and shrinks when they or the commits take longer. A large journal write widens it,
// because its bytes have to be written back at the rate at which they arrive.
//
// A short queue is not enough for an fsync, whose several steps each wait for a permit to end. So while the
// disk is congested, reads and maintenance get at most two permits in the time of one commit.
//
// The scheduler sees all work of its disk, so it also keeps the description of that disk (state.go), and
// measures whether it needs the bypass mode (bypass.go).
//
// A permit covers system calls only. Its holder must not wait for a lock whose holder may ask for a permit.
//
// docs/design/write-path.md describes the design as a whole.
package iosched

import (
	"slices"
	"sync"
	"time"
)

// Request is the size in bytes that cloud volumes count as one I/O operation.
const Request = 256 << 10

// Class is a kind of work.
type Class uint8

// These are the classes. Only Commit needs no permit.
const (
	Commit      Class = iota // a journal write or an fsync for which producers wait
	WriteBack                // appended records on their way to their segment
	Checkpoint               // the writes and syncs that free the journal
	Growth                   // the zeros of new journal files
	Read                     // cold reads for consumers, followers and uploads
	Maintenance              // compaction, scrubbing, moves and deletion
	Classes                  // the number of classes
)

func (c Class) String() string {
	return [Classes]string{"commit", "writeback", "checkpoint", "growth", "read", "maintenance"}[c]
}

// costs has the inverse weights of the classes. Producers stall if write-back or a checkpoint falls behind.
var costs = [Classes]int64{WriteBack: 1, Checkpoint: 2, Growth: 3, Read: 2, Maintenance: 4}

const (
	maxWindow = 64 // requests
	// A permit may take twice the latency of the disk, and slack more. All times are in ns.
	slack = 2e6
	// Without a commit for idleAfter, a permit may take idlePermit.
	idleAfter  = 2e9
	idlePermit = 40e6
	// longestPause keeps reads and maintenance from starving.
	longestPause = 50e6
)

// Disk schedules the work of one disk. Any goroutine may call its methods. A nil Disk grants each permit
// at once.
type Disk struct {
	clock  func() int64
	serial bool // see Disks.Serial
	// prefetching is held while a read is submitted. Two readers of the same range would otherwise take its
	// pages alternately, and the disk would get a request for each few pages.
	prefetching sync.Mutex
	gathering   gathering

	mu       sync.Mutex
	window   int64 // requests
	inFlight int64 // requests of the running permits
	waiting  [Classes][]*waiter
	// served is the cost of the permits of each class. The waiting class with the lowest value is next.
	served     [Classes]int64
	lastServed int64 // the value of served at the last grant
	paused     bool  // reads and maintenance get no permit

	delayed     bool  // the last commit has taken longer than a permit may
	leastWindow int64 // requests that the last commit entitles the other work to

	observed observer

	stats     Stats
	load      load
	overloads overloads
	// busyNs is the time with at least one operation in flight, and busyTo the end of the last one.
	busyNs, busyTo int64
}

type waiter struct {
	permit  Turn
	granted chan struct{}
}

// New returns a scheduler. clock returns ns of a monotonic clock.
func New(clock func() int64) *Disk {
	d := &Disk{clock: clock, window: 1}
	d.observed.usualRead = fastRead * 9 / 8
	return d
}

// Turn is a permit to move Bytes. Its holder calls End or Cancel once.
type Turn struct {
	Bytes int64

	disk  *Disk
	class Class
	began int64
	fills bool // the window had no room for more
}

func requests(bytes int64) int64 { return max((bytes+Request-1)/Request, 1) }

// Begin waits for a permit. The permit has all the wanted bytes, or a multiple of Request.
func (d *Disk) Begin(class Class, bytes int64) Turn {
	if d == nil {
		return Turn{Bytes: bytes}
	}
	now := d.clock()
	permit := Turn{Bytes: bytes, disk: d, class: class, began: now}
	d.mu.Lock()
	d.observed.publish(now)
	d.served[class] = max(d.served[class], d.lastServed) // a class saves no credit while it is idle
	if _, others := d.nextLocked(); !others && !d.isPausedLocked(class) && d.roomLocked(now) > 0 {
		d.grantLocked(&permit, now)
		d.mu.Unlock()
		return permit
	}
	w := &waiter{permit, make(chan struct{})}
	d.waiting[class] = append(d.waiting[class], w)
	d.mu.Unlock()
	<-w.granted
	return w.permit
}

func (d *Disk) roomLocked(now int64) int64 {
	if d.observed.isCommitting(now) {
		return max(d.window, d.leastWindow) - d.inFlight
	}
	return d.window - d.inFlight
}

func (d *Disk) isPausedLocked(class Class) bool { return d.paused && class >= Read }

// pauseLocked follows a permit of a read or of maintenance, which has taken so many ns.
func (d *Disk) pauseLocked(took, now int64) {
	pause := min(d.observed.usual/2, longestPause) - took
	if d.paused || d.serial || pause <= 0 || !d.observed.isCongested() || !d.observed.isCommitting(now) {
		return
	}
	d.paused = true
	time.AfterFunc(time.Duration(pause), func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.paused = false
		d.grantWaitingLocked(d.clock())
	})
}

func (d *Disk) nextLocked() (next Class, found bool) {
	for class := range Classes {
		if len(d.waiting[class]) > 0 && !d.isPausedLocked(class) && (!found || d.served[class] < d.served[next]) {
			next, found = class, true
		}
	}
	return next, found
}

func (d *Disk) grantLocked(t *Turn, now int64) {
	room := d.roomLocked(now)
	if _, others := d.nextLocked(); others { // permits that overlap hide the latency of the disk
		room = min(room, (d.window+1)/2)
	}
	t.Bytes = min(t.Bytes, room*Request)
	t.fills = requests(t.Bytes) == room
	d.stats[t.class].QueuedNs += now - t.began
	t.began = now
	d.inFlight += requests(t.Bytes)
	d.lastServed = d.served[t.class]
	d.served[t.class] += costs[t.class] * requests(t.Bytes)
}

// End ends a permit that has waited for the disk to move so many bytes. Its duration adjusts the window.
func (t Turn) End(bytes int64) {
	t.finish(func(d *Disk, now int64) {
		d.adjustLocked(now-t.began, t.fills, now)
		if t.class == Read {
			d.observed.noteRead(bytes, now-t.began)
		}
		if t.class >= Read {
			d.pauseLocked(now-t.began, now)
		}
		d.countLocked(t.class, bytes, t.began, now)
	})
}

// release ends a permit whose duration says nothing about the disk, as when the page cache may have served it.
func (t Turn) release(bytes int64) {
	t.finish(func(d *Disk, now int64) { d.countLocked(t.class, bytes, t.began, now) })
}

// Cancel ends a permit that has found nothing to do.
func (t Turn) Cancel() { t.finish(func(*Disk, int64) {}) }

// finish calls note with the lock, and passes the room in the window on.
func (t Turn) finish(note func(d *Disk, now int64)) {
	d := t.disk
	if d == nil {
		return
	}
	now := d.clock()
	d.mu.Lock()
	defer d.mu.Unlock()
	note(d, now)
	d.inFlight -= requests(t.Bytes)
	d.grantWaitingLocked(now)
}

func (d *Disk) grantWaitingLocked(now int64) {
	for class, found := d.nextLocked(); found && d.roomLocked(now) > 0; class, found = d.nextLocked() {
		w := d.waiting[class][0]
		d.waiting[class] = slices.Delete(d.waiting[class], 0, 1)
		d.grantLocked(&w.permit, now)
		close(w.granted)
	}
}

func (d *Disk) adjustLocked(took int64, filled bool, now int64) {
	allowed := 2*d.observed.latency + slack
	if !d.observed.isCommitting(now) {
		d.delayed = false
		allowed = max(allowed, idlePermit)
	}
	if took > allowed {
		d.window = max(d.window*allowed/took, 1)
	} else if filled && !d.delayed {
		d.window = min(d.window+1, maxWindow)
	}
}

// Committed notes a commit that has taken so many ns. journaled means that its bytes will be written a
// second time.
func (d *Disk) Committed(bytes, took int64, journaled bool) {
	d.committed(bytes, took, journaled, bytes <= Request)
}

// CommittedToNewBlocks notes a write of the journal to space that was only allocated. The file system
// also writes metadata then, so the duration is not the latency of one request.
func (d *Disk) CommittedToNewBlocks(bytes, took int64) { d.committed(bytes, took, true, false) }

func (d *Disk) committed(bytes, took int64, journaled, oneRequest bool) {
	if d == nil {
		return
	}
	now := d.clock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.observed.isCommitting(now) {
		d.window = 1
	}
	d.delayed = took > 2*d.observed.latency+slack
	if d.delayed {
		d.window = max(d.window/2, 1)
	}
	lastCommit := d.observed.committedAt
	// In the bypass mode, fsyncs run without permits, so inFlight does not count them.
	alone := d.inFlight == 0 && d.busyTo <= now-took && oneRequest && StateOf(d).BusyFrom == 0
	d.observed.noteCommit(bytes, took, journaled, alone, now)
	d.leastWindow = min(bytes/Request/4, maxWindow) // beside direct commits, the other work gets a share
	if journaled {
		d.leastWindow = bytes / Request
	}
	d.countLocked(Commit, bytes, now-took, now)
	d.observed.bypass.noteCommit(&d.observed.estimate, StateOf(d), bytes, took, journaled, now)
	if StateOf(d).BusyFrom > 0 || (journaled && d.observed.usual > d.observed.latency+throttledQueue) {
		d.overloads.note(min(now-took, max(lastCommit, now-int64(overloadTick))), now)
	}
}

// Disks has the schedulers of a node. Log directories on the same device share one.
type Disks struct {
	Clock func() int64 // see New
	// Serial is for simulations, which have one thread and their own clock. The schedulers then start no
	// goroutine, set no timer and never sleep.
	Serial bool
	Kind   Kind // of all disks

	mu       sync.Mutex
	byDevice map[uint64]*Disk
}

// Of returns the scheduler of a device. It returns nil for nil Disks.
func (ds *Disks) Of(device uint64) *Disk {
	if ds == nil {
		return nil
	}
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.byDevice == nil {
		ds.byDevice = map[uint64]*Disk{}
	}
	if ds.byDevice[device] == nil {
		ds.byDevice[device] = New(ds.Clock)
		ds.byDevice[device].serial = ds.Serial
		ds.byDevice[device].observed.pin(ds.Kind)
	}
	return ds.byDevice[device]
}
