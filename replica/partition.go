package replica

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/invariant"
	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// ErrWait is engine.ErrWait: the log needs background work first, or its leader is handing it over.
// WhenReady reports when to try again.
var ErrWait = engine.ErrWait

// ErrDamaged means that the log is damaged and no other replica can take over. This stays so until
// somebody repairs the log.
var ErrDamaged = errors.New("the log is damaged, and no other replica is in sync")

// Partition is this broker's replica of one partition. The cluster image decides its role:
// Table.Apply calls become, which makes the partition lead or follow in a new leader epoch. A
// change of the leader wakes the parked fetches. After a failover the waiting produce requests fail.
//
// On the leader, Append writes a batch to the log and tells the streams of the followers that there
// is more to send. Then the progress of the replicas moves: the leader's own with the append or
// with a flush, as the durability mode says, and a follower's with its acknowledgement. After each
// of these events advanceLocked raises the high watermark to the smallest progress of all replicas
// in sync. That completes the produce requests below it and wakes the fetches that have enough
// bytes. With millrace.fsync.replicas=all-but-one, one replica need not have flushed the records
// (committableLocked).
//
// A follower appends the batches of the leader unchanged and acknowledges them. The high watermark
// comes from the leader, and is never above the end of the log here.
//
// The partition has the state that all roles share. These parts have the rest:
//
//	flushState    whether a flush runs or is due
//	leading       the progress of the followers, and the decisions about the ISR
//	handover      the steps of a planned change of the leader
//	subscription  the leader's side of the protocol with one follower
//	following     the follower's side of it, which finds its place in the leader's log
//
// mu is held for work in memory and for the pwrite of an append, which goes to the page cache. It
// is never held for a sync. Flushes and callbacks run after unlock: the Done of produce requests (a
// list of AckWaiters), and the notifications that a value of type woken has collected.
// The settings of the topic are loaded under mu, so that no record is judged by an older mode than
// the one in which it was appended.
// Table.mu is locked before Partition.mu, and Partition.mu before the locks of Sender and Receiver.
type Partition struct {
	Topic  *Topic
	Index  int32
	opened atomic.Bool // written under mu: highWatermark is known
	sealed atomic.Bool // written under mu: appends wait for the end of a handover
	// longAppends counts the running calls of Append with more than longAppend bytes.
	longAppends atomic.Int32

	// log and committer are written under mu. They change when the replica moves to another
	// directory.
	log       atomic.Pointer[engine.Log]
	committer atomic.Pointer[committer] // flushes the records, together with those of other partitions
	table     *Table
	remote    atomic.Pointer[remoteState] // nil until the partition has a list of remote segments

	highWatermark atomic.Int64 // written under mu; never above the end of the log
	acknowledged  atomic.Int64 // written under mu: see Acknowledged
	role          atomic.Int64 // written under mu: the leader epoch and flags such as roleLeads

	mu struct {
		sync.Mutex
		state     *meta.Partition // state from the newest image; read only
		leading   *leading        // nil unless this broker leads and has followers
		following *following      // nil unless this broker follows a leader
		early     *[]early        // subscriptions in a leader epoch that is not known here yet

		// epochStart is the end of the log at the moment when this broker became the leader. An
		// earlier leader may have shown consumers everything below it.
		epochStart   int64
		acks         ackQueue
		reads        list.List[ReadWaiter]
		flush        flushState
		awaitedSince int64 // ms: the first WaitUntil since the high watermark moved; 0: none

		epochStartSet bool
		cutting       bool // the log is being cut or emptied: nothing may be appended

		opensForReport    bool // logEnd waits for the log
		hasWatchersToTell bool // reads may have a watcher that has not been told of a change

		unflushedSince atomic.Uint32 // a stamp, which may be loaded without mu: see lateness
	}
	wasInSync bool        // the replica has been in the ISR since the start; guarded by Table.mu
	listed    bool        // the partition is in Table.replicated; guarded by Table.mu
	compared  bool        // the partition is in Table.compared; guarded by Table.mu
	hasHalted atomic.Bool // the replica has refused a truncation since the start; see HaltedAt
	flushJob  func()      // p.flush as a value, made for the first flush
	metrics   metrics
}

