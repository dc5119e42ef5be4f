package record

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/millrace/millrace/internal/base/deadline"
)

// Kafka's error codes for batches. Package wire names all codes, but this package does not import
// it.
const (
	codeCorruptMessage       = 2
	codeMessageTooLarge      = 10
	codeInvalidTimestamp     = 32
	codeUnsupportedCodec     = 76
	codeInvalidRecord        = 87
	maxRecordErrors          = 1000     // the most errors in one CheckError
	cheapRaw                 = 64 << 10 // the most bytes that an event loop decompresses
	maxCheapBlocks           = 64       // the most compressed blocks that Cheap looks at
	reasonInvalidTimestamp   = "One or more records have been rejected due to invalid timestamp"
	reasonInvalidRecord      = "One or more records have been rejected"
	reasonProducerLogAppend  = "Producer should not set timestamp type to LogAppendTime."
	reasonMissingKey         = "Compacted topic cannot accept message without key"
	reasonDeclaredTooMany    = "fewer records than the header declares"
	reasonDeclaredTooFew     = "more bytes than the declared number of records takes"
	reasonOffsetsNotAdjacent = "offset deltas of the records are not consecutive"
)

// CheckError is the reason why a batch was refused.
type CheckError struct {
	Code int16 // Kafka's error code
	// Index is the position of the first bad record in the batch. It is -1 if the batch itself is
	// bad.
	Index   int32
	Reason  string // text for the error message of the partition
	Records []RecordError
}

// RecordError describes one bad record of a batch that can be read.
type RecordError struct {
	Index  int32
	Reason string
}

// MissingKey reports whether the error is a record without a key on a compacted topic.
func (e RecordError) MissingKey() bool { return e.Reason == reasonMissingKey }

func (e *CheckError) Error() string {
	if e.Index >= 0 {
		return fmt.Sprintf("record %d: %s", e.Index, e.Reason)
	}
	return e.Reason
}

func refuse(code int16, format string, a ...any) error {
	return &CheckError{Code: code, Index: -1, Reason: fmt.Sprintf(format, a...)}
}

// Only returns the batch of a partition in a produce request, which must be exactly one batch of
// format 2. Like Kafka it refuses no batch, an incomplete batch, formats 0 and 1, and a second
// batch. It ignores a second batch that is incomplete. The error is a *CheckError.
func Only(p []byte) (Batch, error) {
	b, rest, err := Next(p)
	if err != nil {
		return nil, refuseFirst(p, err)
	}
	if _, _, err = Next(rest); err == nil || (len(rest) > atMagic && rest[atMagic] < 2) {
		return nil, refuse(codeInvalidRecord, "a partition of a produce request needs exactly one record batch, it has more")
	} else if errors.Is(err, ErrBatch) {
		return nil, refuseFirst(rest, err)
	}
	return b, nil
}

func refuseFirst(p []byte, err error) error {
	switch {
	case len(p) > atMagic && p[atMagic] < 2:
		return refuse(codeInvalidRecord, "record format %d is too old: format 2 is needed", p[atMagic])
	case errors.Is(err, ErrBatch):
		return refuse(codeCorruptMessage, "no record batch of format 2")
	}
	return refuse(codeInvalidRecord, "a partition of a produce request needs exactly one record batch, it has none")
}

// CheckHeader checks any batch of a log without its records: size, format, checksum, offsets and
// count. It accepts the gaps that compaction leaves, and batches without records. The error is a
// *CheckError.
func (b Batch) CheckHeader() error {
	if err := b.CheckSum(); err != nil {
		return err
	}
	return b.checkOffsets()
}

// checkShape makes sure that the methods for the header fields are safe to call.
func (b Batch) checkShape() error {
	if len(b) < HeaderSize || b.Size() != len(b) {
		return refuse(codeCorruptMessage, "record batch of %d bytes is cut short or declares another length", len(b))
	}
	if magic := b.Magic(); magic == 0 || magic == 1 {
		return refuse(codeInvalidRecord, "record format %d is too old: format 2 is needed", magic)
	} else if magic != 2 {
		return refuse(codeCorruptMessage, "unknown record format %d", magic)
	}
	return nil
}

// CheckSum checks that the batch is whole and that its checksum is right.
func (b Batch) CheckSum() error {
	if err := b.checkShape(); err != nil {
		return err
	}
	if sum := CRC32C(b[atAttributes:]); sum != b.CRC() {
		return refuse(codeCorruptMessage, "checksum is %08x, the record batch says %08x", sum, b.CRC())
	}
	return nil
}

