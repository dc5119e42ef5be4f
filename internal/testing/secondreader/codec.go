package secondreader

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// largestPlain limits the decompressed bytes of a batch. It is not a rule of the format.
const largestPlain = 16 << 20

// ErrCodec means that the records of a batch could not be decompressed.
var ErrCodec = errors.New("decompression failed")

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(1<<31), zstd.WithDecodeAllCapLimit(true))
})

func decompress(codec uint16, b []byte) (plain []byte, err error) {
	switch codec {
	case 0:
		return b, nil
	case 1:
		var r io.Reader
		if r, err = gzip.NewReader(bytes.NewReader(b)); err == nil {
			plain, err = io.ReadAll(io.LimitReader(r, largestPlain))
		}
	case 2:
		plain, err = decompressSnappy(b)
	case 3:
		plain, err = decompressLZ4(b)
	case 4:
		var d *zstd.Decoder
		if d, err = zstdDecoder(); err == nil {
			// The library has several errors for a buffer that is too small.
			if plain, err = d.DecodeAll(b, make([]byte, 0, 64<<10)); err != nil {
				plain, err = d.DecodeAll(b, make([]byte, 0, largestPlain))
			}
		}
	default:
		err = errors.New("unknown codec")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: codec %d: %w", ErrCodec, codec, err)
	}
	return plain, nil
}

func decompressSnappy(b []byte) (plain []byte, err error) {
	blocks := [][]byte{b}
	if len(b) >= 16 && string(b[:8]) == "\x82SNAPPY\x00" {
		blocks = nil
		for c := (cursor{rest: b[16:]}); len(c.rest) > 0; {
			blocks = append(blocks, c.take(c.int32()))
			if c.failed {
				return nil, io.ErrUnexpectedEOF
			}
		}
	}
	for _, block := range blocks {
		if n, err := s2.DecodedLen(block); err != nil || n > largestPlain-len(plain) {
			return nil, snappy.ErrTooLarge
		}
		part, err := snappy.DecodeStrict(nil, block)
		if err != nil {
			return nil, err
		}
		plain = append(plain, part...)
	}
	return plain, nil
}

// decompressLZ4 reads one frame and checks none of its checksums.
func decompressLZ4(b []byte) (plain []byte, err error) {
	if len(b) < 7 || string(b[:4]) != "\x04\x22\x4d\x18" || b[4]&0xe0 != 0x60 {
		return nil, errors.New("not a frame with independent blocks")
	}
	// A flag adds the content size to the header, a checksum to each block, or one to the frame.
	flags, c := int64(b[4]), cursor{rest: b[7:]}
	c.take(flags & 0x08)
	for {
		word := c.take(4)
		if c.failed || len(plain) > largestPlain {
			return nil, io.ErrUnexpectedEOF
		}
		size := int64(word[0]) | int64(word[1])<<8 | int64(word[2])<<16 | int64(word[3]&0x7f)<<24
		if size == 0 && word[3] == 0 {
			return plain, nil
		}
		block := c.take(size)
		c.take(flags & 0x10 / 4)
		if word[3]&0x80 == 0 {
			room := make([]byte, min(255*len(block), 4<<20))
			n, err := lz4.UncompressBlock(block, room)
			if err != nil {
				return nil, err
			}
			block = room[:n]
		}
		plain = append(plain, block...)
	}
}
