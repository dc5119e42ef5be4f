package shareleader

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/cluster/deadletter"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/share"
)

// partition runs one share partition in one leader epoch. Each event locks it, changes its state
// and calls unlock, which starts all work that the new state needs: a write, dead letters, the
// timer of the locks, or the next waiting fetch.
//
// After a failure the partition is dropped and hands over, and the next fetch loads a new one.
type partition struct {
	l           *Leader
	key         share.Key
	log         *replica.Partition
	leaderEpoch int32
	users       atomic.Int32 // sessions; written under Leader.mu
	dropped     atomic.Bool  // err is set
	verifiedAt  int64        // time of the load or the last regular verify; guarded by Leader.mu

	mu       sync.Mutex
	later    calls
	settings *Settings
	state    *share.Partition // nil while it is loaded
	err      error
	charged  int // part of Leader.bytes

	queue       list.List[Part] // fetches that wait for records, in the order of their arrival
	called      *Part           // the fetch that was woken and has not come yet; the others wait for it
	unwritten   []*Part         // responses that wait for a write
	storedStart int64           // start offset of the last write that has succeeded
	lettersOut  bool            // a job of dead letters is in progress

	timer   work.Timer // ends locks
	timerAt int64      // time at which timer fires; 0: it is not set

	reader
	handOver
}

func newPartition(l *Leader, key share.Key, log *replica.Partition, leaderEpoch int32, settings *Settings) *partition {
	p := &partition{l: l, key: key, log: log, leaderEpoch: leaderEpoch, settings: settings, verifiedAt: l.o.Now()}
	p.timer.Fire = p.timerFired
	p.parked.Wake = p.logChanged
	p.waiter.Parked = &p.parked
	p.chargeLocked(partitionBytes + len(key.Group))
	return p
}

func (p *partition) chargeLocked(bytes int) {
	if bytes != p.charged {
		p.l.bytes.Add(int64(bytes - p.charged))
		p.charged = bytes
	}
}

// active reports whether the partition is loaded and not dropped. The caller holds mu.
func (p *partition) active() bool { return p.state != nil && p.err == nil }

// lock locks the partition and ends the locks of records whose time is over. settings may be nil.
func (p *partition) lock(now int64, settings *Settings) {
	p.mu.Lock()
	if settings != nil {
		p.settings = settings
	}
	if !p.active() {
		return
	}
	p.state.Settings = p.settings.Settings
	if p.l.overBudget() {
		p.state.Settings.MaxLocks = 1
	}
	if n := p.state.Expire(now); n > 0 {
		p.l.metrics.expired.Add(n)
	}
}

// unlock starts the work that the state needs, and unlocks the partition.
func (p *partition) unlock() {
	if p.active() {
		p.wakeNextLocked()
	}
	if p.active() {
		p.writeLocked()
		p.sendLettersLocked()
		p.setTimerLocked()
		p.chargeLocked(partitionBytes + len(p.key.Group) + p.state.Bytes())
	}
	if p.err != nil {
		p.handOverLocked()
	}
	later, over := p.later, p.ended || p.unusedLocked()
	p.later = nil
	p.mu.Unlock()
	later.run()
	if over {
		p.l.forget(p)
	}
}

// check starts the work that is due.
func (p *partition) check() {
	p.lock(p.l.o.Now(), nil)
	p.unlock()
}

// unusedLocked reports whether the partition is loaded, and has neither a session nor work. Locks
// count as work, because the release by a closed session may still be on its way.
func (p *partition) unusedLocked() bool {
	if !p.active() || p.users.Load() > 0 || !p.queue.Empty() || p.state.Durable() < p.state.Version() {
		return false
	}
	counts := p.state.Counts()
	return counts.Archiving == 0 && counts.Acquired == 0
}

// drop ends the partition. Its waiting requests get err.
func (p *partition) drop(err error) {
	p.mu.Lock()
	p.dropLocked(err)
	p.unlock()
}

