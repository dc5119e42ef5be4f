package broker

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/node/fetchsession"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/security/quota"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// Fetch, versions 4-18, with and without sessions (package fetchsession), by topic name and by topic
// ID.
//
// Each partition is read as a slice of a log file, which the kernel sends. If there are fewer bytes
// than the client wants, the fetch is parked (fetch_wait.go). A log that is not open and pages that
// are not in memory are left to workers. The other requests of the connection do not wait for that.
//
// A partition whose records are being downloaded from the bucket counts as empty, so it does not
// delay the others. The end of the download wakes the fetch.
//
// From version 11 on, followers serve consumers, too. With replica.selector.class a leader sends
// the consumers of another rack to a replica in their rack (KIP-392). A follower that gets no more
// records sends them back (fetch_stranded.go).
//
// Missing: replication by brokers of Apache Kafka. A fetch with a replica ID is refused, because
// the brokers of a Millrace cluster replicate over streams of their own.

// A fetch is the state of one fetch request. It goes through these stages:
//
//	fetch_list.go      open decodes the request and applies it to its session.
//	                   beginPass, listSession and lookUp find the partitions to be read.
//	fetch_read.go      read makes one pass over them, and decide chooses what follows.
//	fetch_wait.go      The fetch waits for logs, for acknowledged records, or for more bytes.
//	                   Each wait ends with another pass.
//	fetch_response.go  respond charges the quota, and encode writes the response.
//
// No stage keeps the event loop for much more than a turn. Those that visit the partitions one by
// one continue in a later turn when this one is over. Those that cannot stop halfway (decoding, the
// work under the lock of a session, and encoding) run on a worker if the fetch is large.
//
// One goroutine at a time owns the fetch: the event loop of the connection, or the worker to which
// it has given a stage. The fetch returns to the pool with the response, or when a pass finds that
// the connection is closed.
type fetch struct {
	n *brokerHalf
	c *call

	next fetchStage // the stage that resume or a worker runs
	at   int        // index of the part with which that stage continues
	work int        // the parts since the last look at the clock
	// onWorker means that a worker runs the current stage.
	onWorker bool

	isOwnClient bool // the client is a tool of Millrace, and gets all fillers
	lastFiller  lastFillerRule

	byID     bool
	hasRack  bool // the client may have been sent here by the leader
	reader   fetchsession.Reader
	minBytes int
	maxBytes int
	mayWait  bool          // the client has asked to wait for minBytes
	quota    *quota.Bucket // quota of the client; nil: none
	deadline int64         // end of the client's max wait, in ms on the clock of fetchTimers
	arrived  int64         // ms on the clock of brokerHalf.now

	holdsFrame bool      // a worker decodes the request, so the frame is kept and the connection held
	malformed  error     // the request closes its connection
	code       wire.Code // the error of the whole request

	session *fetchsession.Session // nil: the fetch has no session
	epoch   int32                 // the session epoch of the request
	create  bool                  // the response starts a new session with these partitions

	// parts has the partitions to be read, in their order. It lacks the quiet ones of a session.
	parts      []*fetchPart
	spare      []*fetchPart // unused parts, which stay with the fetch in the pool
	partitions int          // number of partitions, including the quiet ones
	lookedUp   bool         // the first pass has looked up the parts
	pass       fetchPass

	parked      replica.Parked
	timer       work.Timer
	link        list.Link[fetch] // list entry in the parked fetches of its client
	sleepFor    int64            // ms after which the timer ends the next sleep
	woken       bool             // the wake-up has come before sleep
	timedOut    bool
	failedParks int // attempts to park since the last sleep
	// evictionsBefore is the number of evictions of old segments before the fetch arrived.
	evictionsBefore int64
	// earlyUntil is the end of the wait for acknowledged records, on the clock of fetchTimers. 0: it
	// has not begun.
	earlyUntil int64
	// bucketUntil is the end of the wait for a download, on the same clock. 0: it has not begun.
	bucketUntil int64
	// readingSince is the start of a wait for the disk, on the clock of recorder.Now. 0: there is
	// none.
	readingSince int64
	// pausedSince is the time since which the fetch needs further turns or a worker. 0: it does not.
	pausedSince int64
	pausedFor   recorder.Cause
	withWorkers int64        // ns of the pauses for workers
	unready     atomic.Int32 // logs for which awaitLogs waits, and awaitLogs itself

	throttle  int32 // ms for which the client should wait
	overQuota bool  // the response has no partitions
	delayed   bool  // the response is encoded at once, and sent at the end of the max wait

	// These funcs are created once for each fetch in the pool, so that a request allocates none.
	resumeOnLoop func()
	wakeOnLoop   func()
	runOffLoop   func()
	oneReady     func()
}

