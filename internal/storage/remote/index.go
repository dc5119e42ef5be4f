package remote

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// Index describes a remote segment.
type Index struct {
	Base, End int64
	Name      uint64
	Parts     []Part // at least one part; the last one ends at End
	// Aborted has the aborted transactions that overlap the segment, ordered by marker. A marker
	// above the segment has the offset End.
	Aborted []index.Aborted
	// Producers has the producers at End, in the format of logstate.AppendProducers.
	Producers []byte
}

// Part describes one object with batches.
type Part struct {
	Base, End                    int64
	FirstTimestamp, MaxTimestamp int64
	Size                         int32
	Sum                          uint32 // CRC-32C
}

// MaxIndexBytes is the largest size of an index. The limits of Builder keep each index below it.
const MaxIndexBytes = 64 << 20

const (
	indexMagic   = 0x4d52_7273 // "MRrs"
	indexVersion = 1
	indexHeader  = 44
	partEntry    = 40
	abortedEntry = 32
)

// ErrDamaged is in the chain of each error about the bytes of an object.
var ErrDamaged = errors.New("the object is damaged")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

func appendInt64s(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.BigEndian.AppendUint64(dst, uint64(n))
	}
	return dst
}

// Append appends the encoded index to dst.
func (x *Index) Append(dst []byte) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint32(dst, indexMagic)
	dst = binary.BigEndian.AppendUint32(dst, indexVersion)
	dst = binary.BigEndian.AppendUint32(dst, 0)
	dst = appendInt64s(dst, x.Base, x.End, int64(x.Name))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(x.Parts)))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(x.Aborted)))
	for _, p := range x.Parts {
		dst = appendInt64s(dst, p.Base, p.End, p.FirstTimestamp, p.MaxTimestamp)
		dst = binary.BigEndian.AppendUint32(dst, uint32(p.Size))
		dst = binary.BigEndian.AppendUint32(dst, p.Sum)
	}
	for _, a := range x.Aborted {
		dst = appendInt64s(dst, a.ProducerID, a.FirstOffset, a.LastOffset, a.LastStable)
	}
	dst = append(dst, x.Producers...)
	binary.BigEndian.PutUint32(dst[start+8:], record.CRC32C(dst[start+12:]))
	return dst
}

// ParseIndex decodes an index, which must fill b. Its Producers share memory with b.
func ParseIndex(b []byte) (*Index, error) {
	switch {
	case len(b) < indexHeader || binary.BigEndian.Uint32(b) != indexMagic:
		return nil, damaged("it is not an index")
	case binary.BigEndian.Uint32(b[4:]) != indexVersion:
		return nil, damaged("the index has version %d, and this release reads version %d", binary.BigEndian.Uint32(b[4:]), indexVersion)
	case binary.BigEndian.Uint32(b[8:]) != record.CRC32C(b[12:]):
		return nil, damaged("the checksum of the index is wrong")
	}
	at := func(position int) int64 { return int64(binary.BigEndian.Uint64(b[position:])) }
	x := &Index{Base: at(12), End: at(20), Name: uint64(at(28))}
	parts, aborted := int64(binary.BigEndian.Uint32(b[36:])), int64(binary.BigEndian.Uint32(b[40:]))
	if b = b[indexHeader:]; parts == 0 || parts*partEntry+aborted*abortedEntry > int64(len(b)) {
		return nil, damaged("%d parts and %d transactions in %d bytes", parts, aborted, len(b))
	}
	x.Parts, x.Aborted = make([]Part, parts), make([]index.Aborted, aborted)
	for i := range x.Parts {
		x.Parts[i] = Part{at(0), at(8), at(16), at(24), int32(binary.BigEndian.Uint32(b[32:])), binary.BigEndian.Uint32(b[36:])}
		b = b[partEntry:]
	}
	for i := range x.Aborted {
		x.Aborted[i] = index.Aborted{ProducerID: at(0), FirstOffset: at(8), LastOffset: at(16), LastStable: at(24)}
		b = b[abortedEntry:]
	}
	x.Producers = b
	if err := x.check(); err != nil {
		return nil, err
	}
	return x, nil
}

func (x *Index) check() error {
	end := int64(0)
	for i, p := range x.Parts {
		if p.Base < end || p.End <= max(p.Base, x.Base) || p.Size <= 0 {
			return damaged("part %d has the offsets %d to %d and %d bytes", i, p.Base, p.End, p.Size)
		}
		end = p.End
	}
	if end != x.End || x.Base < 0 {
		return damaged("the parts end at offset %d, and the segment has the offsets %d to %d", end, x.Base, x.End)
	}
	marker := x.Base
	for i, a := range x.Aborted {
		if a.FirstOffset >= a.LastOffset || a.LastOffset < marker || a.LastOffset > x.End {
			return damaged("transaction %d has the offsets %d to %d", i, a.FirstOffset, a.LastOffset)
		}
		marker = a.LastOffset
	}
	if offset, _, err := logstate.ParseProducers(x.Producers); err != nil || offset != x.End {
		return damaged("the producers are not those at offset %d", x.End)
	}
	return nil
}

// ParseIndexOf is ParseIndex for the index of a segment in a list.
func ParseIndexOf(s meta.RemoteSegment, b []byte) (*Index, error) {
	x, err := ParseIndex(b)
	if err == nil && (x.Base != s.Base || x.End != s.End || x.Name != s.Name) {
		return nil, damaged("it is the index of the segment %020d-%016x", x.Base, x.Name)
	}
	return x, err
}

// Find returns the index of the first part that ends above offset, or the number of parts.
func (x *Index) Find(offset int64) int {
	return sort.Search(len(x.Parts), func(i int) bool { return x.Parts[i].End > offset })
}
