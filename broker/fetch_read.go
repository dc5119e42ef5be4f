package broker

import (
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// fetchPass has the results of one pass over the partitions of a fetch.
type fetchPass struct {
	bytes   int
	kept    int // parts before fetch.at that have not become quiet; they are at the front
	unready int // logs that are not open
	missing int // partitions that do not exist
	// urgent means that the response must not wait for more bytes, because the client has to react.
	urgent bool
	// early means that a partition lacks records that were acknowledged before the fetch arrived.
	early         bool
	downloads     bool // a partition waits for a download
	hasLastFiller bool // a partition has a filler at the end of its log
}

// awaitsBucket reports whether the pass has found no records, and a download will bring some.
func (p *fetchPass) awaitsBucket() bool { return p.downloads && p.bytes == 0 }

// maxWorkerRead is the number of bytes after which a worker gives a pass back to the event loop.
// There are many more such workers than cores, so they must not verify whole responses from the
// page cache.
const maxWorkerRead = 1 << 20

// read makes a pass over the partitions. From one that needs the disk, or has too many bytes to
// verify, a worker continues it.
func (s *fetch) read() fetchStage {
	for before := s.pass.bytes; s.at < len(s.parts); s.at++ {
		part := s.parts[s.at]
		if s.onWorker && s.pass.bytes-before >= maxWorkerRead {
			return (*fetch).read
		}
		if s.yields((*fetch).read, part) {
			return nil
		}
		if again := s.readPart(part); again {
			return s.repeatPart(part)
		}
	}
	return (*fetch).decide
}

// repeatPart continues the pass at the same part: on a worker if its records are not in memory, and
// otherwise when its files are open.
func (s *fetch) repeatPart(part *fetchPart) fetchStage {
	s.traceDiskWait(part.p)
	if isCold(part.err) {
		s.continueBlocking((*fetch).read)
		return nil
	}
	s.next = (*fetch).read
	s.unready.Store(1)
	part.p.WhenReady(s.oneReady)
	return nil
}

// waitsForEachLog reports whether the pass pauses at a part whose files are closed. Usually a fetch
// opens the files of all parts in parallel, and then begins a new pass. But while opening one old
// segment evicts another, no pass might find all of them open.
func (s *fetch) waitsForEachLog() bool {
	return s.n.openLogs.Evictions() != s.evictionsBefore && !s.c.conn.Closed()
}

// readPart reads one partition and adds it to the pass, unless the read must be repeated. A
// partition that becomes quiet leaves the fetch.
func (s *fetch) readPart(part *fetchPart) (again bool) {
	switch {
	case part.p != nil:
		maxBytes := s.readReplica(part)
		if !s.onWorker && (isCold(part.err) || (isWait(part.err) && s.waitsForEachLog())) {
			return true
		}
		if s.becomesQuiet(part) {
			s.freePart(part)
			return false
		}
		s.addToPass(part, maxBytes)
	case isMissing(part.err):
		s.pass.missing++
	default:
		s.pass.urgent = true
	}
	s.parts[s.pass.kept] = part
	s.pass.kept++
	return false
}

func isMissing(err error) bool {
	return err == wire.UnknownTopicOrPartition || err == wire.UnknownTopicID
}

// readReplica sets the results of a part, and returns the limit of the read.
func (s *fetch) readReplica(part *fetchPart) (maxBytes int) {
	o := replica.ReadOptions{
		Offset:           part.want.Offset,
		LeaderEpoch:      part.want.LeaderEpoch,
		LastFetchedEpoch: part.want.LastFetchedEpoch,
		MaxBytes:         min(int(part.want.MaxBytes), max(s.maxBytes-s.pass.bytes, 0)),
		MinOne:           s.pass.bytes == 0,
		Committed:        s.reader.Committed,
		Followers:        s.reader.Followers,
		Block:            s.onWorker,
	}
	part.nearer = -1
	if s.reader.Rack != "" {
		part.nearer = part.p.Preferred(s.reader.Rack, o.Offset)
	}
	if part.nearer >= 0 { // the client gets the address of the nearer replica and no records
		o.MaxBytes = 0
		o.MinOne = false
		s.pass.urgent = true
	}
	part.release()
	part.err = part.p.Read(&o, &part.got)
	s.skipFillers(part, &o)
	if part.p.Isolated() || s.readsOutOfSync(part) {
		part.err = refuseAtLogEnd(part.want.Offset, &part.got, part.err)
	}
	part.aborted = part.aborted[:0]
	if part.err == nil && o.Committed && part.got.Slice.Length > 0 {
		if part.aborted, part.err = part.p.AbortedIn(part.aborted, o.Offset, &part.got); part.err != nil {
			part.release() // a partition with an error has no records in the response
		}
	}
	return o.MaxBytes
}

// becomesQuiet reports whether the session has stopped listing a partition that was just read.
func (s *fetch) becomesQuiet(part *fetchPart) bool {
	return part.session != nil && !part.hasNews() && part.want.Offset == part.got.HighWatermark &&
		s.session.Quiet(s.epoch, part.session, part.p, &part.got, s.arrived)
}

// hasNews reports whether a response has the partition even if its watermarks are the same as before.
func (part *fetchPart) hasNews() bool {
	return part.err != nil || part.got.Slice.Length > 0 || part.got.DivergingEpoch >= 0 || part.nearer >= 0
}

// addToPass counts the result of a read whose limit was maxBytes.
func (s *fetch) addToPass(part *fetchPart, maxBytes int) {
	pass := &s.pass
	switch {
	case part.err == nil:
	case isWait(part.err):
		pass.unready++
		return
	case isRemote(part.err):
		part.err = nil
		pass.downloads = true
		return
	default:
		part.err = part.p.Lost(part.err)
		pass.urgent = true
		return
	}
	if part.got.DivergingEpoch >= 0 {
		pass.urgent = true
	}
	s.checkDue(part, maxBytes)
	if part.isUncounted {
		return
	}
	n := part.got.Slice.Length
	pass.bytes += n
	s.work += n / bytesLikeAPart
	if n > 0 && pass.bytes < s.minBytes && (part.got.Remote || part.p.Log().SegmentEnd(part.want.Offset) < part.got.Bound) {
		// The rest of the data lies in the next segment, which a slice cannot include.
		pass.urgent = true
	}
}

// maxFailedParks ends the attempts to park a fetch whose partitions grow faster than that takes.
const maxFailedParks = 4

// decide ends a pass with the response or with a wait.
func (s *fetch) decide() fetchStage {
	clear(s.parts[s.pass.kept:])
	s.parts = s.parts[:s.pass.kept]
	if s.pass.awaitsBucket() {
		s.extendForBucket()
	}
	switch {
	case s.pass.unready > 0:
		s.unready.Store(1)
		return s.fromStart((*fetch).awaitLogs)
	case s.pass.early:
		return (*fetch).awaitAcknowledged
	case s.isComplete() || s.timedOut || s.n.stopping.Load() || s.failedParks >= maxFailedParks:
		return (*fetch).respond
	case !s.hasRoomToPark():
		s.delayed = s.pass.bytes == 0
		return (*fetch).respond
	}
	return (*fetch).park
}

// isComplete reports whether the response need not wait for more bytes.
func (s *fetch) isComplete() bool {
	if s.pass.urgent || s.pass.awaitsBucket() {
		return s.pass.urgent
	}
	// A client whose topic was deleted continues to fetch it, without a pause between its fetches.
	// So this error alone does not end the wait for the other partitions. After every other error
	// the client has to react, for example to find the leader or an offset.
	return !s.mayWait || s.pass.bytes >= s.minBytes || s.pass.missing == s.partitions
}