func (b Batch) checkOffsets() error {
	base := b.BaseOffset()
	delta := b.LastOffsetDelta()
	count := b.Count()
	if base < 0 || delta < 0 || base > math.MaxInt64-1-int64(delta) {
		return refuse(codeInvalidRecord, "record batch has the impossible offsets %d + %d", base, delta)
	}
	if count < 0 || int64(count) > int64(delta)+1 {
		return refuse(codeInvalidRecord, "record batch declares %d records in %d offsets", count, int64(delta)+1)
	}
	return nil
}

// CheckOptions are the conditions for a batch. The zero value checks only the format.
type CheckOptions struct {
	// Now is the broker's clock in milliseconds since 1970. With 0, timestamps are not checked.
	Now int64
	// TimestampBeforeMax is how far a timestamp may be behind Now
	// (message.timestamp.before.max.ms).
	TimestampBeforeMax int64
	// TimestampAfterMax is how far a timestamp may be ahead of Now
	// (message.timestamp.after.max.ms).
	TimestampAfterMax int64
	// LogAppendTime makes Now the timestamp of all records (message.timestamp.type).
	LogAppendTime bool
	// Compacted means that every record needs a key (cleanup.policy contains compact).
	Compacted bool
	// HeaderOnly skips the records (millrace.batch.validation=header), unless Compacted is set or
	// the batch LacksMaxTimestamp.
	HeaderOnly  bool
	ZstdAllowed bool // produce requests of version 7 and later
	// MaxBytes limits the batch (max.message.bytes). 0 means no limit, and -1 refuses every batch.
	MaxBytes int
	// MaxRecord limits one record of a compressed batch (max.decompressed.message.bytes). 0 means
	// no limit. With HeaderOnly it is not checked.
	MaxRecord int64
	// MaxRaw limits the decompressed records in bytes. 0 means 64 MiB.
	MaxRaw int64
	// MaxHeld is that of Limits. Check holds no record, but with FromClient it refuses a larger
	// record, and a larger zstd frame with a window above 8 MiB, because a reader may have to hold
	// them.
	MaxHeld int64
	// MaxRatio makes Check return ErrSlow as soon as the decompressed records exceed 1 MiB plus
	// this multiple of the compressed bytes that it has read, or if it would have to wait for
	// memory (see Skim). 0 means no limit.
	MaxRatio int64
	// FromClient means that a producer has sent the batch, not a coordinator or another broker.
	FromClient bool
	// Rewritten means that Recompress follows, so that the offset deltas of the records do not
	// matter.
	Rewritten bool
	// Quick means that Check runs on an event loop. For a batch that is not Cheap it returns ErrSlow.
	// That takes less time than a call of Cheap before Check. It also checks a small gzip batch, whose
	// decompression it stops at 64 KiB.
	Quick bool
}

// ErrSlow is the error of a check with Quick or MaxRatio that would take too long. Check has not
// changed the batch. Call it again without that option, where it delays nothing else.
var ErrSlow = errors.New("the records take too long to decompress")

// ErrOffsetDeltas is the error of an uncompressed batch that is good, except that the offset deltas
// of its records are not 0, 1, 2 and so on. Kafka stores such a batch unchanged, and consumers then
// skip some of its records. Check has not changed the batch. Call it again with Rewritten, and then
// Recompress, which numbers the records again.
var ErrOffsetDeltas = errors.New(reasonOffsetsNotAdjacent)