func newPartition(table *Table, t *Topic, index int32, log *engine.Log) *Partition {
	p := &Partition{Topic: t, Index: index, table: table}
	p.log.Store(log)
	p.committer.Store(table.o.Flush.committerOf(log.Dir()))
	p.mu.state = &unplaced
	return p
}

// unplaced is the state of a partition before the first image that counts.
var unplaced = meta.Partition{Leader: meta.NoLeader}

// Flags of Partition.role. They share a word with the leader epoch, so that readers load both at
// once without a lock.
const (
	roleLeads    = 1 << iota // this broker is the leader
	roleFollows              // another broker is the leader
	roleRemoved              // the topic was deleted, or the replica was taken from this broker
	roleIsolated             // see Isolated
	roleBits     = iota
)

func (p *Partition) setRoleLocked(leaderEpoch int32, flags int64) {
	p.role.Store(int64(leaderEpoch)<<roleBits | flags)
}

// LeaderEpoch returns the newest leader epoch that this broker knows.
func (p *Partition) LeaderEpoch() int32 { return int32(p.role.Load() >> roleBits) }

// Leads reports whether this broker is the leader, and the leader epoch.
func (p *Partition) Leads() (leaderEpoch int32, leads bool) {
	role := p.role.Load()
	return int32(role >> roleBits), role&roleLeads != 0
}

// Follows reports whether another broker is the leader.
func (p *Partition) Follows() bool { return p.role.Load()&roleFollows != 0 }

// HighWatermark returns the first offset that consumers may not see yet.
func (p *Partition) HighWatermark() int64 { return p.highWatermark.Load() }

func (p *Partition) leads() bool   { return p.role.Load()&roleLeads != 0 }
func (p *Partition) removed() bool { return p.role.Load()&roleRemoved != 0 }

// AppendOptions describe an append by a client.
type AppendOptions struct {
	All bool  // acks=all
	Now int64 // ms
	// Guard is the result of BeginVerification. A batch that begins a transaction needs one.
	Guard engine.Guard
	// Coordinator means that the batch has offsets of a transaction. Their sequences are not
	// checked.
	Coordinator bool
	// IfLogEnd makes the append fail with ErrLogEndChanged unless the log ends at this offset. nil:
	// the log may end anywhere.
	IfLogEnd *int64
}

// ErrLogEndChanged means that the log does not end at AppendOptions.IfLogEnd.
var ErrLogEndChanged = errors.New("the log has got other records")

// Append appends a validated batch if this broker leads the partition. With acks=all it sets
// pending if the batch is not committed yet: then w waits, and w.Done is called later. Otherwise w
// is not touched. After an error nothing was appended, except after engine.ErrOffline.
//
// Errors: ErrWait (try again when WhenReady calls), ErrDamaged, ErrLogEndChanged, a wire.Code, and
// those of engine.
func (p *Partition) Append(b record.Batch, o AppendOptions, w *AckWaiter) (a engine.Appended, pending bool, err error) {
	if err = p.lead(); err != nil {
		return a, false, err // without the lock, which a blocked write of a follower may hold
	}
	if len(b) > longAppend {
		p.longAppends.Add(1)
		defer p.longAppends.Add(-1)
	}
	p.mu.Lock()
	c := p.Topic.Config()
	flush, err := p.writableLocked(c, producerWrites, o.All)
	if err == nil && p.sealed.Load() {
		err = ErrWait
	}
	if err == nil && o.IfLogEnd != nil && *o.IfLogEnd != p.Log().LogEnd() {
		err = ErrLogEndChanged
	}
	if err == nil {
		p.noteUnprotectedLocked(b, &o)
		checks := engine.Checks{Verify: true, Guard: o.Guard, Coordinator: o.Coordinator, AwaitsFlush: o.All && c.Durability == config.Fsync}
		a, err = p.Log().AppendChecked(b, p.LeaderEpoch(), o.Now, checks)
	}
	if err != nil {
		return a, false, p.refuseAppend(err, flush)
	}
	a.LogStart = logStartOf(p.RemoteList(), a.LogStart)
	return a, p.completeAppend(c, a, len(b), &o, w, flush), nil
}