// fetchPart is one partition of a fetch.
type fetchPart struct {
	replica.ReadWaiter
	waiting bool // the ReadWaiter may be registered at p
	key     fetchsession.Key
	want    fetchsession.Want
	// session is nil if the fetch has none. rank and topicName are copies of its fields, which only
	// the holder of the session's lock may read.
	session   *fetchsession.Part
	rank      uint64
	topicName string

	p      *replica.Partition
	topic  *replica.Topic
	got    replica.ReadResult
	nearer int32 // broker ID of a nearer replica for the client; -1: none
	// due is the high watermark that the response has to show, 0 for any. It is -1 before the first
	// read.
	due     int64
	aborted []engine.AbortedTxn
	err     error
	// isUncounted means that got has a filler that the client may fetch again and again. Its bytes
	// neither end the wait nor take the room of other partitions.
	isUncounted bool
}

// The parts beyond the spare ones have a pool of their own. So a large fetch allocates none either,
// and a small one does not hold its memory.
var (
	fetches    statePool[fetch]
	fetchParts = sync.Pool{New: func() any { return new(fetchPart) }}
)

// bind sets the funcs of a new fetch. They stay when it returns to the pool.
func (s *fetch) bind() {
	s.resumeOnLoop = s.resume
	s.wakeOnLoop = s.wake
	s.runOffLoop = s.runOnWorker
	s.oneReady = s.countReady
	s.parked.Wake = s.postWake
	s.timer.Fire = s.expire
}

func (n *Node) handleFetch(c *call) {
	s := fetches.get((*fetch).bind)
	s.n, s.c = n.broker, c
	s.quota = c.fetchQuota()
	s.lastFiller = c.lastFillerRule()
	s.arrived = n.nowOn(c.conn)
	s.evictionsBefore = s.n.openLogs.Evictions()
	entries := len(c.body) / fetchEntryBytes
	if s.holdsFrame = entries > maxPartsAtOnce; s.holdsFrame {
		c.keep()
		c.conn.Hold() // the next request may continue the same session
	}
	s.run(s.bySize(entries, (*fetch).open))
}

// A fetchStage does a part of the work and returns the next stage. It returns nil if the fetch has
// ended or will be resumed, and then the caller must not touch the fetch.
type fetchStage func(*fetch) fetchStage

// run runs stages on the event loop.
func (s *fetch) run(stage fetchStage) {
	for stage != nil {
		stage = stage(s)
	}
}

// resume continues the fetch on the event loop, after a pause, a worker, or a wait for logs.
func (s *fetch) resume() {
	if s.readingSince != 0 {
		s.c.reply.Trace.Disk += recorder.Now() - s.readingSince
		s.readingSince = 0
	}
	s.run(s.next)
}

const (
	// The clock is read once for so many partitions, so a small fetch never pauses. bytesLikeAPart is
	// the size of records whose checksums count as much as one partition.
	partsBetweenLooks = 64
	bytesLikeAPart    = 4 << 10
)

