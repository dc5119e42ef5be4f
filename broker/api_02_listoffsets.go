package broker

import (
	"slices"

	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/cluster/barrier"
	copying "github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// ListOffsets, versions 1-11: look-ups by time and by every special timestamp. A worker continues
// the request if it needs a log that is not open, or pages that are not in memory. Only a look-up by
// time opens an idle log. The request first waits for the flush of records that were acknowledged
// before it (package barrier).
//
// A look-up by time in a tiered topic may need objects of the bucket. The request is repeated while
// they are downloaded, and such a partition gets REQUEST_TIMED_OUT at the end of its time.

func (n *Node) handleListOffsets(c *call) {
	s := &listOffsets{n: n, c: c, isOwnClient: copying.IsOwnClient(c.header.ClientID)}
	c.decodeBySize(func() error { return s.req.Decode(c.header.Version, c.body) }, s.begin)
}

// begin runs on the event loop.
func (s *listOffsets) begin() {
	count := 0
	for i := range s.req.Topics {
		count += max(len(s.req.Topics[i].Partitions), 1)
	}
	if count > lookOnLoop {
		s.findOnWorker()
		return
	}
	s.find(false)
}

// lookOnLoop is the number of partitions that an event loop looks up for one request. Larger
// requests go to a worker.
const lookOnLoop = 1000

type listOffsets struct {
	n    *Node
	c    *call
	req  wire.ListOffsetsRequest
	resp wire.ListOffsetsResponse
	// isOwnClient means that a link or a backup has sent the request.
	isOwnClient bool
	// The current pass continues at req.Topics[topic].Partitions[part]. asked counts how often the
	// request names each partition, and downloads means that a partition waits for the bucket.
	topic, part int
	asked       map[partKey]int
	downloads   bool
	// barrier has the partitions of the current pass whose high watermark is about to move.
	barrier *barrier.Barrier
	waited  bool // the request has waited for a barrier

	// located has the records that earlier passes have found, so that the cache need not hold the
	// parts of all partitions at once.
	located  map[partKey]replica.Located
	firstTry int64 // time of the first try, on the clock of fetchTimers; 0: no pass has needed the bucket
	timer    work.Timer
}

// refusedTwice marks a partition that the request names more than once. It gets one entry in the
// response.
const refusedTwice = -1

// maxTimeSearches limits the requests that search by time on workers. A search may decompress a
// batch for seconds, so the other half of the workers for cold reads stays free for fetches.
const maxTimeSearches = 8

// findOnWorker begins a pass that may block.
func (s *listOffsets) findOnWorker() {
	byTime := func(p wire.ListOffsetsRequestPartition) bool {
		return p.Timestamp >= 0 || p.Timestamp == replica.MaxTimestamp
	}
	if !slices.ContainsFunc(s.req.Topics, func(t wire.ListOffsetsRequestTopic) bool { return slices.ContainsFunc(t.Partitions, byTime) }) {
		s.n.workers.Cold.Go(func() { s.find(true) })
		return
	}
	searches := &s.n.broker.timeSearches
	searches.Acquire(func() {
		s.n.workers.Cold.Go(func() {
			defer searches.Release()
			s.find(true)
		})
	})
}

// find begins a pass over the partitions. It runs on a worker if block is set.
func (s *listOffsets) find(block bool) {
	s.resp.Default()
	s.barrier = new(barrier.Barrier)
	s.topic, s.part = 0, 0
	s.asked, s.downloads = map[partKey]int{}, false
	for i := range s.req.Topics {
		t := &s.req.Topics[i]
		for j := range t.Partitions {
			s.asked[partKey{name: t.Name, index: t.Partitions[j].Index}]++
		}
	}
	s.continuePass(block)
}

// continuePass looks partitions up until the turn of the event loop is over. A look-up by time
// verifies and searches a batch, so the number of partitions does not tell the cost.
func (s *listOffsets) continuePass(block bool) {
	for s.topic < len(s.req.Topics) {
		t := &s.req.Topics[s.topic]
		if s.part == 0 {
			s.addTopic(t)
		}
		if s.part < len(t.Partitions) && !s.addPartition(t.Name, &t.Partitions[s.part], block) {
			s.findOnWorker()
			return
		}
		if s.part++; s.part >= len(t.Partitions) {
			s.topic, s.part = s.topic+1, 0
		}
		if !block && s.topic < len(s.req.Topics) && s.c.conn.TurnIsOver() {
			s.c.conn.Later(func() { s.continuePass(false) })
			return
		}
	}
	s.endPass()
}

// addTopic adds a topic to the response. If the client may not describe it, addTopic also adds all
// its partitions, and moves the pass behind them.
func (s *listOffsets) addTopic(t *wire.ListOffsetsRequestTopic) {
	rt := s.resp.AddTopic()
	rt.Name = t.Name
	if s.c.allowed(meta.OpDescribe, meta.ACLTopic, t.Name) {
		return
	}
	for j := range t.Partitions {
		rp := rt.AddPartition()
		rp.Index, rp.ErrorCode = t.Partitions[j].Index, wire.TopicAuthorizationFailed
		rp.Offset = notFound.Offset
		rp.Timestamp = notFound.Timestamp
		rp.LeaderEpoch = notFound.LeaderEpoch
	}
	s.part = len(t.Partitions)
}

// addPartition adds a partition to the last topic of the response. It returns false if it would have
// to wait and block is not set.
func (s *listOffsets) addPartition(topic string, p *wire.ListOffsetsRequestPartition, block bool) bool {
	key := partKey{name: topic, index: p.Index}
	times := s.asked[key]
	if times == refusedTwice {
		return true
	}
	rp := s.resp.Topics[len(s.resp.Topics)-1].AddPartition()
	rp.Index = p.Index
	if times > 1 {
		rp.ErrorCode = wire.InvalidRequest
		s.asked[key] = refusedTwice
		return true
	}
	at, known := s.located[key]
	var err error
	if !known {
		at, err = s.one(topic, p, block)
	}
	if isRemote(err) {
		s.downloads, err = true, wire.RequestTimedOut
	}
	if err != nil && (isCold(err) || isWait(err)) && !block {
		return false
	}
	rp.Offset = at.Offset
	rp.Timestamp = at.Timestamp
	rp.LeaderEpoch = at.LeaderEpoch
	rp.ErrorCode = readCodeOf(err)
	if rp.ErrorCode == wire.OffsetNotAvailable && s.c.header.Version < 5 {
		rp.ErrorCode = wire.LeaderNotAvailable // older clients do not know the code
	}
	return true
}

// endPass sends the response, unless the request has to wait for a flush or for the bucket.
func (s *listOffsets) endPass() {
	if s.barrier.Needed() {
		s.waited = true
		s.barrier.Wait(s.n.fetchTimers.Of(s.c.conn.Loop()), s.n.now(), func() { s.c.conn.Post(s.begin) })
		return
	}
	if s.downloads && s.repeatLater() {
		return
	}
	s.c.respond(func(dst []byte) []byte { return s.resp.Append(s.c.header.Version, dst) })
}

// repeatLater has find run again after a pause that grows with the wait. It returns false if the
// time of the request is over.
func (s *listOffsets) repeatLater() bool {
	now, limit := s.n.fetchTimers.Now(), int64(s.req.TimeoutMs)
	if limit <= 0 {
		limit = s.n.config.Int64("remote.list.offsets.request.timeout.ms")
	}
	if s.firstTry == 0 {
		s.firstTry, s.located = now, map[partKey]replica.Located{}
		s.timer.Fire = func() { s.c.conn.Post(s.repeat) }
	}
	waited := now - s.firstTry
	if waited >= limit || s.n.broker.stopping.Load() {
		return false
	}
	for i := range s.resp.Topics {
		for _, rp := range s.resp.Topics[i].Partitions {
			if rp.ErrorCode == wire.None && rp.Timestamp >= 0 {
				key := partKey{name: s.resp.Topics[i].Name, index: rp.Index}
				s.located[key] = replica.Located{Offset: rp.Offset, Timestamp: rp.Timestamp, LeaderEpoch: rp.LeaderEpoch}
			}
		}
	}
	s.n.fetchTimers.Of(s.c.conn.Loop()).Add(&s.timer, min(5+waited/8, 200, limit-waited))
	return true
}

// repeat runs on the event loop.
func (s *listOffsets) repeat() {
	if s.c.conn.Closed() {
		s.c.drop()
		return
	}
	s.findOnWorker()
}

// minVersion has the first version of the API that knows each special timestamp.
var minVersion = map[int64]int16{
	replica.LatestTimestamp: 1, replica.EarliestTimestamp: 1, replica.MaxTimestamp: 7, replica.EarliestLocalTimestamp: 8,
	replica.LatestTieredTimestamp: 9, replica.EarliestPendingUpload: 11,
}

var notFound = replica.Located{Offset: -1, Timestamp: -1, LeaderEpoch: -1}

func (s *listOffsets) one(topic string, rp *wire.ListOffsetsRequestPartition, block bool) (replica.Located, error) {
	if since, special := minVersion[rp.Timestamp]; rp.Timestamp < 0 && (!special || s.c.header.Version < since) {
		return notFound, wire.UnsupportedVersion
	}
	p, err := partitionNamed(s.n.broker.table, topic, rp.Index)
	if err != nil {
		return notFound, err
	}
	if !block && !s.c.client.node && p.AppendIsLong(0) { // OffsetFor would wait for the lock
		return notFound, replica.ErrWait
	}
	for {
		at, err := s.offsetIn(p, rp, block)
		if !block || !isWait(err) || s.n.broker.stopping.Load() {
			return at, p.Lost(err)
		}
		p.Log().Await(nil)
	}
}

func (s *listOffsets) offsetIn(p *replica.Partition, rp *wire.ListOffsetsRequestPartition, block bool) (replica.Located, error) {
	// Another node asks for the lags of its groups. It must not wait, because the responses to ISR
	// changes on its link would wait, too. It reads no records, so it may learn the end early.
	node, readsEnd := s.c.client.node, rp.Timestamp >= replica.LatestTimestamp || rp.Timestamp == replica.MaxTimestamp
	if readsEnd && !node && !s.waited {
		if err := s.barrier.Add(p); isWait(err) { // OffsetFor finds the other errors, in Kafka's order
			return notFound, err
		}
	}
	at, err := p.OffsetFor(rp.Timestamp, rp.CurrentLeaderEpoch, s.req.IsolationLevel == 1, block)
	if node && err == nil && rp.Timestamp == replica.LatestTimestamp && s.req.IsolationLevel == 0 {
		at.Offset = max(at.Offset, p.Acknowledged())
	}
	if s.isOwnClient && err == nil && rp.Timestamp == replica.EarliestTimestamp {
		// Only copies state a leader epoch here, so other commands always get the true start.
		return reportLosses(p, at, s.req.IsolationLevel != copying.KnowsFillers && rp.CurrentLeaderEpoch >= 0)
	}
	return at, err
}
