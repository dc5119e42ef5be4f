package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/millrace/millrace/wire"
)

// HeaderSize is the size of every frame's header:
//
//	0       1      2      4        8             12            16
//	| magic | kind | code | handle | leaderEpoch | body length |
//	16           24              32         40       44       48
//	| baseOffset | highWatermark | logStart | detail | CRC32C |
//
// Integers are big-endian. The checksum covers the 44 bytes before it, and so the handle, because
// the checksum of a batch does not say to which partition it belongs. The body of a Data frame is
// batches with checksums of their own. Each other body ends with its CRC32C.
const HeaderSize = 48

const (
	magic   = 0x4d
	sumSize = 4
	atSum   = HeaderSize - sumSize
)

// This compiles only if the fields fill the header.
const _ = uint(atSum-44) + uint(44-atSum)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header is a decoded frame header. Fields that a kind does not use are zero.
type Header struct {
	Kind          Kind
	Code          wire.Code
	Handle        uint32
	LeaderEpoch   int32 // leader epoch of the partition, as the sender of the frame knows it
	Length        int   // length of the body, in bytes
	BaseOffset    int64
	HighWatermark int64
	LogStart      int64
	Detail        int32
}

// ErrFrame is wrapped by all errors about frames. The stream must be closed, because its next bytes
// cannot be trusted.
var ErrFrame = errors.New("peer: bad frame")

func bad(format string, a ...any) error {
	return fmt.Errorf("%w: %s", ErrFrame, fmt.Sprintf(format, a...))
}

// Append appends the header.
func (h *Header) Append(dst []byte) []byte {
	at := len(dst)
	dst = append(dst, magic, byte(h.Kind))
	dst = binary.BigEndian.AppendUint16(dst, uint16(h.Code))
	dst = binary.BigEndian.AppendUint32(dst, h.Handle)
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.LeaderEpoch))
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.Length))
	dst = binary.BigEndian.AppendUint64(dst, uint64(h.BaseOffset))
	dst = binary.BigEndian.AppendUint64(dst, uint64(h.HighWatermark))
	dst = binary.BigEndian.AppendUint64(dst, uint64(h.LogStart))
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.Detail))
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[at:], castagnoli))
}

// ParseHeader decodes the first HeaderSize bytes of p, and checks them against the limits of the
// frame's kind.
func ParseHeader(p []byte) (h Header, err error) {
	if len(p) < HeaderSize {
		return h, bad("a header of %d bytes, not %d", len(p), HeaderSize)
	}
	if p[0] != magic {
		return h, bad("it begins with %#02x, not %#02x", p[0], magic)
	}
	if sum, says := crc32.Checksum(p[:atSum], castagnoli), binary.BigEndian.Uint32(p[atSum:]); sum != says {
		return h, bad("checksum of the header is %08x, it says %08x", sum, says)
	}
	length := binary.BigEndian.Uint32(p[12:])
	h = Header{
		Kind:          Kind(p[1]),
		Code:          wire.Code(binary.BigEndian.Uint16(p[2:])),
		Handle:        binary.BigEndian.Uint32(p[4:]),
		LeaderEpoch:   int32(binary.BigEndian.Uint32(p[8:])),
		Length:        int(min(length, MaxData+1)),
		BaseOffset:    int64(binary.BigEndian.Uint64(p[16:])),
		HighWatermark: int64(binary.BigEndian.Uint64(p[24:])),
		LogStart:      int64(binary.BigEndian.Uint64(p[32:])),
		Detail:        int32(binary.BigEndian.Uint32(p[40:])),
	}
	return h, h.check(int64(length))
}

// check returns an error for a header that no sender writes.
func (h *Header) check(length int64) error {
	if h.Kind < Hello || h.Kind > lastKind {
		return bad("unknown kind %d", h.Kind)
	}
	least, most := h.bodySize()
	switch {
	case length < int64(least) || length > int64(most):
		return bad("%s with a body of %d bytes, allowed are %d to %d", h.Kind, length, least, most)
	case h.BaseOffset < 0 || h.HighWatermark < 0 || h.LogStart < 0:
		return bad("%s with the offsets %d, %d, %d", h.Kind, h.BaseOffset, h.HighWatermark, h.LogStart)
	case h.Detail < 0 || h.LeaderEpoch < 0:
		return bad("%s with leader epoch %d and detail %d", h.Kind, h.LeaderEpoch, h.Detail)
	case h.Kind == Data && h.Detail == 0, (h.Kind == Data || h.Kind == Part) && h.BaseOffset+int64(h.Detail) < 0:
		return bad("data of %d offsets from %d", h.Detail, h.BaseOffset)
	case h.Kind == Gap && h.HighWatermark <= h.BaseOffset:
		return bad("a gap from %d to %d", h.BaseOffset, h.HighWatermark)
	}
	return nil
}

// bodySize returns the smallest and the largest body of this kind.
func (h *Header) bodySize() (least, most int) {
	switch h.Kind {
	case Hello:
		return helloSize + sumSize, helloSize + maxClusterID + sumSize
	case Subscribe:
		return positionSize + sumSize, positionSize + sumSize
	case Data, Part:
		return 1, MaxData
	case Want:
		return wantSize + sumSize, wantSize + sumSize
	case Piece:
		return 0, MaxData
	case Ack, Marks:
		return entrySize + sumSize, MaxEntries*entrySize + sumSize
	}
	return 0, 0
}