// Check makes the checks of Kafka before an append, in the same order and with the same error
// codes. It corrects the timestamp type and the largest timestamp in place. The error is a
// *CheckError, ErrOffsetDeltas or ErrSlow.
//
// In cases that no known client produces, Check is stricter than Kafka. A length below -1 is not
// null, and nothing may follow a gzip or lz4 stream, because only the Java consumer can read such
// batches. Records that cannot be decompressed give INVALID_RECORD, where Kafka responds with
// UNKNOWN_SERVER_ERROR.
func (b Batch) Check(o *CheckOptions) error {
	if err := b.checkShape(); err != nil {
		return err
	}
	codec, whole := b.Codec(), !o.HeaderOnly || o.Compacted || b.LacksMaxTimestamp()
	var block []byte
	if o.Quick && whole {
		// Only its decompression tells the size of an lz4 block.
		if codec == LZ4 {
			block = lz4OnlyBlock(b.Records(), cheapRaw)
		}
		if block == nil && !b.Cheap() && (codec != Gzip || !gzipLooksSmall(b.Records())) {
			return ErrSlow
		}
	}
	if codec == Zstd && !o.ZstdAllowed && o.FromClient {
		return refuse(codeUnsupportedCodec, "zstd needs Produce version 7 or later")
	}
	if o.FromClient && b.BaseOffset() != 0 {
		return refuse(codeInvalidRecord, "a producer's record batch has base offset 0, not %d", b.BaseOffset())
	}
	if o.MaxBytes != 0 && len(b) > o.MaxBytes {
		return refuse(codeMessageTooLarge, "record batch of %d bytes is larger than max.message.bytes=%d", len(b), max(o.MaxBytes, 0))
	}
	if err := b.CheckSum(); err != nil {
		return err
	}
	if err := b.checkOffsets(); err != nil {
		return err
	}
	if codec > Zstd {
		return refuse(codeInvalidRecord, "unknown compression codec %d", int8(codec))
	}
	if o.FromClient {
		if err := b.checkClient(); err != nil {
			return err
		}
	}
	if !whole {
		return b.checkTimestamps(o)
	}
	return b.checkRecords(o, block)
}

// LacksMaxTimestamp reports whether the header cannot have the largest timestamp of the records.
// Sarama 1.38 sends -1 there, and a search by time would miss such a batch unless Check corrects
// it.
func (b Batch) LacksMaxTimestamp() bool { return b.MaxTimestamp() < max(b.BaseTimestamp(), 0) }

// checkClient makes the checks for batches of producers.
func (b Batch) checkClient() error {
	if count, offsets := b.Count(), int64(b.LastOffsetDelta())+1; count == 0 || int64(count) != offsets {
		return refuse(codeInvalidRecord, "record batch declares %d records in %d offsets", count, offsets)
	}
	if b.Control() {
		return refuse(codeInvalidRecord, "a producer does not write control batches")
	}
	if b.ProducerID() >= 0 && b.BaseSequence() < 0 {
		return refuse(codeInvalidRecord, "sequence number %d of producer %d is negative", b.BaseSequence(), b.ProducerID())
	}
	return nil
}

// badTimestamp reports whether a timestamp is refused. Differences overflow as in Kafka, because
// message.timestamp.before.max.ms is 2^63-1 by default.
func (o *CheckOptions) badTimestamp(ts int64, producerLogAppend bool) bool {
	if o.LogAppendTime || ts == NoTimestamp {
		return producerLogAppend && o.Now != 0
	}
	late := o.Now - ts
	return (late > o.TimestampBeforeMax || -late > o.TimestampAfterMax) && o.Now != 0
}

// describe returns the error text for the timestamp of a record, in Kafka's words.
func (o *CheckOptions) describe(ts int64, i int32) string {
	if o.LogAppendTime || ts == NoTimestamp {
		return reasonProducerLogAppend
	}
	return fmt.Sprintf("Timestamp %d of message with offset %d is out of range. The timestamp should be within [%d, %d]",
		ts, i, o.Now-o.TimestampBeforeMax, deadline.After(o.Now, o.TimestampAfterMax))
}

// checkTimestamps checks the timestamps in the header. It is used if the records are not read.
func (b Batch) checkTimestamps(o *CheckOptions) error {
	for _, ts := range [...]int64{b.BaseTimestamp(), b.MaxTimestamp()} {
		if o.badTimestamp(ts, b.LogAppendTime()) {
			return refuse(codeInvalidTimestamp, "%s", o.describe(ts, 0))
		}
	}
	b.settleTimestamp(o, b.MaxTimestamp())
	return nil
}

// settleTimestamp gives the batch the timestamp type of its topic, and the right largest timestamp.
func (b Batch) settleTimestamp(o *CheckOptions, largest int64) {
	switch {
	case o.Now == 0:
	case o.LogAppendTime:
		b.SetMaxTimestamp(o.Now, true)
	default:
		b.SetMaxTimestamp(largest, false)
	}
}

