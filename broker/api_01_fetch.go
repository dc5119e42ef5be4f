package broker

import (
	"errors"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/list"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/node/fetchsession"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/security/quota"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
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
// the consumers of another rack to a replica in their rack (KIP-392).
//
// Missing: replication by brokers of Apache Kafka. A fetch with a replica ID is refused, because
// the brokers of a Millrace cluster replicate over streams of their own.

// A fetch is the state of one fetch request. The event loop takes it from the pool, and open lists
// the partitions, those of the request or of its session. step then reads them all and does one of
// five things:
//
//   - It parks the fetch until records that were acknowledged before it are visible
//     (awaitAcknowledged).
//   - It sends the response, if there are enough bytes, an error, or no time left.
//   - It waits for logs that are not open (awaitLogs). waits counts them; the last one resumes the
//     fetch.
//   - It gives the fetch to a worker (readOffLoop), which reads pages that are not in memory.
//   - It parks the fetch on all its partitions (park). An append, the timer, or the end of the
//     connection ends that. parked.Disarm returns true to one of them, which continues the fetch.
//
// Each of these events posts resume to the event loop, which begins again with step. After the
// worker has read the pages, resume sends the response without another pass.
//
// The event loop of the connection owns the fetch. Only readOffLoop runs elsewhere, and the event
// loop does not touch the fetch meanwhile. The fetch returns to the pool with the response, or when
// a step finds that the connection is closed.
type fetch struct {
	n   *brokerHalf
	c   *call
	req wire.FetchRequest

	resp  wire.FetchResponse
	holes []int
	parts []fetchPart

	byID      bool
	committed bool
	// rack is the client's rack, if a replica there may be nearer than this broker. Otherwise it is
	// empty.
	rack     string
	minBytes int
	maxBytes int
	quota    *quota.Bucket // quota of the client; nil: none
	bytes    int           // bytes read in the last pass
	deadline int64         // end of the client's max wait, in ms on the clock of fetchTimers

	session *fetchsession.Session // nil: the fetch has no session
	create  bool                  // the response starts a new session with these partitions

	parked   replica.Parked
	timer    work.Timer
	timedOut bool
	// early: in the last pass a partition lacked records that were acknowledged before the fetch.
	early bool
	// earlyUntil is the end of the wait for them, on the clock of fetchTimers. 0: it has not begun.
	earlyUntil int64
	// awaitsBucket: the last pass has found no records, and a partition waits for a download.
	awaitsBucket bool
	// bucketUntil is the end of that wait, on the clock of fetchTimers. 0: it has not begun.
	bucketUntil int64
	warm        bool // a worker has read the pages into memory, so the response can be sent
	// readingSince is the start of a wait for the disk, on the clock of recorder.Now. 0: there is none.
	readingSince int64
	waits        atomic.Int32
	link         list.Link[fetch] // list entry in the parked fetches of its client

	// These funcs are created once for each fetch in the pool, so that a request allocates none.
	resumeOnLoop func()
	warmOffLoop  func()
	oneReady     func()
}

// fetchPart is one partition of the fetch.
type fetchPart struct {
	replica.ReadWaiter
	key     fetchsession.Key
	want    fetchsession.Want
	session *fetchsession.Part // nil: the fetch has no session
	p       *replica.Partition
	topic   *replica.Topic
	got     replica.ReadResult
	nearer  int32 // broker ID of a nearer replica for the client; -1: none
	// due is the high watermark that the response has to show, 0 for any. It is -1 before the first
	// read.
	due     int64
	aborted []engine.AbortedTxn
	err     error
}

var fetches statePool[fetch]

// bind sets the funcs of a new fetch. They stay when it returns to the pool.
func (s *fetch) bind() {
	s.resumeOnLoop = s.resume
	s.warmOffLoop = s.readOffLoop
	s.oneReady = s.countReady
	s.parked.Wake = s.post
	s.timer.Fire = s.expire
}

func (n *Node) handleFetch(c *call) {
	s := fetches.get((*fetch).bind)
	s.n, s.c = n.broker, c
	if err := s.req.Decode(c.header.Version, c.body); err != nil {
		s.abort(err)
		return
	}
	s.byID = c.header.Version >= 13
	s.committed = s.req.IsolationLevel == 1
	s.rack = n.broker.otherRack(s.req.RackID)
	s.quota = c.fetchQuota()
	s.maxBytes = quotas.FetchLimit(s.quota, int(min(s.req.MaxBytes, n.broker.limits.fetchMaxBytes)))
	s.minBytes = min(int(s.req.MinBytes), s.maxBytes)
	s.deadline = n.fetchTimers.Now() + int64(s.req.MaxWaitMs)
	code, err := s.open()
	if err != nil {
		s.abort(err)
		return
	}
	if code != wire.None {
		s.refuse(code)
		return
	}
	s.step()
}

// open finds the session of the request and lists the partitions to be read.
func (s *fetch) open() (wire.Code, error) {
	if fetchsession.Requested(&s.req) > maxPartitions {
		return 0, errTooManyPartitions
	}
	cache := s.n.sessions
	switch epoch := s.req.SessionEpoch; {
	case s.c.header.Version < 7:
		s.nameRequested()
	case epoch == fetchsession.FinalEpoch || epoch == fetchsession.InitialEpoch:
		if s.req.SessionID != fetchsession.NoSession {
			cache.End(s.req.SessionID)
		}
		s.create = epoch == fetchsession.InitialEpoch && !fetchsession.HasLongNames(&s.req)
		s.nameRequested()
	default:
		var code wire.Code
		s.session, code = cache.Continue(&s.req, s.byID, s.n.now(), s.reserve, s.add)
		return code, nil
	}
	s.keepNames()
	return wire.None, nil
}

// nameRequested adds the partitions of the request.
func (s *fetch) nameRequested() {
	s.reserve(fetchsession.Requested(&s.req))
	fetchsession.EachRequested(&s.req, func(key fetchsession.Key, want fetchsession.Want) { s.add(key, want, nil) })
}

// reserve allocates the parts, which must not move while they wait.
func (s *fetch) reserve(n int) {
	s.parts = s.parts[:0]
	if cap(s.parts) < n {
		s.parts = make([]fetchPart, 0, n)
	}
}

// add adds a partition. sp is its entry in the session, or nil if the fetch has none.
func (s *fetch) add(key fetchsession.Key, want fetchsession.Want, sp *fetchsession.Part) {
	s.parts = s.parts[:len(s.parts)+1]
	part := &s.parts[len(s.parts)-1]
	part.key = key
	part.want = want
	part.session = sp
	part.p = nil
	part.topic = nil
	part.err = nil
	part.nearer = -1
	part.due = -1
	part.aborted = part.aborted[:0]
	if n := len(s.parts); n == 1 || !part.findAs(&s.parts[n-2]) {
		s.find(part)
	}
}

// findAs is find for a partition of the same topic as an earlier one that the client may read. It
// returns false for any other.
func (part *fetchPart) findAs(earlier *fetchPart) bool {
	if earlier.p == nil || part.key.ID != earlier.key.ID || part.key.Name != earlier.key.Name {
		return false
	}
	part.topic, part.key.Name = earlier.topic, earlier.key.Name
	if part.session != nil {
		part.session.TopicName = earlier.session.TopicName
	}
	part.p, part.err = partitionOf(part.topic, part.key.Index)
	return true
}

// find looks up the topic and the partition. It replaces a topic name in the frame by that of the
// table.
func (s *fetch) find(part *fetchPart) {
	part.topic, part.err = s.n.topic(part.key.Name, part.key.ID, s.byID)
	denied := (part.topic != nil || !s.byID) && !s.mayRead(part)
	if part.topic == nil && denied {
		part.err = wire.TopicAuthorizationFailed
		return
	}
	if part.err != nil {
		if part.session != nil && part.session.TopicName != "" {
			part.err = s.goneSince(part.session)
		}
		return
	}
	if !s.byID {
		part.key.Name = part.topic.Name
	} else if part.session != nil {
		part.session.TopicName = part.topic.Name
	}
	if denied {
		part.err = wire.TopicAuthorizationFailed
		return
	}
	if replicaID := s.replicaID(); replicaID >= 0 {
		part.err = wire.NotLeaderOrFollower
		return
	}
	part.p, part.err = partitionOf(part.topic, part.key.Index)
}

// mayRead reports whether the client may read a topic. Brokers of Apache Kafka need the right to
// act for the cluster.
func (s *fetch) mayRead(part *fetchPart) bool {
	if s.c.hasAuthorizer() && s.replicaID() >= 0 {
		return s.c.allowedOnCluster(meta.OpClusterAction)
	}
	return s.c.mayUse(part.topic, part.key.Name, mayRead)
}

// goneSince returns the error for a session's topic ID that was valid before (KIP-516). The topic
// was deleted, or another topic has its name now.
func (s *fetch) goneSince(sp *fetchsession.Part) error {
	if t := s.n.table.Topic(sp.TopicName); t != nil {
		if _, exists := t.Partition(sp.Index); exists {
			return wire.InconsistentTopicID
		}
	}
	return wire.UnknownTopicOrPartition
}

func (s *fetch) replicaID() int32 {
	if s.c.header.Version >= 15 {
		return s.req.ReplicaState.ReplicaID
	}
	return s.req.ReplicaID
}

// keepNames keeps the frame if the response needs a name in it, which is that of an unknown topic.
func (s *fetch) keepNames() {
	if s.byID {
		return
	}
	for i := range s.parts {
		if s.parts[i].topic == nil {
			s.c.keep()
			if err := s.req.Decode(s.c.header.Version, s.c.body); err != nil {
				panic("broker: a request that was decoded does not decode again: " + err.Error())
			}
			s.nameRequested()
			return
		}
	}
}

// step reads the partitions. Then it sends the response, parks the fetch, or leaves it to a worker.
// It runs on the event loop.
func (s *fetch) step() {
	for range 4 {
		wait, cold, ready := s.read(false)
		switch {
		case wait > 0:
			s.traceDiskWait()
			s.awaitLogs(wait)
			return
		case cold:
			s.traceDiskWait()
			s.n.workers.Cold.Go(s.warmOffLoop)
			return
		case s.early:
			if s.awaitAcknowledged() {
				return
			}
			continue
		case ready || s.timedOut || s.n.stopping.Load() || s.n.parkedParts.Load()+int64(len(s.parts)) > maxParkedParts:
			s.respond()
			return
		}
		if s.park() {
			return
		}
	}
	s.respond() // the partitions grow faster than the fetch can be parked, so there is data to send
}

// resume continues the fetch after any wait. It runs on the event loop.
func (s *fetch) resume() {
	s.unpark()
	if s.readingSince != 0 {
		s.c.reply.Trace.Disk += recorder.Now() - s.readingSince
		s.readingSince = 0
	}
	if s.c.conn.Closed() {
		s.drop()
		return
	}
	warm := s.warm
	switch s.warm = false; {
	case warm && !s.early:
		s.respond()
	case warm && s.awaitAcknowledged():
	default:
		s.step()
	}
}

func (s *fetch) post() { s.c.conn.Post(s.resumeOnLoop) }

// read makes one pass over the partitions. wait is the number of logs that are not open, cold
// reports pages that are not in memory, and ready reports that the response need not wait for more
// data.
func (s *fetch) read(block bool) (wait int, cold, ready bool) {
	s.release()
	left, minOne := s.maxBytes, true
	s.early = false
	missing, downloads := 0, false
	o := replica.ReadOptions{Committed: s.committed, Block: block, Followers: s.c.header.Version >= 11}
	for i := range s.parts {
		part := &s.parts[i]
		if part.p == nil {
			if isMissing(part.err) {
				missing++
			} else {
				ready = true
			}
			continue
		}
		o.Offset = part.want.Offset
		o.LeaderEpoch = part.want.LeaderEpoch
		o.LastFetchedEpoch = part.want.LastFetchedEpoch
		o.MaxBytes, o.MinOne = min(int(part.want.MaxBytes), left), minOne
		part.nearer = -1
		if s.rack != "" {
			part.nearer = part.p.Preferred(s.rack, o.Offset)
		}
		if part.nearer >= 0 { // the client gets the address of the nearer replica and no records
			o.MaxBytes = 0
			o.MinOne = false
			ready = true
		}
		part.err = part.p.Read(&o, &part.got)
		if part.p.Isolated() {
			part.err = refuseAtLogEnd(o.Offset, &part.got, part.err)
		}
		part.aborted = part.aborted[:0]
		if part.err == nil && s.committed && part.got.Slice.Length > 0 {
			if part.aborted, part.err = part.p.AbortedIn(part.aborted, o.Offset, &part.got); part.err != nil {
				part.release() // a partition with an error has no records in the response
			}
		}
		n := part.got.Slice.Length
		switch {
		case part.err == nil:
		case isWait(part.err):
			wait++
			continue
		case isCold(part.err):
			cold = true
			continue
		case isRemote(part.err):
			part.err, downloads = nil, true
			continue
		default:
			part.err, ready = part.p.Lost(part.err), true
			continue
		}
		if part.got.DivergingEpoch >= 0 {
			ready = true
		}
		s.checkDue(part, o.MaxBytes)
		if n == 0 {
			continue
		}
		s.bytes += n
		left = max(left-n, 0)
		minOne = false
		if s.bytes < s.minBytes && (part.got.Remote || part.p.Log().SegmentEnd(o.Offset) < part.got.Bound) {
			// The rest of the data lies in the next segment, which a slice cannot include.
			ready = true
		}
	}
	if s.awaitsBucket = downloads && s.bytes == 0; s.awaitsBucket {
		s.extendForBucket()
		return wait, cold, ready
	}
	// A client whose topic was deleted continues to fetch it, without a pause between its fetches.
	// So this error alone does not end the wait for the other partitions. After every other error
	// the client has to react, for example to find the leader or an offset.
	return wait, cold, ready || s.req.MaxWaitMs <= 0 || s.bytes >= s.minBytes || missing == len(s.parts)
}

func isMissing(err error) bool {
	return err == wire.UnknownTopicOrPartition || err == wire.UnknownTopicID
}

// awaitLogs resumes the fetch when n logs are open. It runs on the event loop.
func (s *fetch) awaitLogs(n int) {
	s.waits.Store(int32(n))
	for i := range s.parts {
		if part := &s.parts[i]; part.p != nil && isWait(part.err) {
			part.p.WhenReady(s.oneReady)
		}
	}
}

func (s *fetch) countReady() {
	if s.waits.Add(-1) == 0 {
		s.post()
	}
}

// readOffLoop reads the partitions again and may wait for the disk. It brings the pages into
// memory. It runs on a worker, which owns the fetch meanwhile.
func (s *fetch) readOffLoop() {
	wait, _, _ := s.read(true)
	s.warm = wait == 0 // otherwise a log has closed its files meanwhile, and step waits for it
	s.post()
}

// release releases the slices of the last pass.
func (s *fetch) release() {
	for i := range s.parts {
		s.parts[i].release()
	}
	s.bytes = 0
}

func (part *fetchPart) release() {
	part.got.Slice.Release()
	part.got.Slice = vfs.Slice{}
}

// respond sends the response. It runs on the event loop.
func (s *fetch) respond() {
	throttle, empty := s.c.chargeFetch(s.quota, s.bytes)
	if empty {
		s.respondEmpty(throttle)
		return
	}
	s.resp.Default()
	s.resp.ThrottleTimeMs = throttle
	if s.create && len(s.parts) > 0 {
		s.startSession()
	}
	if s.session == nil {
		for i := range s.parts {
			s.addPartition(&s.parts[i])
		}
	} else {
		s.resp.SessionID = s.session.ID()
		if code := s.session.Respond(s.req.SessionEpoch, s.addChanged); code != wire.None {
			s.release()
			s.refuse(code)
			return
		}
	}
	s.count()
	c := s.c
	r := c.begin()
	r.Buf, s.holes = s.resp.Append(c.header.Version, r.Buf, s.holes[:0])
	hole := 0
	for i := range s.parts {
		if got := &s.parts[i].got; got.Slice.Length > 0 {
			r.Insert(s.holes[hole], got.Slice)
			hole++
			got.Slice = vfs.Slice{} // the reply owns the slice now
		}
	}
	s.free()
	c.send()
}

// startSession creates a session from the partitions of a full fetch, if the cache has room.
func (s *fetch) startSession() {
	sn := fetchsession.New(len(s.parts), s.byID, s.n.now())
	for i := range s.parts {
		part := &s.parts[i]
		part.session = sn.Put(part.key, part.want)
		if s.byID && part.topic != nil {
			part.session.TopicName = part.topic.Name
		}
	}
	if s.n.sessions.Add(sn, s.n.now()) {
		s.resp.SessionID = sn.ID()
	}
}

// respondEmpty responds to a client that is over its quota. throttle is in ms. A session stays as
// it is, and a new one is not created.
func (s *fetch) respondEmpty(throttle int32) {
	s.trace(wire.None)
	s.release()
	s.resp.Default()
	s.resp.ThrottleTimeMs = throttle
	if s.session != nil {
		s.resp.SessionID = s.session.ID()
	}
	c := s.c
	r := c.begin()
	r.Buf, s.holes = s.resp.Append(c.header.Version, r.Buf, s.holes[:0])
	s.free()
	c.send()
}

// addChanged adds the partitions of a session that have changed since the last response.
func (s *fetch) addChanged() {
	for i := range s.parts {
		part := &s.parts[i]
		sp, now := part.session, part.reported()
		if part.err == nil && part.got.Slice.Length == 0 && part.got.DivergingEpoch < 0 && part.nearer < 0 && sp.Reported == now {
			continue
		}
		sp.Reported = now
		s.addPartition(part)
		if part.got.Slice.Length > 0 {
			s.session.Rotate(sp)
		}
	}
}

// reported returns the state of the partition as the response shows it.
func (part *fetchPart) reported() fetchsession.Reported {
	if part.err != nil { // the partition is reported again when the error is gone
		return fetchsession.Reported{HighWatermark: -1, LogStart: -1}
	}
	return fetchsession.Reported{HighWatermark: part.got.HighWatermark, LogStart: part.got.LogStart}
}

// addPartition adds a partition to the response. Consecutive partitions of a topic share one entry.
func (s *fetch) addPartition(part *fetchPart) {
	var t *wire.FetchResponseTopic
	if n := len(s.resp.Topics); n > 0 {
		if last := &s.resp.Topics[n-1]; last.Name == part.key.Name && last.TopicID == part.key.ID {
			t = last
		}
	}
	if t == nil {
		t = s.resp.AddTopic()
		t.Name, t.TopicID = part.key.Name, part.key.ID
	}
	if part.session != nil && s.create {
		part.session.Reported = part.reported()
	}
	rp := t.AddPartition()
	rp.Index = part.key.Index
	rp.HighWatermark = -1
	rp.LastStableOffset = -1
	rp.LogStartOffset = -1
	if part.p != nil {
		rp.HighWatermark = part.got.HighWatermark
		rp.LastStableOffset = part.got.LastStable
		rp.LogStartOffset = part.got.LogStart
	}
	if (s.committed && part.err == nil) || (part.p == nil && part.err != wire.InconsistentTopicID) {
		rp.AbortedTransactions = []wire.FetchResponseAbortedTransaction{} // empty, not null
	}
	if part.err != nil {
		rp.ErrorCode = s.codeOf(part.err)
		s.explain(rp, part)
		return
	}
	rp.PreferredReadReplica = part.nearer
	if part.got.DivergingEpoch >= 0 {
		rp.DivergingEpoch = &wire.FetchResponseEpochEnd{Epoch: part.got.DivergingEpoch, EndOffset: part.got.DivergingEnd}
	}
	for _, a := range part.aborted {
		rp.AbortedTransactions = append(rp.AbortedTransactions, wire.FetchResponseAbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
	}
	rp.RecordsSize = int32(part.got.Slice.Length)
}

// codeOf converts the error of a partition to an error code for this client.
func (s *fetch) codeOf(err error) wire.Code {
	switch code := codeOf(err); {
	case errors.Is(err, replica.ErrDamaged):
		// Clients report this code to the application and retry after others.
		return wire.CorruptMessage
	case code == wire.KafkaStorageError && s.c.header.Version <= 5:
		// Older clients do not know the code and would not look for the leader.
		return wire.NotLeaderOrFollower
	default:
		return code
	}
}

// explain adds the address of the leader, if that is another broker (KIP-951).
func (s *fetch) explain(rp *wire.FetchResponsePartition, part *fetchPart) {
	if part.topic == nil || (rp.ErrorCode != wire.NotLeaderOrFollower && rp.ErrorCode != wire.FencedLeaderEpoch) {
		return
	}
	h, ok := s.n.leaderOf(part.topic, rp.Index, s.c.conn)
	if !ok {
		return
	}
	rp.CurrentLeader = &wire.FetchResponseLeader{LeaderID: h.id, LeaderEpoch: h.epoch}
	if h.host == "" {
		return
	}
	for i := range s.resp.NodeEndpoints {
		if s.resp.NodeEndpoints[i].NodeID == h.id {
			return
		}
	}
	e := s.resp.AddNodeEndpoint()
	e.NodeID = h.id
	e.Host = h.host
	e.Port = h.port
	e.Rack = wire.StrOrNull(h.rack)
}

// refuse responds to the whole fetch with an error code.
func (s *fetch) refuse(code wire.Code) {
	s.n.metrics.fetchErrors.add(code)
	sessionID := s.resp.SessionID
	s.resp.Default()
	s.resp.ErrorCode = code
	if code == wire.InvalidFetchSessionEpoch && s.session != nil {
		s.resp.SessionID = sessionID
	}
	c := s.c
	r := c.begin()
	r.Buf, s.holes = s.resp.Append(c.header.Version, r.Buf, s.holes[:0])
	s.free()
	c.send()
}

func (s *fetch) abort(err error) {
	c := s.c
	s.free()
	c.fail(err)
}

// drop ends a fetch whose connection is closed.
func (s *fetch) drop() {
	s.release()
	c := s.c
	s.free()
	c.drop()
}

// free returns the fetch to the pool, unless it is much larger than usual.
func (s *fetch) free() {
	if len(s.parts) > 4096 {
		return
	}
	for i := range s.parts {
		part := &s.parts[i]
		part.key = fetchsession.Key{}
		part.session = nil
		part.p = nil
		part.topic = nil
		part.err = nil
	}
	s.n = nil
	s.c = nil
	s.parts = s.parts[:0]
	s.bytes = 0
	s.session = nil
	s.quota = nil
	s.rack = ""
	s.create = false
	s.timedOut = false
	s.warm = false
	s.earlyUntil = 0
	s.bucketUntil = 0
	fetches.put(s)
}
