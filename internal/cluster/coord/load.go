package coord

import (
	"errors"
	"io"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// behind is how many bytes a follower collects before it replays them. At most so many are left
// when it takes over.
const behind = 64 << 10

var errTail = errors.New("coord: the end of the log cannot be made durable")

// loader replays the log of a partition into a new state. While another broker leads the
// partition, it replays up to the high watermark. When this broker leads, it replays the whole log.
type loader struct {
	s     *shard
	state state // nil if there was no memory for a copy
	epoch int32 // epoch of the leader
	leads bool
	next  int64 // offset of the next record to replay
	last  int32 // leader epoch of the last replayed batch, or -1
	// version is that of the log before the last read.
	version engine.Version

	began    time.Time // when this broker began to lead
	late     *time.Timer
	records  int
	replayed int64 // bytes since the last restart
	copies   bool  // the loader has the turn of runner.copying
	buf      []byte
	iterator record.Iterator
	upgrader record.Upgrader
	parked   replica.Parked
	ready    chan struct{} // the channel has one element when the awaited event has happened
}

// load returns when this broker leads the partition and the log is replayed to its end. All of it
// is durable then, so that responses may report it.
func (s *shard) load() error {
	l := &loader{s: s, ready: make(chan struct{}, 1)}
	l.parked.Wake = l.signal
	l.restart()
	err := l.replay()
	l.endTurn()
	l.follow()
	if err != nil {
		l.forget()
		return err
	}
	s.state = l.state
	s.epoch = l.epoch
	s.end = l.next
	s.now = max(s.now, s.runner.o.Now())
	s.state.Loaded(s.now)
	s.state.emit(&s.pending)
	s.emitEvents()
	s.log.Debug("coordinator loaded", "leaderEpoch", s.epoch, "records", l.records, "offset", l.next, "took", time.Since(l.began))
	return nil
}

func (s *shard) setLoading(is bool) {
	s.inbox.Lock()
	s.inbox.loading = is
	s.inbox.Unlock()
}

// loadIsLate responds to the waiting tasks of a slow load, and makes later ones fail at once. After
// a failure clients are still told to look for another coordinator, because the end of the log may
// wait for replicas that only another broker can reach.
func (s *shard) loadIsLate() {
	var queued taskList
	s.inbox.Lock()
	if s.inbox.loading && s.inbox.refuse == wire.None {
		s.inbox.refuse = wire.CoordinatorLoadInProgress
		queued = s.takeClientsLocked()
	}
	s.inbox.Unlock()
	s.runner.refuseTasks(&queued, wire.CoordinatorLoadInProgress)
}

// restart starts again with an empty shard.
func (l *loader) restart() {
	l.forget()
	l.state = l.s.runner.kind.newState(l.s)
	l.next = l.s.partition.Log().LogStart()
	l.last = -1
	l.records = 0
	l.replayed = 0
	l.version = l.s.partition.Log().Version()
}

func (l *loader) forget() {
	if l.state != nil {
		l.state.Release()
		l.state = nil
	}
}

// lead starts the time in which clients wait.
func (l *loader) lead() {
	l.began, l.records = time.Now(), 0
	l.s.setLoading(true)
	l.late = time.AfterFunc(l.s.runner.o.loadPatience, l.s.loadIsLate)
	if l.state == nil {
		l.restart()
	}
}

// follow ends that time.
func (l *loader) follow() {
	if l.late != nil {
		l.late.Stop()
		l.late = nil
		l.s.setLoading(false)
	}
}

// look checks whether the shard has to end, and which broker leads the partition.
func (l *loader) look() error {
	s := l.s
	switch {
	case s.resigned.Load():
		return errResigned
	case s.partition.Removed():
		return wire.UnknownTopicOrPartition
	}
	epoch, leads := s.partition.Leads()
	// Another broker may have led between two epochs of this one. It may have decided the
	// repetitions of the requests that wait here.
	again := l.leads && leads && epoch != l.epoch
	l.epoch = epoch
	if leads != l.leads || again {
		l.endTurn()
		l.follow()
		l.leads = leads
		if leads {
			l.lead()
		}
	}
	if !leads || again {
		s.refuseClients()
	}
	return nil
}

func (l *loader) signal() {
	select {
	case l.ready <- struct{}{}:
	default:
	}
}

// takeTurn waits until few enough other shards replay. Shards with waiting clients have turns of
// their own. It returns false when look has to be called first.
func (l *loader) takeTurn() bool {
	r := l.s.runner
	if !l.leads {
		l.copies = l.copies || l.s.await(r.copying, nil, 0) == isReady
		return l.copies
	}
	if r.loading.admits(l.s, l.bytesLeft()) {
		return true
	}
	l.s.await(nil, nil, 0)
	return false
}

// bytesLeft estimates the bytes behind the next record. The log may have been compacted or cut since
// its beginning was replayed, so the share of the offsets that are left gives a second estimate.
func (l *loader) bytesLeft() int64 {
	log := l.s.partition.Log()
	size, end := log.Size(), log.LogEnd()
	share := min(float64(end-l.next)/float64(max(end-log.LogStart(), 1)), 1)
	return max(size-l.replayed, int64(share*float64(size)), 0)
}

func (l *loader) endTurn() {
	l.s.runner.loading.leave(l.s)
	if l.copies {
		l.s.runner.copying <- struct{}{}
		l.copies = false
	}
}

// work waits for work that the log has to do first.
func (l *loader) work() {
	l.s.runner.loading.leave(l.s) // the recovery of one log must not delay the loads of others
	l.s.partition.WhenReady(l.signal)
	for l.s.await(l.ready, nil, 0) == isWoken {
		if l.s.resigned.Load() || l.s.partition.Removed() {
			return // the next call of look ends the load
		}
	}
}

// rest waits until the given number of bytes can be read after r, or until look has to be called.
// It returns true in the first case.
func (l *loader) rest(r *replica.ReadResult, bytes int64) (more bool) {
	l.parked.Arm(bytes)
	w := replica.ReadWaiter{Parked: &l.parked}
	if !l.s.partition.Wait(&w, r) {
		return false
	}
	l.endTurn() // other shards have work, and the awaited event may never come
	if l.leads {
		l.s.partition.FlushSoon()
	} else {
		l.buf = nil
	}
	more = l.s.await(l.ready, nil, 0) == isReady
	if !more && !l.parked.Disarm() {
		<-l.ready // a signal is about to come
	}
	l.s.partition.Leave(&w)
	return more
}

func (l *loader) replay() error {
	p := l.s.partition
	o := replica.ReadOptions{LeaderEpoch: -1, MaxBytes: l.s.runner.o.LoadBytes, MinOne: true, Block: true, Followers: true}
	for {
		if err := l.look(); err != nil {
			return err
		}
		if l.dropCopyIfFull() {
			l.s.await(nil, nil, 0)
			continue
		}
		if !l.takeTurn() {
			continue
		}
		var r replica.ReadResult
		o.Offset, o.LastFetchedEpoch = l.next, l.last
		version := p.Log().Version()
		err := p.Read(&o, &r)
		// The state may have records whose tombstones or markers the log does not have any more.
		if log := p.Log(); log.ResetSince(l.version) || log.RemovedSince(l.version, l.next) {
			r.Slice.Release()
			l.restart()
			continue
		}
		l.version = version
		switch {
		case errors.Is(err, replica.ErrWait):
			l.work()
		case errors.Is(err, wire.NotLeaderOrFollower): // the partition has no leader
			l.endTurn()
			l.s.await(nil, nil, 0)
		case errors.Is(err, wire.OffsetOutOfRange), r.DivergingEpoch >= 0:
			// The start of the log was unknown before the log was open. Or the log was started
			// again, or an unclean election has removed replayed records.
			l.restart()
		case err != nil:
			return err
		case r.Slice.Length > 0:
			if err := l.replayBatches(&r); err != nil {
				return err
			}
		case l.next < r.Bound:
			// compaction has removed all records there, perhaps of several epochs
			l.next, l.last = r.Bound, -1
		case !l.leads:
			l.rest(&r, behind)
		case r.Bound >= p.Log().LogEnd():
			return nil
		default: // appended and not yet durable
			if !l.rest(&r, 1) || p.HighWatermark() != r.HighWatermark {
				continue
			}
			// otherwise the change of the leader has woken the loader
			if epoch, leads := p.Leads(); leads && epoch == l.epoch {
				return errTail
			}
		}
	}
}

// dropCopyIfFull drops a copy if there is no memory for it, and reports that. The copy is made
// again when there is much memory, or when this broker leads the partition.
func (l *loader) dropCopyIfFull() bool {
	r := l.s.runner
	switch {
	case l.leads:
		return false
	case l.state == nil:
		if r.kind.taken(2) {
			return true
		}
		l.restart()
		return false
	}
	r.mu.Lock() // one at a time, so that no more copies are dropped than necessary
	defer r.mu.Unlock()
	if r.kind.taken(1) {
		l.endTurn()
		l.forget()
	}
	return l.state == nil
}

// replayBatches replays the batches of a read.
func (l *loader) replayBatches(r *replica.ReadResult) error {
	n := r.Slice.Length
	l.replayed += int64(n)
	if cap(l.buf) < n {
		l.buf = make([]byte, n)
	}
	_, err := r.Slice.ReadAt(l.buf[:n], 0)
	r.Slice.Release()
	if err != nil && err != io.EOF {
		return err
	}
	for rest := l.buf[:n]; ; {
		var b record.Batch
		// Offsets that were committed to a Kafka before 0.11 may lie in older formats.
		if b, rest, err = l.upgrader.Next(rest, l.s.partition.Log().Limits()); err == io.EOF || err == io.ErrUnexpectedEOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := b.CheckHeader(); err != nil {
			return err
		}
		if err := l.replayBatch(b); err != nil {
			return err
		}
		l.next, l.last = b.NextOffset(), b.LeaderEpoch()
	}
}

func (l *loader) replayBatch(b record.Batch) error {
	if b.Control() {
		if m, err := record.ParseControl(b); err == nil && b.BaseOffset() >= l.next {
			l.state.endTransaction(m.ProducerID, m.Commit)
		}
		return nil
	}
	producerID := int64(-1)
	if b.Transactional() {
		producerID = b.ProducerID()
	}
	l.iterator.Reset(b, l.s.partition.Log().Limits())
	defer l.iterator.Close()
	for l.iterator.Next() {
		r := l.iterator.Record()
		if r.Offset < l.next {
			continue // below the start of the log, or replayed by the last read
		}
		l.records++
		if r.Key == nil {
			continue
		}
		if err := l.state.replay(producerID, r.Key, r.Value); err != nil {
			l.s.log.Warn("a record of the topic is skipped", "offset", r.Offset, "err", err)
		}
	}
	return l.iterator.Err()
}