func (p *partition) dropLocked(err error) {
	if p.err != nil {
		return
	}
	p.err = err
	p.dropped.Store(true)
	p.chargeLocked(0)
	p.l.timers.Cancel(&p.timer)
	p.stopListeningLocked()
	p.dropWarmedLocked()
	for part := p.queue.Pop(); part != nil; part = p.queue.Pop() {
		p.later.add(part.r.wake)
	}
	for _, part := range p.unwritten {
		part.lose(err)
		p.later.add(part.r.written)
	}
	p.unwritten = nil
}

// holds reports whether a member has locked a record.
func (p *partition) holds(member string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active() && p.state.Holds(member)
}

// release ends the locks of a member.
func (p *partition) release(member string) {
	p.lock(p.l.o.Now(), nil)
	if p.active() {
		p.state.Release(member)
	}
	p.unlock()
}

func (p *partition) acknowledgeLocked(now int64, part *Part) {
	acks := part.acks
	part.acks = nil
	switch {
	case p.err != nil:
		part.AckErr = p.err
	case p.state == nil:
		part.AckErr = share.ErrNotDelivered
	default:
		var tally share.Tally
		if tally, part.AckErr = p.state.Acknowledge(now, part.r.Member, acks); part.AckErr == nil {
			part.version = p.state.Version()
			p.l.metrics.countAcks(&tally)
		}
	}
}

// fetchLocked acquires records for a fetch if there are enough bytes. If the fetch has no records
// afterwards and waits, it joins the queue.
func (p *partition) fetchLocked(now int64, part *Part, enough, waits bool) {
	p.arrivedLocked(part)
	if p.active() && enough {
		part.passedOver = extent{}
		p.acquireLocked(now, part)
	}
	switch {
	case p.err != nil:
		part.Err = p.err
	case !waits || part.r.records > 0 || part.Err != nil:
		p.queue.Remove(&part.link)
	case !part.link.Linked():
		part.queued = true
		p.queue.PushBack(part, &part.link)
	}
}

func (p *partition) arrivedLocked(part *Part) {
	if p.called == part {
		p.called = nil
	}
}

// leave takes a finished request out of the queue, and lets it wait for the write of its changes.
func (p *partition) leave(part *Part) {
	p.mu.Lock()
	p.arrivedLocked(part)
	p.queue.Remove(&part.link)
	switch {
	case part.version == 0 || part.version <= p.state.Durable():
	case p.err != nil:
		part.lose(p.err)
	default:
		part.r.unwritten.Add(1)
		p.unwritten = append(p.unwritten, part)
	}
	p.unlock()
}

// setTimerLocked makes sure that the timer fires when the first lock ends, or earlier.
func (p *partition) setTimerLocked() {
	at := p.state.Deadline()
	if at < 0 || p.l.stopping.Load() || (p.timerAt != 0 && (p.timerAt <= at || !p.l.timers.Cancel(&p.timer))) {
		return
	}
	p.timerAt = at
	p.l.timers.Add(&p.timer, at-p.l.o.Now())
}

func (p *partition) timerFired() {
	p.lock(p.l.o.Now(), nil)
	p.timerAt = 0
	p.unlock()
}

// sendLettersLocked starts a job with the records that wait for their dead letters.
func (p *partition) sendLettersLocked() {
	if p.lettersOut {
		return
	}
	letters := p.state.DeadLetters()
	if len(letters) == 0 {
		return
	}
	p.lettersOut = true
	job := &deadletter.Job{Group: p.key.Group, Source: p.log, Letters: letters, Topic: p.settings.DeadLetterTopic, Copy: p.settings.CopyRecords}
	job.Cancelled = p.dropped.Load
	job.Done = func() {
		p.lock(p.l.o.Now(), nil)
		if p.active() {
			p.state.Archive(letters)
		}
		p.lettersOut = false
		p.unlock()
	}
	if job.Topic == "" { // the group has had one before
		p.later.add(job.Done)
		return
	}
	p.later.add(func() { p.l.o.SendLetters(job) })
}
