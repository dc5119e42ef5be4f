// Package legacytest writes message sets of formats 0 and 1 for tests. Kafka stored records in
// these formats before 0.11.
package legacytest

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"

	"github.com/klauspost/compress/s2"
	"github.com/pierrec/lz4/v4"
)

// The codecs of formats 0 and 1.
const (
	None = iota
	Gzip
	Snappy
	LZ4
)

// Record is one record.
type Record struct {
	Offset     int64
	Timestamp  int64  // only in format 1
	Key, Value []byte // nil means null
}

// Set describes how records are stored.
type Set struct {
	Magic int8
	Codec int8
	// AppendTime is the broker's time for all records, in format 1. 0 means that each record has
	// its own timestamp.
	AppendTime int64
}

// Append appends the records to dst. Without a codec each record is an entry. With a codec all
// records are in one entry.
func Append(dst []byte, s Set, records ...Record) []byte {
	if s.Codec == None {
		for _, r := range records {
			dst = s.entry(dst, r, 0)
		}
		return dst
	}
	var inner []byte
	wrapper := Record{Timestamp: -1}
	for i, r := range records {
		wrapper.Offset, wrapper.Timestamp = r.Offset, max(wrapper.Timestamp, r.Timestamp)
		if s.Magic == 1 {
			r.Offset -= records[0].Offset
		}
		inner = Set{Magic: s.Magic}.entry(inner, records[i].at(r.Offset), 0)
	}
	wrapper.Value = s.compress(inner)
	return s.entry(dst, wrapper, byte(s.Codec))
}

func (r Record) at(offset int64) Record {
	r.Offset = offset
	return r
}

func (s Set) entry(dst []byte, r Record, attributes byte) []byte {
	at := len(dst)
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.Offset))
	dst = append(dst, make([]byte, 8)...) // size and checksum
	if s.AppendTime > 0 {
		attributes |= 8
		r.Timestamp = s.AppendTime
	}
	dst = append(dst, byte(s.Magic), attributes)
	if s.Magic == 1 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(r.Timestamp))
	}
	for _, p := range [][]byte{r.Key, r.Value} {
		if p == nil {
			dst = append(dst, 0xff, 0xff, 0xff, 0xff)
			continue
		}
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(p))), p...)
	}
	binary.BigEndian.PutUint32(dst[at+8:], uint32(len(dst)-at-12))
	binary.BigEndian.PutUint32(dst[at+12:], crc32.ChecksumIEEE(dst[at+16:]))
	return dst
}

func (s Set) compress(p []byte) []byte {
	var out bytes.Buffer
	switch s.Codec {
	case Gzip:
		w := gzip.NewWriter(&out)
		_, _ = w.Write(p) // a buffer accepts everything
		_ = w.Close()
	case Snappy:
		block := s2.EncodeSnappy(nil, p)
		out.WriteString("\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01")
		_ = binary.Write(&out, binary.BigEndian, uint32(len(block)))
		out.Write(block)
	case LZ4:
		w := lz4.NewWriter(&out)
		if err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)); err != nil {
			panic(err)
		}
		_, _ = w.Write(p)
		_ = w.Close()
		if s.Magic == 0 {
			out.Bytes()[6]++ // the checksum of the frame header was wrong in format 0
		}
	}
	return out.Bytes()
}
