// Package writepath has the rules that choose how appends reach the disk. It is pure: segment and
// engine report what is appended, and do what the rules say. ARCHITECTURE.md has them as a table.
//
// There are two independent choices. An append goes to the page cache or to buffers (Stream). A flush
// is a write of the journal, which many logs share, or a sync of the log's own file (Budget, Commits).
package writepath

import "github.com/millrace/millrace/internal/storage/threshold"

// OwnAfterLarge is the number of small commits of a single log that sync its files after a large one.
// Under such a load the next large commit would soon write their bytes again.
const OwnAfterLarge = 4

// largestAlone is the most bytes that the journal takes of a single log. For a batch of 64 KiB its
// write costs as much CPU time as a sync of the log's own file.
const largestAlone = 48 << 10

// Commits is the history of the commits of one log.
type Commits struct {
	own int8 // small commits that still sync the files of the log
}

// NoteLarge notes that the log has more new bytes than the journal takes.
func (c *Commits) NoteLarge() { c.own = OwnAfterLarge }

// Journal reports whether the journal takes new bytes that are within its budget. alone means that no
// other log would share the write.
func (c *Commits) Journal(bytes int64, alone bool) bool {
	switch {
	case alone && bytes > threshold.Bytes(largestAlone):
		return false
	case alone && c.own > 0:
		c.own--
		return false
	}
	return true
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

// Continues reports whether direct writes that have begun should go on.
func (s *Stream) Continues() bool { return s.credit > 0 }

// End empties the credit. A debt to lagging readers stays.
func (s *Stream) End() { s.credit, s.ended = min(s.credit, 0), true }
