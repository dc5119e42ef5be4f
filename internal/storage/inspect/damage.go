package inspect

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"

	"github.com/millrace/millrace/wire/record"
)

// Class names a kind of damage. Verify reports damage by this name, and Synth can produce each
// kind.
type Class string

// Damage to the log itself. Records may be lost.
const (
	// TornTail is a log that ends inside a batch that was not on disk yet, as after a crash.
	TornTail Class = "torn-tail"
	LostTail Class = "lost-tail" // the log ends before data that was synced
	BitFlip  Class = "bitflip"   // one bit of a batch is wrong, and it is known which
	Checksum Class = "checksum"  // the bytes differ from those that were written
	// Zeros stand in place of batches, because pages never reached the disk.
	Zeros Class = "zeros"
	// BadHeader is a batch with a wrong length or format, whose records are whole.
	BadHeader Class = "bad-header"
	// BadOffset is a whole batch whose offset does not fit between its neighbours.
	BadOffset Class = "bad-offset"
	// BadEpoch is a whole batch whose leader epoch does not fit between its neighbours.
	BadEpoch Class = "bad-epoch"
	// BadRecords is a batch with a right checksum whose records cannot be read.
	BadRecords     Class = "bad-records"
	DupOffset      Class = "dup-offset"      // offsets that the log has already
	Hole           Class = "hole"            // missing offsets in a log that was not compacted
	MissingSegment Class = "missing-segment" // a segment is gone that retention has not deleted
	// BrokenLink is a symbolic link that leads nowhere. Its records may be on a disk that is not
	// mounted.
	BrokenLink Class = "broken-link"
	// BadJournal is a journal with an invalid write before a valid one. It belongs to a log
	// directory, so Verify does not find it.
	BadJournal Class = "bad-journal"
	// PartialRepair is a repair whose new files are complete, but not all in place yet.
	PartialRepair Class = "partial-repair"
)

// Damage to the files beside the log. All of them can be made again.
const (
	BadIndex      Class = "bad-index"
	BadTimeIndex  Class = "bad-timeindex"
	MissingIndex  Class = "missing-index"
	BadTxnIndex   Class = "bad-txnindex"
	BadSnapshot   Class = "bad-snapshot"   // a file with the state of producers
	BadCheckpoint Class = "bad-checkpoint" // leader-epoch-checkpoint
	BadMetadata   Class = "bad-metadata"   // partition.metadata
)

// Damage is one finding of Verify.
type Damage struct {
	File     string
	Position int64
	Class    Class
	Detail   string
	// The records at offsets [From, To) cannot be read because of this damage. To is -1 if the end
	// is unknown.
	From, To int64
	Mendable bool // Repair restores the records

	isLeftByCrash bool // see TakeCrashRemains
}

// Lost reports whether records are lost because of this damage.
func (d *Damage) Lost() bool { return !d.Mendable && d.From != d.To }

// span describes the offsets [from, to).
func span(from, to int64) string {
	if to == from+1 {
		return fmt.Sprintf("offset %d", from)
	}
	return fmt.Sprintf("offsets %d-%d", from, to-1)
}

// Positions in the header of a batch: the fields that the checksum does not cover, and the
// checksum.
const (
	lengthAt  = 8
	epochAt   = 12
	magicAt   = 16
	sumAt     = 17
	coveredAt = 21
	overhead  = 12 // the bytes of a batch that its length field does not count
)

// maxMended is the size of the largest batch that can be mended, because mending copies it.
const maxMended = 64 << 20

// flippedBit finds the only wrong bit of a batch, as a position in the batch and a mask. For
// batches of up to 256 MiB, the difference of the checksums gives the distance of a single wrong
// bit from the end. An even number of wrong bits shows in the parity of that difference. With three
// or more wrong bits it finds nothing or, in one of a thousand batches of 1 MiB, a bit that is
// right. So the caller reads the records before it accepts the result.
func flippedBit(b record.Batch) (at int, mask byte, ok bool) {
	wrong := record.CRC32C(b[coveredAt:]) ^ b.CRC()
	if bits.OnesCount32(wrong) == 1 { // the wrong bit is in the checksum itself
		bit := bits.TrailingZeros32(wrong)
		return sumAt + 3 - bit/8, 1 << (bit % 8), true
	}
	if bits.OnesCount32(wrong)%2 == 0 || len(b) > maxMended {
		return 0, 0, false
	}
	// The difference for a wrong last bit, then for the bit before it.
	sum := uint32(crc32.Castagnoli)
	for bit := 0; bit < 8*(len(b)-coveredAt); bit++ {
		if sum == wrong {
			return len(b) - 1 - bit/8, 0x80 >> (bit % 8), true
		}
		sum = sum>>1 ^ -(sum&1)&crc32.Castagnoli
	}
	return 0, 0, false
}

// patch replaces bytes of a batch.
type patch struct {
	at    int
	bytes []byte
}

func patched(p []byte, patches ...patch) record.Batch {
	b := append(make(record.Batch, 0, len(p)), p...)
	for _, c := range patches {
		copy(b[c.at:], c.bytes)
	}
	return b
}

// mendFlip returns the change that corrects the only wrong bit of a batch. ok is false if the batch
// is not whole with it.
func mendFlip(b record.Batch) (patch, string, bool) {
	at, mask, ok := flippedBit(b)
	if !ok {
		return patch{}, "", false
	}
	c := patch{at, []byte{b[at] ^ mask}}
	mended := patched(b, c)
	if !isReadable(checkRecords(mended)) {
		return patch{}, "", false
	}
	return c, fmt.Sprintf("bit %d of byte %d of the batch is wrong", bits.TrailingZeros8(mask), at), true
}

// mendHeader checks whether p, the bytes up to the next good batch, is one batch whose length or
// format was overwritten.
func mendHeader(p []byte) (patch, string, bool) {
	if len(p) < record.HeaderSize || len(p) > maxMended || record.CRC32C(p[coveredAt:]) != binary.BigEndian.Uint32(p[sumAt:]) {
		return patch{}, "", false
	}
	fixed := binary.BigEndian.AppendUint32(nil, uint32(len(p)-overhead))
	fixed = append(append(fixed, p[epochAt:magicAt]...), 2)
	if !isReadable(checkRecords(patched(p, patch{lengthAt, fixed}))) {
		return patch{}, "", false
	}
	return patch{lengthAt, fixed}, fmt.Sprintf("the header says length %d, format %d; the checksum fits length %d, format 2",
		int32(binary.BigEndian.Uint32(p[lengthAt:])), p[magicAt], len(p)-overhead), true
}
