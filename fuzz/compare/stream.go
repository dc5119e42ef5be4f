package compare

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/wire/record"
)

// Positions in an input of BatchStreams.
const (
	streamCodec   = iota // gzip, snappy, lz4 or zstd; with the bit streamIsLegacy the format is 1
	streamFraming        // see frame
	streamRepeats        // a value of 240 or more repeats the text until a record's value has 30 to 480 KB
	streamCut            // bytes that are removed from the end of the stream
	streamPlace          // the byte of the stream that is changed; a negative place counts from the end
	streamChange         // the number that is added to that byte
	streamText

	streamIsLegacy = 0x80
)

// BatchStreams compresses records in any framing that a client may choose, also to more than a window
// of the decompressor. It then damages the stream. An intact stream must give the records. A damaged
// one must be refused, or give the records that the second reader finds.
func BatchStreams(t T, input []byte) {
	if len(input) <= streamText || len(input) > 1<<10 {
		return
	}
	codec, text := record.Gzip+record.Codec(input[streamCodec]%4), input[streamText:]
	value := bytes.Repeat(text, int(input[streamRepeats]%4))
	if size := int(input[streamRepeats]) - 239; size > 0 {
		value = bytes.Repeat(text, size*30_000/len(text))
	}
	var w record.Builder
	w.Add(brokerNow, text, value)
	w.Add(brokerNow+1, nil, value[:len(value)/2], record.Header{Key: "h", Value: text})
	_, b, err := w.Build(nil)
	must(t, err)
	plain, isLegacy := b.Records(), input[streamCodec]&streamIsLegacy != 0 && codec != record.Zstd
	if isLegacy {
		plain = legacytest.Append(nil, legacytest.Set{Magic: 1}, legacytest.Record{Value: value}, legacytest.Record{Offset: 1, Key: text})
	}
	stream := frame(t, codec, plain, input[streamFraming])
	stream = stream[:len(stream)-int(input[streamCut])%len(stream)]
	stream[(int(int8(input[streamPlace]))%len(stream)+len(stream))%len(stream)] += input[streamChange]
	isIntact := input[streamCut] == 0 && input[streamChange] == 0
	if isLegacy {
		raw := wrapLegacy(1, 1, byte(codec), stream)
		binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
		binary.BigEndian.PutUint32(raw[12:], crc32.ChecksumIEEE(raw[16:]))
		compareLegacy(t, raw, isIntact)
		return
	}
	raw := slices.Concat(b[:record.HeaderSize], stream)
	raw[22] = byte(codec)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	seal(raw, 17)
	compareBatch(t, raw, fromClient|checksTime, input[streamFraming], isIntact)
	if isIntact {
		size, err := record.Batch(raw).RawSize(record.Limits{MaxRaw: int64(len(plain))})
		must(t, err)
		mustEqual(t, "the decompressed size", size, int64(len(plain)))
		err = record.Batch(raw).Check(&record.CheckOptions{MaxRaw: int64(len(plain) - 1)})
		mustRefuse(t, "Check with a lower limit for the decompressed size", err, codeTooLarge)
	}
}

// frame compresses plain. The bits of framing select the sizes of blocks and windows, and the optional
// fields of the codec.
func frame(t T, codec record.Codec, plain []byte, framing byte) []byte {
	var out bytes.Buffer
	switch codec {
	case record.LZ4:
		w := lz4.NewWriter(&out)
		must(t, w.Apply(lz4.BlockSizeOption([]lz4.BlockSize{lz4.Block64Kb, lz4.Block256Kb, lz4.Block1Mb, lz4.Block4Mb}[framing%4]),
			lz4.BlockChecksumOption(framing&4 != 0), lz4.ChecksumOption(framing&8 != 0), lz4.SizeOption(uint64(len(plain))*uint64(framing>>4&1))))
		_, err := w.Write(plain)
		must(t, errors.Join(err, w.Close()))
		return out.Bytes()
	case record.Zstd:
		if framing&1 != 0 {
			return compressors().zstd.EncodeAll(plain, nil) // declares the size
		}
		stream := compress(t, codec, plain, len(plain)-1)
		var h zstd.Header
		must(t, h.Decode(stream))
		if framing&2 != 0 && !h.SingleSegment {
			stream[5] = 14 << 3 // declares a window of 16 MiB
		}
		return stream
	}
	return compress(t, codec, plain, int(framing)*int(framing))
}