// longAppend is the size in bytes above which the write of a batch takes more than a millisecond.
const longAppend = 2 << 20

// AppendIsLong reports whether an Append of so many bytes would take too long for an event loop: by its
// size, or because it would wait for the append of such a batch.
func (p *Partition) AppendIsLong(size int) bool { return size > longAppend || p.longAppends.Load() > 0 }

// writableLocked returns nil if this broker may append. If flush is set, the caller queues a flush
// after unlock.
func (p *Partition) writableLocked(c *config.TopicConfig, by writer, all bool) (flush bool, err error) {
	if err = p.lead(); err != nil {
		return false, err
	}
	if err = p.Topic.checkWriter(by); err != nil {
		return false, err
	}
	flush, err = p.openLocked()
	switch {
	case err != nil:
	case p.mu.cutting:
		// This broker was a follower until now, and its log is still being cut.
		err = wire.NotLeaderOrFollower
	case p.Isolated():
		err = p.isolationError()
	case p.refusesProducersLocked(c):
		err = wire.NotEnoughReplicas
	case all && !p.hasMinISRLocked(c) && !p.awaitsRecalledLocked(c):
		err = wire.NotEnoughReplicas
	}
	return flush, err
}

// refuseAppend ends an append that has failed, and returns the error for the client. The caller
// holds mu, and refuseAppend unlocks it.
func (p *Partition) refuseAppend(err error, flush bool) error {
	if p.leads() && p.Log().Damaged() && p.Log().Failed() && len(p.mu.state.ISR) == 1 {
		err = ErrDamaged
	}
	p.mu.Unlock()
	p.flushUnlocked(flush)
	return err
}

// completeAppend does the work that follows an append to the log. With acks=all it returns true if
// w waits. The caller holds mu, and completeAppend unlocks it.
func (p *Partition) completeAppend(c *config.TopicConfig, a engine.Appended, bytes int, o *AppendOptions, w *AckWaiter, flushNow bool) (pending bool) {
	var flushLater bool
	if !a.Duplicate {
		p.mu.flush.noteBytes(int64(bytes))
		p.countAppendLocked(int64(bytes), a.LastOffset-a.BaseOffset+1)
		p.mu.flush.noteAppend(o.Now)
		if p.mu.state.AllowsLate && c.Durability == config.Fsync {
			p.noteUnflushedLocked(p.table.o.Flush.o.Clock())
		}
		now, later := p.dirtyLocked(c)
		flushNow, flushLater = flushNow || now, later
	} else if p.unflushedLocked(c) {
		flushNow = true // the flush of the original may have failed, and no other would come
	}
	var wake woken
	if p.mu.leading != nil {
		p.mu.leading.notifyRecords(&wake)
	}
	done := p.commitLocked(c, &wake) // a handover must not advance before w is queued
	// A duplicate may be below the high watermark of an earlier mode, and not yet where this mode
	// promises.
	if o.All && (a.LastOffset >= p.highWatermark.Load() || (a.Duplicate && !p.isStoredLocked(c, a.LastOffset))) {
		w.end = a.LastOffset + 1
		p.mu.acks.push(w)
		p.measureLocked(c)
		pending = true
	} else if !o.All {
		p.noteAcknowledgedLocked(c)
	}
	p.mu.Unlock()

	p.flushUnlocked(flushNow)
	if flushLater {
		p.table.o.Flush.later(p)
	}
	done.finish()
	wake.fire()
	return pending
}

