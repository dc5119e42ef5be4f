// Package writepath has the rules that choose how appends reach the disk. It is pure: segment and
// engine report what is appended, and do what the rules say. ARCHITECTURE.md has a table of the ways.
//
// Small durable appends of many logs share a write of the journal. A stream of large ones goes to
// buffers, which its flush writes directly. All others go to the page cache and get a sync of their
// own file.
package writepath

// Large is the size in bytes from which a flush of its own costs less than a second write of the
// bytes in the journal.
const Large = 12 << 10

// OwnAfterLarge is the number of small commits of a single log that sync its files after a large one.
// Under such a load the next large commit would soon write their bytes again.
const OwnAfterLarge = 4

// Commits is the history of the commits of one log.
type Commits struct {
	own int8 // small commits that still sync the files of the log
}

// Journal reports whether the journal takes the new bytes of the log. alone means that no other log
// would share the write.
func (c *Commits) Journal(bytes int64, alone bool) bool {
	switch {
	case bytes > Large:
		c.own = OwnAfterLarge
		return false
	case alone && c.own > 0:
		c.own--
		return false
	}
	return true
}

// SmallBatches is the number of small batches in a row that empty a full credit.
const SmallBatches = 16

// A lagging reader keeps the log in the page cache if it reads at least 1/laggedWeight of what is
// appended. It may pause for largestDebt full credits.
const (
	laggedWeight = 8
	largestDebt  = 16
)

// Stream decides whether a segment writes directly. It keeps a credit in bytes. Large batches raise
// it, and a full credit starts the direct writes. Small batches lower it, because the journal makes
// them durable faster. So do readers that lag behind the buffers, because they would have to read from
// the disk. An empty credit ends the direct writes.
type Stream struct {
	credit int64
}

// Limits are the sizes of a Stream in bytes.
type Limits struct {
	Batch  int   // size from which a batch counts as large
	Credit int64 // size of a full credit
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
		s.credit = max(s.credit-l.Credit/SmallBatches, min(s.credit, 0))
	}
	return false
}

// Starts reports whether direct writes should begin.
func (s *Stream) Starts(l Limits) bool { return s.credit == l.Credit }

// Continues reports whether direct writes that have begun should go on.
func (s *Stream) Continues() bool { return s.credit > 0 }

// End empties the credit. A debt to lagging readers stays.
func (s *Stream) End() { s.credit = min(s.credit, 0) }
