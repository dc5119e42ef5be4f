package fetchsession

import (
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// A partition of a session is either listed or quiet. Each fetch reads all listed partitions, and
// none of the quiet ones.
//
// A partition becomes quiet in one way: a fetch has read it and has nothing to report, and the
// replica accepts it as a watcher (replica.Partition.Watch), which requires that the client is at
// the high watermark. So a partition stays listed while it has an error, while a size limit or a
// quota withholds its records, while they are downloaded, and while an open transaction hides them.
//
// A quiet partition is listed again
//
//   - when a request names it, for example with a new offset,
//   - when its replica reports a change, which also wakes the parked fetch if there are records,
//   - when the Reader of a fetch differs from that of the fetch before,
//   - and after readAgainAfter, for the few changes that a replica does not report.

const (
	// readAgainAfter is the time in ms after which a quiet partition is read although it has reported
	// no change. One fetch reads at most readAgainAtOnce partitions for this reason.
	readAgainAfter  = 10_000
	readAgainAtOnce = 256
)

// Reader has everything besides the partition and its Want on which the result of a read depends.
type Reader struct {
	ACLsChangedAt int64
	Principal     string
	Host          netip.Addr
	Rack          string // the rack in which a replica is preferred; "": none
	Committed     bool   // read_committed
	Followers     bool   // the client can fetch from a follower
	IsBroker      bool   // the request has a replica ID
}

// changes has the quiet partitions whose replicas have reported a change. Its lock is a leaf,
// because replicas report under their own locks.
type changes struct {
	mu     sync.Mutex
	parts  list.List[Part]
	count  int
	parked atomic.Pointer[replica.Parked] // the fetch that waits, or nil
}

// Changed is called by the replica that the part watches.
func (sp *Part) Changed() {
	c := &sp.session.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	if sp.isQuiet.Load() && !sp.changedLink.Linked() {
		c.parts.PushBack(sp, &sp.changedLink)
		c.count++
	}
}

// Parked is called by the replica that the part watches. A fetch waits for its listed partitions
// itself.
func (sp *Part) Parked() *replica.Parked {
	if !sp.isQuiet.Load() {
		return nil
	}
	return sp.session.changes.parked.Load()
}

func (sp *Part) stopWatching() {
	if sp.Partition != nil {
		sp.Partition.Leave(&sp.waiter)
	}
}

// ignore takes a part off the changes, and keeps it off.
func (c *changes) ignore(sp *Part) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sp.isQuiet.Store(false)
	if sp.changedLink.Linked() {
		c.parts.Remove(&sp.changedLink)
		c.count--
	}
}

// peek returns the first part, or nil, and the number of parts.
func (c *changes) peek() (*Part, int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.parts.First(), c.count
}

// wakeParked resumes the parked fetch, if there is one.
func (c *changes) wakeParked() {
	if parked := c.parked.Swap(nil); parked != nil && parked.Disarm() {
		parked.Wake()
	}
}

// listLocked lists a part. Its registration stays until the replica's next record drops it.
func (s *Session) listLocked(sp *Part) {
	if !sp.isQuiet.Load() {
		return
	}
	sp.Partition.CountEmptyFetches(s.fetches - sp.readBy) // as in Kafka, a fetch counts for the whole session
	s.changes.ignore(sp)
	s.quiet.Remove(&sp.link)
	s.listed.PushBack(sp, &sp.link)
	s.listedCount++
}

// Unread estimates the number of partitions that a fetch of a reader has to read now.
func (s *Session) Unread(reader *Reader) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reader != *reader {
		return len(s.parts)
	}
	_, changed := s.changes.peek()
	return s.listedCount + changed
}

// List calls add under the session's lock for each partition that the fetch with this epoch has to
// read, in no particular order. It returns the number of all partitions. now is in ms.
func (s *Session) List(epoch int32, reader *Reader, now int64, add func(*Part)) (partitions int, code wire.Code) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if code := s.checkLocked(epoch); code != wire.None {
		return 0, code
	}
	if s.reader != *reader {
		s.reader = *reader
		for !s.quiet.Empty() {
			s.listLocked(s.quiet.First())
		}
	}
	for range readAgainAtOnce {
		sp := s.quiet.First()
		if sp == nil || now-sp.readAt < readAgainAfter {
			break
		}
		s.listLocked(sp)
	}
	for sp := s.listed.First(); sp != nil; sp = sp.link.Next() {
		add(sp)
	}
	s.listChangesLocked(add)
	return len(s.parts), wire.None
}

// ListChanges is List for the later passes of a fetch. It adds only the partitions that were quiet.
func (s *Session) ListChanges(epoch int32, add func(*Part)) wire.Code {
	s.mu.Lock()
	defer s.mu.Unlock()
	code := s.checkLocked(epoch)
	if code == wire.None {
		s.listChangesLocked(add)
	}
	return code
}

func (s *Session) listChangesLocked(add func(*Part)) {
	for sp, _ := s.changes.peek(); sp != nil; sp, _ = s.changes.peek() {
		s.listLocked(sp)
		add(sp)
	}
}

// Quiet makes a listed partition quiet if it can. The fetch with this epoch has read it from p, and
// has got neither records nor an error. If Quiet returns true, the fetch forgets the partition.
func (s *Session) Quiet(epoch int32, sp *Part, p *replica.Partition, got *replica.ReadResult, now int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.checkLocked(epoch) != wire.None || sp.Reported != (Reported{got.HighWatermark, got.LogStart}) {
		return false
	}
	if sp.Partition != p {
		sp.stopWatching()
		sp.Partition = p
	}
	if s.byID {
		sp.TopicName = p.Topic.Name
	}
	sp.isQuiet.Store(true) // first, because the replica may report a change at once
	o := replica.WatchOptions{Watcher: sp, Offset: sp.Want.Offset, Committed: s.reader.Committed, Rack: s.reader.Rack}
	if !p.Watch(&sp.waiter, o, got) {
		s.changes.ignore(sp)
		return false
	}
	s.listed.Remove(&sp.link)
	s.listedCount--
	s.quiet.PushBack(sp, &sp.link)
	sp.readAt = now
	sp.readBy = s.fetches
	return true
}

// Park lets the records of the quiet partitions wake the fetch with this epoch, until Unpark. parked
// is armed. Park returns false if the fetch has to call ListChanges first.
func (s *Session) Park(epoch int32, parked *replica.Parked) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.checkLocked(epoch) != wire.None {
		return false
	}
	// A replica reports a change before it asks for the fetch. So either it finds this one, or the
	// change is found here.
	s.changes.parked.Store(parked)
	_, changed := s.changes.peek()
	return changed == 0
}

// Unpark follows Park, whatever its result was.
func (s *Session) Unpark(parked *replica.Parked) { s.changes.parked.CompareAndSwap(parked, nil) }
