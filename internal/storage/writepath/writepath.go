// Package writepath has the rules that choose how appends reach the disk. It is pure: segment and
// engine report what is appended, and do what the rules say. ARCHITECTURE.md has them as a table.
//
// There are two independent choices. An append goes to the page cache or to buffers (Stream). A flush
// is a write of the journal, which many logs share, or a sync of the log's own file (Bypasses).
package writepath

import "github.com/millrace/millrace/internal/storage/threshold"

const (
	// MostJournaled is the largest number of new bytes of one log that a commit writes to the journal. The
	// journal writes each byte twice, in full requests. From half a request on, an fsync of the log's own
	// file therefore needs no more IOPS, and half the bandwidth.
	MostJournaled = 128 << 10
	// perSharingLog lowers that limit if few logs share the commit, because it then saves few fsyncs.
	perSharingLog = 48 << 10
	// ManyLogs is a number of logs for which MostJournaled applies.
	ManyLogs = 3
)

// Bypasses reports whether a log syncs its own file instead of using the journal, if it has so many new
// bytes and the commit has so many logs.
func Bypasses(bytes int64, logs int) bool {
	return bytes > threshold.Bytes(min(int64(logs)*perSharingLog, MostJournaled))
}

// SlowFactor multiplies the limits of Bypasses and KeepsBypassing while a disk with this latency in ns is
// behind. A slow disk has few IOPS, so the requests of the file system's own journal make an fsync dearer.
// With the plain limits, partitions that bypass the journal after a stall would never catch up.
func SlowFactor(latency int64) int64 {
	if latency >= 1.5e6 {
		return 2
	}
	return 1
}

// LeastBypass is the size of a commit below which a log always returns to the journal.
const LeastBypass = 32 << 10

// KeepsBypassing reports whether a log takes part in a further round of fsyncs while the disk is
// behind. Its bandwidth is then worth more than on an idle disk. So the limit falls to what the
// disk's IOPS allow, for which its latency in ns is the only sign: 64 KiB for each ms.
//
// The mean with the previous commit of the log counts, because producers with a full pipeline alternate
// between large and small commits.
func KeepsBypassing(bytes, previous, latency int64) bool {
	limit := min(max(latency*(64<<10)/1e6, LeastBypass), MostJournaled)
	return max(bytes, (bytes+previous)/2) > threshold.Bytes(limit)*SlowFactor(latency)
}

// Buffered is the size in bytes from which a batch is worth a place in the buffers, where it takes
// whole blocks.
const Buffered = 2 << 10

// A small batch lowers the credit by smallBatchCost, or by 1/SmallBatches of a full credit if that is
// less.
const (
	SmallBatches   = 16
	smallBatchCost = 8 << 10 // the most that it takes in the buffers
)

// A lagging reader keeps the log in the page cache if it reads at least 1/laggedWeight of what is
// appended. It may pause for largestDebt full credits.
const (
	laggedWeight = 8
	largestDebt  = 16
)

// Stream decides whether a segment writes directly. It keeps a credit in bytes. Large batches raise
// it, and enough credit starts the direct writes. Small batches lower it, because they waste the
// buffers. So do readers that lag behind the buffers, because they would have to read from the disk.
// An empty credit ends the direct writes.
type Stream struct {
	credit int64
	ended  bool // direct writes have ended or were refused before
	extra  bool // it writes directly only because the disk has IOPS to spare
}

// Limits are the sizes of a Stream in bytes.
type Limits struct {
	Batch  int   // size from which a batch counts as large
	Credit int64 // size of a full credit
	// First is the credit for the first start. Later starts need a full one, because appends wait
	// during each end.
	First int64
}

// Append counts a batch, and the bytes that lagging readers have read since the last one. A batch
// that may not wait in a buffer empties the credit. spills means that only the readers keep the
// batch in the page cache.
func (s *Stream) Append(l Limits, bytes int, mayWait bool, lagged int64) (spills bool) {
	if lagged > 0 {
		s.credit = max(s.credit-laggedWeight*lagged, -largestDebt*l.Credit)
	}
	switch {
	case !mayWait:
		s.credit = min(s.credit, 0)
	case bytes >= l.Batch:
		s.credit = min(s.credit+int64(bytes), l.Credit)
		return s.credit < 0
	default:
		s.credit = max(s.credit-min(smallBatchCost, l.Credit/SmallBatches), min(s.credit, 0))
	}
	return false
}

// Starts reports whether direct writes should begin.
func (s *Stream) Starts(l Limits) bool {
	return s.credit == l.Credit || (!s.ended && s.credit >= l.First)
}

// Joins decides whether the stream writes directly beside so many others. batch is the size of its
// current batch, and recent that of its appends in the last one or two seconds. The buffers hold a whole
// disk request for only 16 streams. Further ones would make all writes small, so they use the page cache,
// unless they are so heavy that new pages would be their largest cost, or the disk has IOPS to spare.
func (s *Stream) Joins(others, batch int, recent int64, spareIOPS bool) bool {
	s.extra = others >= 16 && batch < 32<<10 && recent < 3<<20
	return spareIOPS || !s.extra
}

// Continues reports whether direct writes that have begun should go on.
func (s *Stream) Continues(spareIOPS bool) bool { return s.credit > 0 && (spareIOPS || !s.extra) }

// End empties the credit. A debt to lagging readers stays.
func (s *Stream) End() { s.credit, s.ended = min(s.credit, 0), true }