// Lost returns ErrDamaged in place of a segment.CorruptError if no other replica can take over
// or give the records. It returns every other error unchanged.
func (p *Partition) Lost(err error) error {
	if corrupt := (*segment.CorruptError)(nil); !errors.As(err, &corrupt) || !p.leads() {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.state.ISR) > 1 && !p.table.repairs.verdict(p).isLost {
		return err
	}
	if p.mayHeal(p.mu.state) {
		return err
	}
	return ErrDamaged
}

// lead returns nil if this broker leads the partition.
func (p *Partition) lead() error {
	switch role := p.role.Load(); {
	case role&roleRemoved != 0:
		return wire.UnknownTopicOrPartition
	case role&roleLeads == 0:
		return wire.NotLeaderOrFollower
	}
	return nil
}

// openLocked learns the high watermark once the log is readable. If flush is true, the caller
// queues a flush after unlock: a recovered tail on a durable topic is not flushed yet, and perhaps
// no append follows that would flush it.
func (p *Partition) openLocked() (flush bool, err error) {
	if p.opened.Load() {
		return false, nil
	}
	if err := p.Log().Ready(); err != nil {
		return false, err
	}
	if err := p.checkListLocked(); err != nil {
		return false, err
	}
	p.storeHighWatermarkLocked(min(max(p.Log().HighWatermark(), p.Log().LogStart(), p.highWatermark.Load()), p.Log().LogEnd()))
	p.opened.Store(true)
	p.enterEpochLocked()
	if p.leads() { // a follower waits for its subscription
		HealSoon(p)
	}
	return p.unflushedLocked(p.Topic.Config()), nil
}

// hasMinISRLocked reports whether the ISR has min.insync.replicas members. As in Kafka, a partition
// with fewer replicas than that needs all of its replicas. The controller counts in the same way.
func (p *Partition) hasMinISRLocked(c *config.TopicConfig) bool {
	return len(p.mu.state.ISR) >= p.mu.state.MinISR(int(c.MinInsyncReplicas))
}

// enterEpochLocked records where this leader's epoch begins. An ISR of one gets its high watermark
// there at once.
func (p *Partition) enterEpochLocked() {
	if !p.opened.Load() || !p.leads() || p.mu.epochStartSet || p.mu.cutting {
		return
	}
	p.mu.epochStart, p.mu.epochStartSet = p.Log().LogEnd(), true
	// An ISR of one is this broker alone: no change of the ISR has been asked for yet in this
	// epoch.
	if c := p.Topic.Config(); p.isAloneLocked(c) && !p.Log().Failed() {
		p.setHighWatermarkLocked(p.ownLocked(c))
		p.noteAcknowledgedLocked(c)
	}
}

// ownLocked returns the offset below which this replica counts as having the records. On a durable
// topic that is the flushed part of the log. The same is true on a `replicated` topic while its
// disk is slow and no other replica is in sync.
func (p *Partition) ownLocked(c *config.TopicConfig) int64 {
	if c.Durability == config.Fsync || (c.Durability == config.Replicated && p.mu.flush.outrun && len(p.mu.state.ISR) == 1) {
		return p.Log().FlushedTo()
	}
	return p.Log().WrittenTo() // below the end only just after a change from fsync
}

// storedToLocked returns the offset below which all replicas in sync have the records as the mode
// demands.
func (p *Partition) storedToLocked(c *config.TopicConfig) int64 {
	to, _ := p.mu.leading.replicatedTo(p.ownLocked(c), c)
	return to
}

// isStoredLocked reports whether the replicas have a record below the high watermark as the present
// settings demand.
func (p *Partition) isStoredLocked(c *config.TopicConfig, offset int64) bool {
	to, _ := p.committableLocked(c)
	return offset < to
}

// setHighWatermarkLocked raises the high watermark. It returns false if the high watermark is there
// already: it never goes down here.
func (p *Partition) setHighWatermarkLocked(to int64) bool {
	if to <= p.highWatermark.Load() {
		return false
	}
	invariant.Check(to <= p.Log().LogEnd(), "high watermark %d above log end %d", to, p.Log().LogEnd())
	p.storeHighWatermarkLocked(to)
	p.mu.awaitedSince = 0
	p.Log().NoteHighWatermark(to)
	return true
}

