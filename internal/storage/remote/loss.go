package remote

import (
	"math"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// A batch that takes the place of lost records (record.Batch.MarksLoss) is alone in its remote segment,
// as it is on a disk. The upper half of that segment's name is lossTag instead of a random number. So
// the list of a partition shows its losses without a download, and so do the names of the objects.
const lossTag = 0x4c4f5354 // "LOST"

// largestLoss is the size of a loss marker, which is larger than a filler.
const largestLoss = record.HeaderSize + 17

func lossName(random uint64) uint64 { return lossTag<<32 | (random & math.MaxUint32) }

// RecordsLoss reports whether a segment consists of a filler or of a loss marker.
func RecordsLoss(s meta.RemoteSegment) bool { return s.Name>>32 == lossTag && s.Bytes <= largestLoss }

// HasLossMarker reports whether a segment consists of a marker that replaces a lost one.
func HasLossMarker(s meta.RemoteSegment) bool { return RecordsLoss(s) && s.Bytes > record.HeaderSize }
