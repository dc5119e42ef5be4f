package writepath

// Buffered is the size in bytes from which a batch is worth a place in the buffers, where it takes
// whole blocks.
const Buffered = 2 << 10

// A small batch lowers the credit by smallBatchCost, or by 1/SmallBatches of a full credit if that is
// less.
const (
	SmallBatches   = 16
	smallBatchCost = 8 << 10 // the most that it takes in the buffers
)

// Path is the way of an append to its file.
type Path uint8

const (
	// Cached is a write into the page cache.
	Cached Path = iota
	// Direct is a copy into the write buffers, from which a later write bypasses the page cache. It saves
	// CPU time, but a reader that lags behind the buffers reads from the disk. So it is for disks that
	// are or may be fast.
	Direct
	// Held is a copy into the write buffers, from which write-back copies it into the page cache. It is
	// for two cases on a limited disk, in which the kernel would write dirty pages at the wrong time:
	//   - Many light logs. The kernel writes all their pages at once after 30 s, with a request for each file.
	//   - Streams while the disk is congested. Each fsync would also write the appends that belong to the next one.
	Held
)

// Crowd is the number of logs with appends from which a limited disk stalls if the kernel writes all
// their dirty pages at once. XFS still writes its metadata in a burst, which delays 2,000 busy logs on
// 500 IOPS by 0.4 s.
const Crowd = 32

// A log with more than so many bytes in one or two seconds is not light. A limited disk cannot have many
// such logs, and in the buffers their bytes would stay between the others until the next checkpoint.
const mostLight = 1 << 20

// Stream chooses the Path of a segment. It keeps a credit in bytes. Large batches raise it, and enough
// credit starts the direct writes. Small batches lower it, because they waste the buffers. An empty
// credit ends the direct writes.
type Stream struct {
	credit    int64
	ended     bool  // direct writes have ended or were refused before
	rest      uint8 // ticks until it may be held again
	congested uint8 // ticks for which the disk still counts as congested
}

// Limits are the sizes of a Stream in bytes.
type Limits struct {
	Batch  int   // size from which a batch counts as large
	Credit int64 // size of a full credit
	// First is the credit for the first start. Later starts need a full one, because appends wait
	// during each end.
	First int64
}

// Append describes a batch and its log.
type Append struct {
	Bytes   int
	MayWait bool  // the batch may stay in a buffer until its flush
	Recent  int64 // bytes that the segment has got in the last one or two seconds
	Crowded bool  // at least Crowd logs of the disk get appends
}

// Next counts a batch, and returns the path that the segment should take after its present one, is.
// A change between Direct and Held goes through Cached.
func (s *Stream) Next(l Limits, d Disk, a Append, is Path) Path {
	switch {
	case !a.MayWait:
		s.credit, s.rest = 0, restTicks
	case a.Bytes >= l.Batch:
		s.credit = min(s.credit+int64(a.Bytes), l.Credit)
	default:
		s.credit = max(s.credit-min(smallBatchCost, l.Credit/SmallBatches), 0)
	}
	if d.Congested {
		s.congested = restTicks
	}
	streams, light := s.credit > 0, a.Recent <= 2*mostLight
	if is == Cached { // a path is harder to begin than to continue
		streams, light = s.credit == l.Credit || (!s.ended && s.credit >= l.First), a.Recent <= mostLight
	}
	next := Cached
	switch {
	case streams && (!d.Limited || (d.MayBeLocal && is != Held)):
		next = Direct
	case d.Limited && s.rest == 0 && ((a.Crowded && light) || (s.congested > 0 && streams)):
		next = Held
	}
	if is != Cached && next != is {
		return Cached
	}
	return next
}

// restTicks limits how often a segment leaves Held, because its appends wait for that.
const restTicks = 2

// End notes that the segment leaves a path, or could not begin it.
func (s *Stream) End(path Path) { *s = Stream{ended: s.ended || path == Direct, rest: restTicks} }

// Tick is called about once a second.
func (s *Stream) Tick() {
	s.rest = max(s.rest, 1) - 1
	s.congested = max(s.congested, 1) - 1
}