// checkRecords reads every record. block is nil, or the only lz4 block of a check with Quick.
func (b Batch) checkRecords(o *CheckOptions, block []byte) error {
	c := openCursor(b, Limits{MaxRaw: o.MaxRaw, MaxHeld: o.MaxHeld})
	if c.in != nil {
		defer c.close()
		c.most = o.MaxRecord
		c.in.admits = o.FromClient
		c.in.maxRatio = o.MaxRatio
	}
	if o.Quick && b.Codec() == Gzip {
		c.in.limits.MaxRaw = min(c.in.limits.MaxRaw, cheapRaw)
		c.win = c.in.next()
		if c.in.err == errRawTooLarge {
			return ErrSlow
		}
	}
	if block != nil {
		if c.win = c.in.onlyLZ4(block, cheapRaw); c.win == nil {
			return ErrSlow
		}
	}
	var (
		base, largest = b.BaseTimestamp(), NoTimestamp
		appendTime    = b.LogAppendTime()
		bad           *CheckError
		recount       bool
	)
	count := b.Count()
	for i := range count {
		size, delta, offsetDelta, hasKey := skimPlain(c.win)
		if size > 0 && c.most == 0 {
			c.win = c.win[size:]
		} else {
			var f fields
			if why := c.skim(&f, nil); why != "" {
				return b.unreadable(&c, i, why)
			}
			delta, offsetDelta = f.timestampDelta, f.offsetDelta
			hasKey = f.key != nil
		}
		if o.FromClient && offsetDelta != i {
			if b.Codec() != None && !o.Rewritten {
				return refuse(codeInvalidRecord, "%s: record %d has %d", reasonOffsetsNotAdjacent, i, offsetDelta)
			}
			recount = !o.Rewritten
		}
		ts := base + delta
		if appendTime {
			ts = b.MaxTimestamp()
		}
		largest = max(largest, ts)
		if o.Compacted && !hasKey {
			bad = bad.add(codeInvalidRecord, i, reasonMissingKey)
		} else if o.badTimestamp(ts, appendTime) {
			bad = bad.add(codeInvalidTimestamp, i, o.describe(ts, i))
		}
	}
	if !c.end() {
		return b.unreadable(&c, count, reasonDeclaredTooFew)
	}
	if bad != nil {
		return bad
	}
	if recount {
		return ErrOffsetDeltas
	}
	if count > 0 {
		b.settleTimestamp(o, largest)
	}
	return nil
}

// unreadable returns the error for a record that cannot be read. The cause may be the decompressor.
func (b Batch) unreadable(c *cursor, i int32, why string) error {
	if c.in != nil && c.in.err != nil && c.in.err != io.EOF {
		return c.in.refused()
	}
	return refuse(codeInvalidRecord, "record %d of %d: %s", i, b.Count(), why)
}

// refused returns the error for records that cannot be decompressed.
func (d *inflater) refused() error {
	switch d.err {
	case ErrSlow:
		return ErrSlow
	case errRawTooLarge:
		return refuse(codeMessageTooLarge, "%s inflates to more than %d bytes", d.codec, d.limits.MaxRaw)
	case errLargeRecord, errLargeBlock, errWideFrame:
		return refuse(codeMessageTooLarge, "%s: %v inflates to more than %d bytes", d.codec, d.err, d.limits.MaxHeld)
	}
	return refuse(codeInvalidRecord, "%s: %v", d.codec, d.err)
}

// add records a bad record. As in Kafka, the code of a bad timestamp has priority over that of a
// missing key.
func (e *CheckError) add(code int16, index int32, why string) *CheckError {
	if e == nil {
		e = &CheckError{Code: code, Index: index, Reason: reasonInvalidRecord}
	}
	if code == codeInvalidTimestamp {
		e.Code, e.Reason = code, reasonInvalidTimestamp
	}
	if len(e.Records) < maxRecordErrors {
		e.Records = append(e.Records, RecordError{Index: index, Reason: why})
	}
	return e
}

// Cheap reports whether Check may run on an event loop. The records are not compressed, or they are
// lz4, snappy or zstd and decompress to at most 64 KiB. A zstd block without a declared size may
// have 128 KiB. Cheap does not trust the batch, and takes less time than Check. b must come from
// Next.
func (b Batch) Cheap() bool {
	switch b.Codec() {
	case None:
		return true
	case Snappy:
		return snappyCheap(b.Records(), cheapRaw)
	case LZ4:
		return lz4Cheap(b.Records(), cheapRaw)
	case Zstd:
		return zstdCheap(b.Records(), cheapRaw)
	case Gzip:
		return false
	}
	return true // an unknown codec is refused at once
}