// yields is called by a stage before it visits a part. If it returns true, the stage continues with
// that part in a later turn of the event loop, or on a worker if the lock of the partition is held
// for the write of a large batch.
func (s *fetch) yields(stage fetchStage, part *fetchPart) bool {
	if s.onWorker {
		return false
	}
	if part.p != nil && part.p.AppendIsLong(0) {
		s.tracePause(recorder.Worker)
		s.continueBlocking(stage)
		return true
	}
	if s.work++; s.work <= partsBetweenLooks {
		return false
	}
	s.work = 0
	if !s.c.conn.TurnIsOver() {
		return false
	}
	s.next = stage
	s.tracePause(recorder.EventLoop)
	s.c.conn.Later(s.resumeOnLoop)
	return true
}

// continueBlocking gives the rest of a stage to a worker that may wait.
func (s *fetch) continueBlocking(stage fetchStage) {
	s.next = stage
	s.n.workers.Cold.Go(s.runOffLoop)
}

// fromStart begins a stage that visits all parts.
func (s *fetch) fromStart(stage fetchStage) fetchStage {
	s.at, s.work = 0, 0
	return stage
}

// bySize runs a stage that cannot pause: here if it handles few partitions, and otherwise on a
// worker. The stage that it returns runs on the event loop again.
func (s *fetch) bySize(partitions int, stage fetchStage) fetchStage {
	if partitions <= maxPartsAtOnce {
		return stage
	}
	s.next = stage
	s.tracePause(recorder.Worker)
	s.n.computeFor(partitions, s.runOffLoop)
	return nil
}

func (s *fetch) runOnWorker() {
	s.onWorker = true
	if next := s.next(s); next != nil {
		s.onWorker = false
		s.next = next
		s.c.conn.Post(s.resumeOnLoop)
	}
}

// drop ends a fetch whose connection is closed.
func (s *fetch) drop() fetchStage {
	c := s.c
	s.free()
	c.drop()
	return nil
}

func (part *fetchPart) release() {
	part.got.Slice.Release()
	part.got.Slice = vfs.Slice{}
}

func (s *fetch) newPart() *fetchPart {
	last := len(s.spare) - 1
	if last < 0 {
		return fetchParts.Get().(*fetchPart)
	}
	part := s.spare[last]
	s.spare[last] = nil
	s.spare = s.spare[:last]
	return part
}

func (s *fetch) freePart(part *fetchPart) {
	part.release()
	*part = fetchPart{aborted: part.aborted[:0]}
	if len(s.spare) < maxPartsAtOnce {
		s.spare = append(s.spare, part)
	} else {
		fetchParts.Put(part)
	}
}

func (s *fetch) freeParts() {
	for _, part := range slices.Backward(s.parts) { // the next fetch gets them in the same order
		s.freePart(part)
	}
	clear(s.parts)
	s.parts = s.parts[:0]
}

// free returns the fetch to the pool. parked and timer stay as they are, because a late wake-up may
// still use them.
func (s *fetch) free() {
	s.freeParts()
	if cap(s.parts) > 8*maxPartsAtOnce { // a small fetch should not hold the memory of a large one
		s.parts = nil
	}
	s.n = nil
	s.c = nil
	s.onWorker = false
	s.reader = fetchsession.Reader{}
	s.quota = nil
	s.malformed = nil
	s.code = wire.None
	s.session = nil
	s.create = false
	s.lookedUp = false
	s.pass = fetchPass{}
	s.timedOut = false
	s.failedParks = 0
	s.pausedSince = 0
	s.withWorkers = 0
	s.earlyUntil = 0
	s.bucketUntil = 0
	s.throttle = 0
	s.overQuota = false
	s.delayed = false
	fetches.put(s)
}

// fetchMessages is the memory for decoding a request or encoding a response. A fetch holds it only
// meanwhile.
type fetchMessages struct {
	req   wire.FetchRequest
	resp  wire.FetchResponse
	holes []int
}

var smallFetchMessages, largeFetchMessages statePool[fetchMessages]

// messagesFor returns the pool for a message of so many partitions. A message visits all the memory
// of its earlier uses when it is reset, so small fetches do not share theirs with large ones.
func messagesFor(partitions int) *statePool[fetchMessages] {
	if partitions > partsBetweenLooks {
		return &largeFetchMessages
	}
	return &smallFetchMessages
}

func (*fetchMessages) bind() {}