// publishHighWatermarkLocked raises the high watermark and collects the parked fetches that have
// enough bytes.
func (p *Partition) publishHighWatermarkLocked(to int64, wake *woken) bool {
	if !p.setHighWatermarkLocked(to) {
		return false
	}
	if !p.mu.reads.Empty() {
		p.wakeReadersLocked(wake)
	}
	return true
}

// advanceLocked reacts to the progress of a replica: it commits records, and continues a handover. Its
// results are those of commitLocked.
func (p *Partition) advanceLocked(c *config.TopicConfig, wake *woken) *AckWaiter {
	done := p.commitLocked(c, wake)
	if p.mu.state.Handover != meta.NoHandover {
		p.advanceHandoverLocked(c, wake)
	}
	return done
}

// commitLocked raises the high watermark as far as the replicas in sync allow. It returns the
// produce requests that are complete, and adds the fetches that have enough bytes to wake. The
// caller finishes the first and fires the second after unlock.
func (p *Partition) commitLocked(c *config.TopicConfig, wake *woken) *AckWaiter {
	if !p.leads() || !p.opened.Load() || !p.hasMinISRLocked(c) || p.mu.cutting || p.Log().Failed() {
		return nil // too few replicas in sync commit nothing, whatever the acks (KIP-966)
	}
	to, slowest := p.committableLocked(c)
	if p.publishHighWatermarkLocked(to, wake) && p.mu.leading != nil {
		p.mu.leading.notifyHighWatermark(wake)
	}
	done := p.mu.acks.takeBelow(to, p.table.o.Flush.o.Clock)
	p.mu.acks.slowest = slowest
	p.measureLocked(c)
	return done
}

// Cancel removes a waiter that has timed out. It returns false if the waiter's Done has been or
// will be called.
func (p *Partition) Cancel(w *AckWaiter) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.acks.remove(w, p.table.o.Flush.o.Clock())
}

// become applies the state of the partition in the cluster image. r receives the stream of the
// leader. It is nil if this broker leads, or if there is no leader.
func (p *Partition) become(self int32, m *meta.Partition, im *meta.Image, r *Receiver) {
	var wake woken
	var done *AckWaiter
	p.mu.Lock()
	changed := m.LeaderEpoch != p.LeaderEpoch() || m.Leader != p.mu.state.Leader
	was := p.mu.state
	p.mu.state = m
	var due []early
	if changed && p.mu.early != nil {
		due, p.mu.early = *p.mu.early, nil
	}
	var flags int64
	switch {
	case m.Leader == self:
		flags = roleLeads
	case m.Leader != meta.NoLeader:
		flags = roleFollows
	}
	p.Log().SetCatchingUp(flags == roleFollows && !slices.Contains(m.ISR, self))
	// A new leader compares its log with the list before it serves, so it opens the log again.
	reopens := changed && flags == roleLeads && p.remote.Load() != nil && p.opened.Swap(false)
	role := p.role.Load()
	p.setRoleLocked(m.LeaderEpoch, flags)
	if p.role.Load() != role {
		p.wakeAllLocked(&wake)
		p.table.unready.take(p, &wake)
	} else if p.mu.hasWatchersToTell && !(slices.Equal(was.Replicas, m.Replicas) && slices.Equal(was.ISR, m.ISR)) {
		p.tellWatchersLocked()
	}
	if p.opened.Load() && (changed || !slices.Equal(was.ISR, m.ISR)) {
		HealSoon(p)
	}
	handedOver := p.applyHandoverLocked(was, &wake)
	left, entered := p.changeRoleLocked(self, m, im, r, changed, &wake)
	p.recallLocked(p.Topic.Config(), 0)
	var flushesTail bool
	if changed {
		p.mu.epochStartSet = false
		p.afterUncleanElectionLocked(m)
		if reopens {
			var err error
			flushesTail, err = p.openLocked()
			reopens = err != nil
		}
		p.enterEpochLocked()
		if handedOver {
			done = p.mu.acks.takeAll(nil, p.table.o.Flush.o.Clock())
		} else if !p.leads() || reopens {
			done = p.mu.acks.takeAll(wire.NotLeaderOrFollower, p.table.o.Flush.o.Clock())
		}
	}
	if p.mu.leading.recalled() > 0 {
		p.extendISRLocked(p.Topic.Config(), &wake)
	}
	flush, more := p.reevaluateLocked(&wake)
	if done == nil {
		done = more
	}
	p.mu.Unlock()
	p.flushUnlocked(flush || flushesTail)
	done.finish()
	wake.fire()
	if reopens {
		p.openSoon()
	}
	if left != nil {
		left.receiver.drop(left)
	}
	if entered != nil {
		entered.receiver.take(entered)
	}
	for _, e := range due {
		e.sub.sender.trySubscribe(e.sub, e.at, e.now)
	}
}

// keepState replaces the state of a partition that has not changed by its copy in a newer image. The
// old state would keep the partitions of the whole topic in memory.
func (p *Partition) keepState(m *meta.Partition) {
	p.mu.Lock()
	p.mu.state = m
	p.mu.Unlock()
}

// changeRoleLocked makes the partition lead or follow as the image says, and ends the role of an
// earlier leader epoch. After unlock the caller removes left from its receiver and adds entered to
// its own.
func (p *Partition) changeRoleLocked(self int32, m *meta.Partition, im *meta.Image, r *Receiver, changed bool, wake *woken) (left, entered *following) {
	p.table.countISRChange(p.mu.leading, m, im)
	switch {
	case m.Leader != self || len(m.Replicas) < 2:
		p.mu.leading.end(wake)
		p.mu.leading = nil
	case changed || p.mu.leading == nil:
		p.mu.leading.end(wake)
		p.mu.leading = &leading{}
		p.mu.leading.update(self, m, im, wake)
	default:
		p.mu.leading.update(self, m, im, wake)
	}
	switch {
	case r == nil:
		left, p.mu.following = p.mu.following, nil
	case changed || p.mu.following == nil:
		left = p.mu.following
		p.mu.following = &following{p: p, receiver: r, leaderEpoch: m.LeaderEpoch}
		entered = p.mu.following
	}
	return left, entered
}

// reevaluateLocked does the work that new settings or a new role ask for. If the topic has become
// durable, its older records are flushed now, because later acknowledgements wait for them. If
// flush is true, the caller queues that flush after unlock.
func (p *Partition) reevaluateLocked(wake *woken) (flush bool, done *AckWaiter) {
	c := p.Topic.Config()
	p.noteAcknowledgedLocked(c)
	flush = p.unflushedLocked(c)
	// The log may have flushed itself without a report, and the leader now counts flushed records.
	if f := p.mu.following; f != nil && f.state == streaming && !flush && c.Durability == config.Fsync {
		f.ackLocked()
	}
	return flush, p.advanceLocked(c, wake)
}

// reconfigure applies changed settings of the topic.
func (p *Partition) reconfigure() {
	var wake woken
	p.mu.Lock()
	flush, done := p.reevaluateLocked(&wake)
	p.mu.Unlock()
	p.flushUnlocked(flush)
	done.finish()
	wake.fire()
}

// remove ends the role of this replica, and fails all requests that wait for it.
func (p *Partition) remove() {
	var wake woken
	p.mu.Lock()
	p.setRoleLocked(p.LeaderEpoch(), roleRemoved)
	p.acknowledged.Store(0)
	p.unsealLocked(&wake)
	left := p.mu.following
	p.mu.leading.end(&wake)
	p.mu.leading, p.mu.following = nil, nil
	done := p.mu.acks.takeAll(wire.UnknownTopicOrPartition, p.table.o.Flush.o.Clock())
	p.wakeAllLocked(&wake)
	p.mu.Unlock()
	if left != nil {
		left.receiver.drop(left)
	}
	done.finish()
	wake.fire()
}
